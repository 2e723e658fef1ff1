# Two masters and three witnesses. c1 writes and cl reads, so the active master can serve c1 while it cannot reach cl.
name: rollback
vip: 172.16.23.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: rollback-drbd-secret}
moosefs:
  auth: rollback-auth-code
  master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}
ha: {witness_secret: rollback-witness-secret, witnesses: [c1, cs, cl]}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.23.41, roles: [master, metalogger]}
  m2: {address: 172.16.23.42, roles: [master, metalogger]}
  cl: {address: 172.16.23.11, roles: [client]}
  c1: {address: 172.16.23.43, roles: [chunkserver, client]}
  cs: {address: 172.16.23.44, roles: [chunkserver]}
