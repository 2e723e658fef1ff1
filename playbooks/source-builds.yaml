name: source-builds
about: Install the packages that replace programs built from source; no daemon is restarted
stages:
  - id: install
    title: Packages replace the programs that were built from source
    on: all
    steps: [repository, source-build]
