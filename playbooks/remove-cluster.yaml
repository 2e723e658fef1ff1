name: remove-cluster
about: Remove what mfsctl created on the nodes; delete the data only on request
stages:
  - id: clients
    title: Clients unmount, and do not mount at boot
    on: clients
    steps: [client-unmounted, mount-guard, removal-mounts]
  - id: chunkservers
    title: Chunkservers stop
    on: chunkservers
    after: [clients]
    steps: [chunkserver-stopped]
  - id: metaloggers
    title: Metaloggers stop
    on: metaloggers
    after: [chunkservers]
    steps: [metalogger-stopped]
  - id: standby
    title: The standby does not take over
    on: standby
    after: [metaloggers]
    steps: [removal-down]
  - id: master
    title: The master stops and saves its metadata
    on: active
    after: [standby]
    steps: [removal-down]
  - id: units
    title: Nothing starts at boot
    on: all
    after: [master]
    steps: [removal-units]
  - id: replication
    title: Replication ends
    on: masters
    after: [units]
    steps: [removal-replication]
  - id: data
    title: Volumes and disks are released
    on: all
    after: [replication]
    steps: [removal-disks, removal-volume]
  - id: files
    title: Files of mfsctl are removed
    on: all
    after: [data]
    steps: [removal-names, removal-firewall, removal-port-filter, removal-selinux, removal-files]
