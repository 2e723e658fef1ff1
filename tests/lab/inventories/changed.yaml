# Two masters and three witnesses (two chunkservers and the client). Defaults that the scenarios edit are written out.
name: changed
vip: {address: 172.16.19.47, name: mfsmaster}
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: changed-drbd-secret, port: 7788}
moosefs:
  auth: changed-auth-code
  master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}
ha: {witness_secret: changed-witness-secret, witnesses: [cs1, cs2, cl], witness_port: 9479}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0, CSSERV_LISTEN_PORT: 9422}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.19.41, roles: [master, metalogger]}
  m2: {address: 172.16.19.42, roles: [master, metalogger]}
  cl: {address: 172.16.19.11, roles: [client]}
  cs1: {address: 172.16.19.43, roles: [chunkserver]}
  cs2: {address: 172.16.19.44, roles: [chunkserver]}
