# A cluster with all kinds of scheduled jobs. Only the masters run metaloggers. The test runs mock web servers on the lab's bridge.
name: jobs
vip: 172.16.29.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: jobs-drbd-secret}
moosefs:
  auth: jobs-auth-code
  master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}
ha: {witness_secret: jobs-witness-secret, witnesses: [c1]}
notify:
  webhook: http://172.16.29.254:2580/jobs-hook-secret
  heartbeat: http://172.16.29.254:2581/jobs-heartbeat-secret
jobs:
  backup:
    schedule: every 1m
    keep: {last: 2}
    after: test ! -e /root/upload-fails; echo "$MFS_BACKUP" >>"$HOME/uploaded"
  verify: monthly
  snapshots: [{tenant: shop, schedule: every 1m, keep: {last: 2}}]
tenants: [{name: shop}]
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.29.41, roles: [master, metalogger]}
  m2: {address: 172.16.29.42, roles: [master, metalogger]}
  c1: {address: 172.16.29.43, roles: [chunkserver]}
  c2: {address: 172.16.29.44, roles: [chunkserver]}
  cl: {address: 172.16.29.11, roles: [client]}
