# Runs `make test-hosts` on the cloud images of other distributions: see docs/develop/test-hosts.md.
name: Platforms

on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  cloud-image:
    name: ${{ matrix.system }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        # ELRepo builds DRBD for the newest kernel, and Ubuntu's cloud images lack the module.
        include:
          - system: rocky-9
            directory: https://dl.rockylinux.org/pub/rocky/9/images/x86_64
            image: Rocky-9-GenericCloud-Base.latest.x86_64.qcow2
            checksums: Rocky-9-GenericCloud-Base.latest.x86_64.qcow2.CHECKSUM
            prepare: dnf -y upgrade 'kernel*'
          - system: almalinux-8
            directory: https://repo.almalinux.org/almalinux/8/cloud/x86_64/images
            image: AlmaLinux-8-GenericCloud-latest.x86_64.qcow2
            checksums: CHECKSUM
            prepare: dnf -y upgrade 'kernel*'
          - system: ubuntu-22.04
            directory: https://cloud-images.ubuntu.com/releases/jammy/release
            image: ubuntu-22.04-server-cloudimg-amd64.img
            checksums: SHA256SUMS
            prepare: >-
              apt-get -q update && DEBIAN_FRONTEND=noninteractive
              apt-get -q -y -o DPkg::Lock::Timeout=600 install linux-image-extra-virtual
          - system: ubuntu-24.04
            directory: https://cloud-images.ubuntu.com/releases/noble/release
            image: ubuntu-24.04-server-cloudimg-amd64.img
            checksums: SHA256SUMS
            prepare: >-
              apt-get -q update && DEBIAN_FRONTEND=noninteractive
              apt-get -q -y -o DPkg::Lock::Timeout=600 install linux-image-extra-virtual
    env:
      IMAGE: ${{ matrix.image }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Install QEMU
        run: |
          test -c /dev/kvm
          sudo apt-get -q update
          sudo apt-get -q -y --no-install-recommends install \
            qemu-system-x86 qemu-utils genisoimage iproute2 nftables openssh-client slirp4netns
      - name: Download the image
        working-directory: ${{ runner.temp }}
        env:
          DIRECTORY: ${{ matrix.directory }}
          CHECKSUMS: ${{ matrix.checksums }}
        run: |
          curl --fail --silent --show-error --location --retry 3 \
            --remote-name "$DIRECTORY/$IMAGE" --remote-name "$DIRECTORY/$CHECKSUMS"
          digest=$(sha256sum "$IMAGE" | cut -d ' ' -f 1)
          grep -F "$digest" "$CHECKSUMS"
      - name: Test a cluster of four machines
        env:
          ACCEL: kvm
          OUT: ${{ runner.temp }}/results
          PREPARE: ${{ matrix.prepare }}
        run: scripts/test-cloud-image "$RUNNER_TEMP/$IMAGE"
      - name: Show the report
        if: ${{ !cancelled() }}
        run: cat "$RUNNER_TEMP/results/test/report.md" >>"$GITHUB_STEP_SUMMARY"
      - uses: actions/upload-artifact@v7
        if: ${{ failure() }}
        with:
          name: logs-${{ matrix.system }}
          # The directory also has the inventory, with its secrets.
          path: |
            ${{ runner.temp }}/results/*.log
            ${{ runner.temp }}/results/test/mfsctl.log
