name: adopt
about: Adopt a master pair that was built by hand; clients wait once, from `release` to `take-over`
gates:
  - master-answers
  - one-active
  - standby-ready
  - replication-in-sync
  - takeover-runs
  - standby-clean
  - same-configuration
  - volume-space
  - metadata-stored
  - chunkservers-connected
  - metaloggers-current
stages:
  - id: packages
    title: Packages
    on: masters
    steps: [adopt-packages]
  - id: kept
    title: The current files are saved
    on: masters
    steps: [hostname, adopt-keep]
    undo: [adopt-hand-back]
  - id: barred
    title: The old failover manager cannot start again
    on: masters
    after: [kept]
    steps: [adopt-bar]
    undo: [adopt-restart-manager]
  - id: witnesses
    title: Witnesses
    on: witnesses
    steps: [firewall-admit, port-filter-admit, witness]
  - id: standby
    title: The standby is prepared
    on: standby
    after: [barred, witnesses]
    steps: [selinux, adopt-release, adopt-volume, firewall-admit, port-filter-admit, master-unit, adopt-config, exports, ha-files, drbd-module, drbd-config, drbd-up, keepalived-config]
    undo: [adopt-undo]
  - id: serving
    title: The active master gets the HA agent and keeps serving
    on: active
    after: [standby]
    steps: [selinux, adopt-release, adopt-volume, firewall-admit, port-filter-admit, master-unit, adopt-config, exports, ha-files, drbd-module, drbd-config, drbd-up, keepalived-config, ha-units]
    undo: [adopt-undo]
  - id: joins
    title: The standby joins
    on: standby
    after: [serving]
    steps: [ha-units]
  - id: copies
    title: Metaloggers have the current metadata
    on: metaloggers
    after: [serving]
    steps: [hosts-file, metalogger-config, metalogger-running]
  - id: retry
    title: Chunkservers will reconnect quickly after the switchover
    on: chunkservers
    steps: [adopt-retry]
    undo: [adopt-retry-undo]
  # The next five stages replace the switchover if the volume has ext4.
  - id: held
    title: No master mounts the volume by itself
    on: masters
    steps: [adopt-reformat-hold, configuration-tried]
  - id: reformat
    title: The volume is converted to XFS; clients wait
    on: masters
    after: [held]
    steps: [adopt-reformat]
    undo: [adopt-reformat-undo]
  - id: replicating
    title: Replication is up
    on: masters
    after: [reformat]
    steps: [drbd-up]
  - id: serves-again
    title: The active master serves from the new file system
    on: active
    after: [replicating]
    steps: [ha-units, master-serving]
  - id: joins-again
    title: The standby joins
    on: standby
    after: [serves-again]
    steps: [ha-units]
  - id: compare
    title: Both replicas are identical
    on: standby
    after: [joins]
    steps: [adopt-replicas]
  - id: elect
    title: The active master allows the election of its peer
    on: active
    steps: [takeover-yield]
    undo: [takeover-keep]
  - id: elected
    title: The standby is elected
    on: standby
    after: [elect]
    steps: [takeover-elected]
    undo: [takeover-decline]
  - id: release
    title: The active master steps down; clients wait
    on: active
    after: [elected]
    steps: [takeover-let-go]
  - id: take-over
    title: The standby takes over; clients resume
    on: standby
    after: [release]
    commit: drbd-promote
    steps: [drbd-promote, takeover-serving]
  - id: settle
    title: The old active master is the standby
    on: active
    after: [take-over]
    steps: [takeover-standby]
  - id: old-takeover
    title: The old failover setup is removed
    on: masters
    after: [settle]
    steps: [adopt-clear]
  - id: mounts
    title: Mounts are converted to mfsctl's format
    on: clients
    after: [settle]
    steps: [hosts-file, adopt-mounts]
  - id: finished
    title: The adoption is finished
    on: masters
    after: [old-takeover, mounts]
    steps: [adopt-finish]
verify:
  - one-master-answers
  - target-is-active
  - old-master-inactive
  - metadata-id-same
  - metadata-version-not-lower
  - chunkservers-back
  - sessions-back
  - chunks-not-worse
  - replication-in-sync-again
