# Two masters with a spare disk, chunkservers that come and go, a client that writes checksummed files throughout.
name: scale
vip: 172.16.6.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: scale-drbd-secret, resync_rate: 20M}
moosefs:
  auth: scale-auth-code
  master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}
ha: {witness_secret: scale-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.6.41, roles: [master, metalogger]}
  m2: {address: 172.16.6.42, roles: [master, metalogger]}
  cs1: {address: 172.16.6.43, roles: [chunkserver], disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}, {path: /mnt/mfs2, device: /dev/ubdc, fs: xfs}]}
  cs2: {address: 172.16.6.44, roles: [chunkserver]}
  cs3: {address: 172.16.6.45, roles: [chunkserver]}
  cs4: {address: 172.16.6.46, roles: [chunkserver, metalogger]}
  cl: {address: 172.16.6.11, roles: [client]}
