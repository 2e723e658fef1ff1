name: leave
about: Remove a node, or a chunkserver's data directory, from the cluster
stages:
  - id: unmount
    title: The node's mounts are removed
    on: clients
    # If a mount is in use, the removal is not recorded: otherwise later runs would resume an
    # abandoned removal.
    steps: [client-mounts, mount-guard, leaving-noted]
  - id: mark
    title: The disks are marked for removal
    on: chunkservers
    steps: [leaving-noted, chunkserver-config, chunkserver-running]
  - id: stop
    title: The node's daemons are stopped and disabled
    on: all
    steps: [leaving-noted, daemons-stopped]
  - id: detach
    title: The chunkserver stops using the data directory
    on: chunkservers
    steps: [leaving-noted, chunkserver-config, chunk-disks, chunkserver-running, disk-detached]
  - id: ports
    title: The node's port filter and its firewall rules are removed
    on: all
    steps: [removal-firewall, removal-port-filter]
  - id: back
    title: The removal is cancelled
    on: all
    steps: [leaving-noted]
