# The cluster of chaos.yaml, with shorter housekeeping loops in mfsmaster.
name: chaos
vip: 172.16.2.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: chaos-drbd-secret}
moosefs:
  auth: chaos-auth-code
  # By default, a chunk can lack a replica for five minutes, until mfsmaster's scan of all chunks reaches it.
  master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}
ha: {witness_secret: chaos-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.2.41, roles: [master, metalogger]}
  m2: {address: 172.16.2.42, roles: [master, metalogger]}
  cs1: {address: 172.16.2.43, roles: [chunkserver]}
  cs2: {address: 172.16.2.44, roles: [chunkserver]}
  cs3: {address: 172.16.2.45, roles: [chunkserver]}
  cl1: {address: 172.16.2.11, roles: [client]}
  cl2: {address: 172.16.2.12, roles: [client]}
