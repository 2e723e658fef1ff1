# Three servers and a client, for the groups that vary the operating system and the network.
name: servers
vip: 172.16.31.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: servers-drbd-secret}
moosefs:
  auth: servers-auth-code
  master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}
ha: {witness_secret: servers-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdc, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.31.41, roles: [master, metalogger, chunkserver]}
  m2: {address: 172.16.31.42, roles: [master, metalogger, chunkserver]}
  cl: {address: 172.16.31.11, roles: [client]}
  cs: {address: 172.16.31.43, roles: [chunkserver]}
