# The cluster of small.yaml with three chunkservers, so that one at a time may restart.
name: small
vip: 172.16.1.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: small-drbd-secret}
moosefs: {auth: small-auth-code}
ha: {witness_secret: small-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.1.41, roles: [master, metalogger]}
  m2: {address: 172.16.1.42, roles: [master, metalogger], storage: {size: 512MiB}}
  cl: {address: 172.16.1.11, roles: [client]}
  cs1: {address: 172.16.1.43, roles: [chunkserver]}
  cs2: {address: 172.16.1.44, roles: [chunkserver]}
  cs3: {address: 172.16.1.45, roles: [chunkserver]}
