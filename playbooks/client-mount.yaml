name: client-mount
about: Mount MooseFS on the clients as the inventory describes
stages:
  - id: mount
    title: Mounts of clients
    on: clients
    steps: [client-files, mount-guard, client-mounts]
