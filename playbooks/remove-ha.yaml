name: remove-ha
about: Turn the master pair into one ordinary mfsmaster; clients wait once, in `single-master`
stages:
  - id: ready
    title: The active master has room for the metadata
    on: active
    steps: [single-master-ready]
  - id: standby
    title: The standby does not take over
    on: standby
    after: [ready]
    steps: [removal-down]
  - id: single-master
    title: The active master becomes an ordinary mfsmaster
    on: active
    after: [standby]
    steps: [single-master]
  - id: units
    title: No service of mfsctl starts at boot
    on: all
    after: [single-master]
    steps: [removal-units]
  - id: replication
    title: Replication ends
    on: masters
    after: [units]
    steps: [removal-replication]
  - id: files
    title: The programs and units of mfsctl are removed
    on: all
    after: [replication]
    steps: [convert-port-filter-undo, removal-selinux, removal-files]
  - id: finished
    title: The removal is finished
    on: all
    after: [files]
    steps: [convert-finish]
