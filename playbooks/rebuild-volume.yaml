name: rebuild-volume
about: Save what is readable on a master's volume, and erase it; mfsctl provisions the master after `erase`
stages:
  - id: record
    title: The rebuild of both volumes is recorded
    on: masters
    steps: [rebuild-record, restore-begin]
  - id: stop
    title: The HA agent and DRBD are stopped
    on: masters
    after: [record]
    steps: [rebuild-stop]
  - id: save
    title: The content of the volume is saved
    on: masters
    after: [stop]
    steps: [rebuild-save]
  - id: erase
    title: The volume is erased
    on: masters
    after: [save]
    steps: [rebuild-erase]
  - id: paused
    title: The HA agent runs, with automatic failover paused
    on: masters
    steps: [rebuild-start]
