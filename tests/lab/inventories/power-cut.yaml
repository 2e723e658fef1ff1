# Two masters, three chunkservers and a client. Storage classes use the labels to put chunks on cs1, whose power is cut.
name: power-cut
vip: 172.16.28.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: power-cut-drbd-secret}
moosefs:
  auth: power-cut-auth-code
  master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}
ha: {witness_secret: power-cut-witness-secret}
exports:
  - {network: 172.16.28.11, path: /, options: [rw, alldirs, admin, maproot=0]}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  # MooseFS's background test could replace a damaged replica before the judge has seen it.
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.28.41, roles: [master, metalogger]}
  m2: {address: 172.16.28.42, roles: [master, metalogger]}
  cs1: {address: 172.16.28.43, roles: [chunkserver], chunkserver: {LABELS: B}}
  cs2: {address: 172.16.28.44, roles: [chunkserver], chunkserver: {LABELS: A}}
  cs3: {address: 172.16.28.45, roles: [chunkserver], chunkserver: {LABELS: A}}
  cl: {address: 172.16.28.11, roles: [client]}
