name: repair-volume
about: Save the metadata and repair the file system on the volume; the restore that follows verifies the metadata and serves it
gates:
  - restore-target-usable
  - restore-no-split-brain
  - restore-takeover-runs
stages:
  - id: hold
    title: Automatic failover is paused
    on: masters
    steps: [restore-begin, restore-hold]
    undo: [restore-release, restore-undone]
  # Demote before the metaloggers stop, because the last changes may reach only them and not the
  # corrupt volume.
  - id: let-go
    title: No master serves
    on: masters
    after: [hold]
    steps: [restore-let-go]
  - id: keep
    title: Metaloggers are stopped, their copies are saved
    on: metaloggers
    after: [let-go]
    steps: [restore-begin, metalogger-quiet, metalogger-keep]
    undo: [metalogger-back, restore-undone]
  - id: save
    title: The content of the volume is saved
    on: masters
    after: [keep]
    steps: [volume-salvage]
  - id: repair
    title: The file system is repaired and checked
    on: masters
    after: [save]
    commit: volume-repair
    steps: [restore-hold, volume-repair, volume-close]
  - id: forget
    title: The record of the corruption is cleared
    on: masters
    after: [repair]
    steps: [corruption-forgotten]
