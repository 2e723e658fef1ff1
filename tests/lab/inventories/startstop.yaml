# Two masters, three chunkservers that are witnesses too, a client whose mount is busy and one that reads.
name: startstop
vip: 172.16.15.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: startstop-drbd-secret}
moosefs: {auth: startstop-auth-code}
ha: {witness_secret: startstop-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.15.41, roles: [master, metalogger]}
  m2: {address: 172.16.15.42, roles: [master, metalogger]}
  cs1: {address: 172.16.15.43, roles: [chunkserver]}
  cs2: {address: 172.16.15.44, roles: [chunkserver]}
  cs3: {address: 172.16.15.45, roles: [chunkserver]}
  cl1: {address: 172.16.15.11, roles: [client]}
  cl2: {address: 172.16.15.12, roles: [client]}
