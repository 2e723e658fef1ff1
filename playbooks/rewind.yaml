name: rewind
about: Refuse the mounts that have seen changes which are given up
stages:
  - id: rewind
    title: The master refuses the mounts from before
    on: masters
    steps: [mounts-refused]
