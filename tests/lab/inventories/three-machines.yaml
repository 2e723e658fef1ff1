# Two masters and one witness, all of them chunkservers, and a client that is not part of the cluster.
name: three
vip: 172.16.24.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: three-drbd-secret}
moosefs:
  auth: three-auth-code
  master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}
ha: {witness_secret: three-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdc, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.24.41, roles: [master, metalogger, chunkserver]}
  m2: {address: 172.16.24.42, roles: [master, metalogger, chunkserver]}
  cl: {address: 172.16.24.11, roles: [client]}
  cs: {address: 172.16.24.43, roles: [chunkserver]}
