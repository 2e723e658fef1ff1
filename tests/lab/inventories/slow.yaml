# Two masters, two chunkservers and two clients, so that a slow or busy node stands out.
name: slow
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
  cs1: {address: 172.16.1.43, roles: [chunkserver]}
  cs2: {address: 172.16.1.44, roles: [chunkserver]}
  cl1: {address: 172.16.1.11, roles: [client]}
  cl2: {address: 172.16.1.12, roles: [client]}
