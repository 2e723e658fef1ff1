name: tenant-remove
about: Remove a tenant's mounts and export, and its data only on request
stages:
  - id: unmount
    title: The tenant's mounts are removed
    on: clients
    steps: [client-unmounted, client-mounts, mount-guard]
  - id: data
    title: The tenant's data is deleted on request
    on: active
    after: [unmount]
    steps: [tenant-deleted]
  - id: exports
    title: The tenant's export is removed
    on: masters
    after: [data]
    steps: [exports]
  - id: serving
    title: The master reads the new exports
    on: active
    after: [exports]
    steps: [master-serving]
  - id: firewall
    title: The ports no longer admit the tenant's network
    on: all
    after: [serving]
    steps: [firewall, port-filter]
