name: convert
about: Convert a single master into a master pair; mfsctl moves the metadata between `chunkservers` and `reconnect`
stages:
  - id: packages
    title: Packages
    on: all
    steps: [hostname, firewall-admit, port-filter-admit, repository, packages, selinux]
  - id: witnesses
    title: Witnesses
    on: witnesses
    steps: [witness]
  - id: storage
    title: Metadata volume
    on: masters
    steps: [convert-port-filter, lvm]
  - id: drbd
    title: Replication
    on: masters
    steps: [drbd-module, drbd-config, drbd-metadata, drbd-up]
  - id: master-config
    title: New master's configuration
    on: new-masters
    steps: [master-unit, master-config, exports, ha-files]
  - id: replication
    title: Replication is connected
    on: masters
    after: [drbd]
    steps: [drbd-connected]
  - id: first-sync
    title: Source of the first synchronisation
    on: active
    after: [replication, witnesses]
    steps: [drbd-first-sync]
  - id: filesystem
    title: File system of the metadata volume
    on: masters
    after: [first-sync]
    steps: [mount-point, filesystem]
  - id: in-sync
    title: Standby has all data
    on: standby
    after: [filesystem]
    steps: [convert-in-sync]
  - id: names
    title: The master's names resolve to the virtual IP
    on: all
    steps: [hosts-file]
  - id: mounts
    title: Mounts use the virtual IP
    on: clients
    steps: [adopt-mounts, convert-remount]
  - id: chunkservers
    title: Chunkservers get their configuration, but do not read it yet
    on: chunkservers
    steps: [chunk-disks, chunkserver-config]
  - id: packaged
    title: A chunkserver that was built from source restarts with the packaged program
    on: chunkservers
    steps: [chunkserver-running, chunkserver-rejoined]
  - id: reconnect
    title: Chunkservers read their configuration while no master serves
    on: chunkservers
    steps: [chunkserver-running]
  - id: serving
    title: The first master serves; clients resume
    on: active
    steps: [keepalived-config, ha-units, convert-serving]
  - id: retired
    title: The old master is retired
    on: old-master
    steps: [convert-finish]
  - id: finished
    title: The conversion is finished
    on: masters
    after: [retired]
    steps: [convert-finish]
