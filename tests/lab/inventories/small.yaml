# A minimal cluster for fault tests, with two masters, one chunkserver and one client.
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
  # CPUs are assigned round-robin, so m1, the bottleneck, shares one with the mostly idle client.
  cl: {address: 172.16.1.11, roles: [client]}
  cs: {address: 172.16.1.43, roles: [chunkserver]}
