name: provision
about: Turn bare servers into the cluster the inventory describes
stages:
  - id: names
    title: Names
    on: all
    steps: [hostname, not-left, hosts-file]
  - id: firewall
    title: Ports admit only who needs them
    on: all
    steps: [firewall, port-filter]
  - id: repositories
    title: Package repositories
    on: all
    steps: [repository]
  - id: packages
    title: Packages
    on: all
    steps: [packages, selinux]
  - id: storage
    title: Metadata volume
    on: masters
    steps: [lvm]
  - id: drbd
    title: Replication
    on: masters
    steps: [drbd-module, drbd-config, drbd-metadata, drbd-up]
  - id: replication
    title: Replication is connected
    on: masters
    after: [drbd]
    steps: [drbd-connected]
  - id: first-sync
    title: Source of the first synchronisation
    on: active
    after: [replication]
    steps: [drbd-first-sync]
  - id: filesystem
    title: File system of the metadata volume
    on: masters
    after: [first-sync]
    steps: [mount-point, filesystem]
    wait-before: filesystem
  - id: master-config
    title: Master's configuration
    on: masters
    steps: [master-unit, master-config, exports]
  - id: metadata
    title: First metadata
    on: active
    after: [filesystem]
    steps: [first-metadata]
  - id: witnesses
    title: Witnesses
    on: witnesses
    steps: [witness]
  - id: takeover
    title: Automatic failover
    on: masters
    after: [metadata]
    steps: [ha-files, keepalived-config]
  - id: election
    title: Both masters use the same election settings
    on: masters
    after: [takeover]
    steps: [keepalived-reload]
  - id: serving
    title: Active master
    on: active
    after: [takeover]
    steps: [ha-units, drbd-timers, master-serving]
  - id: standby
    title: Standby master
    on: standby
    after: [serving]
    steps: [ha-units, drbd-timers]
  - id: warm-standby
    title: Warm standby
    on: masters
    after: [takeover]
    steps: [warm-standby]
  - id: cgi
    title: Monitor
    on: masters
    aside: true
    steps: [cgi]
  - id: metaloggers
    title: Metaloggers
    on: metaloggers
    after: [serving]
    steps: [metalogger-config, metalogger-running]
    wait-before: metalogger-running
  - id: alerts
    title: Alerts
    on: masters
    steps: [alerts]
  - id: chunkservers
    title: Chunkservers
    on: chunkservers
    steps: [chunk-disks, chunk-commit, chunkserver-config, chunkserver-running]
  - id: auth-code
    title: Chunkservers take a new AUTH_CODE
    on: chunkservers
    after-any: [chunkservers]
    one-by-one: true
    steps: [chunkserver-auth]
  - id: joined
    title: Chunkservers are connected
    on: active
    after: [serving]
    after-any: [chunkservers]
    steps: [chunkservers-joined]
  - id: protection
    title: Users are kept apart
    on: active
    after: [serving]
    steps: [protection]
  - id: tenants
    title: Tenants
    on: active
    after: [serving]
    steps: [tenants]
  - id: clients
    title: Clients
    on: clients
    after: [serving, tenants]
    after-any: [chunkservers]
    steps: [client-files, mount-guard, client-mounts]
    wait-before: client-mounts
  - id: jobs
    title: Scheduled jobs
    on: all
    steps: [jobs]
  - id: old-address
    title: Old virtual IP
    on: active
    after: [serving]
    steps: [old-address]
  - id: proven
    title: Both masters could start with their configuration
    on: masters
    after: [master-config, takeover]
    aside: true
    steps: [configuration-tried]
  - id: in-sync
    title: Standby has all data
    on: standby
    after: [standby]
    steps: [standby-ready]
  - id: rebuilt
    title: An interrupted rebuild of the volumes is finished
    on: masters
    after: [in-sync]
    steps: [rebuild-finish]
  - id: durable-writes
    title: Running chunkservers follow sync_writes
    on: chunkservers
    steps: [chunk-commit-restart, chunk-commit-cleanup]
