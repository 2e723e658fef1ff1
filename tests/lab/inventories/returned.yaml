# Two masters, and two machines that are chunkserver and client at once.
name: returned
vip: 172.16.19.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: returned-drbd-secret}
moosefs:
  auth: returned-auth-code
  master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}
ha: {witness_secret: returned-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.19.41, roles: [master, metalogger]}
  m2: {address: 172.16.19.42, roles: [master, metalogger]}
  c1:
    address: 172.16.19.43
    roles: [chunkserver, client]
    disks:
      - {path: /mnt/mfs1, device: /dev/ubdb}
  c2: {address: 172.16.19.44, roles: [chunkserver, client]}
