#!/bin/sh
# Builds a cluster from scratch. tests/packages.rs runs it on a minimal Debian with only the mfsctl
# package added.
set -eux
export HOME=/root DEBIAN_FRONTEND=noninteractive
cd /root

# `lab up` must fail, and print the command that installs the missing packages.
if mfsctl -i cluster.yaml lab --name dist up 2>lacks; then exit 1; fi
cat lacks >&2
missing=$(sed -n 's/.*apt-get install //p' lacks)
apt-get -q update
# shellcheck disable=SC2086 # a list of packages
apt-get -q -y --no-install-recommends install $missing

mfsctl -i cluster.yaml lab --name dist up
mfsctl -i lab:dist provision --yes
# The cluster has only one chunkserver.
mfsctl lab --name dist exec cl -- mfssetgoal 1 /mnt/mfs
mfsctl lab --name dist exec cl -- sh -c 'echo written >/mnt/mfs/hello && sync /mnt/mfs/hello'
[ "$(mfsctl lab --name dist exec cl -- cat /mnt/mfs/hello)" = written ]

# The metaloggers need a moment to get their first copy.
deadline=$(($(date +%s) + 300))
until mfsctl -i lab:dist status --format json >status.json; do
  [ "$(date +%s)" -lt "$deadline" ] || { cat status.json >&2; exit 1; }
  sleep 5
done

mfsctl lab --name dist down
[ ! -e /var/lib/mfsctl/lab/dist ]
