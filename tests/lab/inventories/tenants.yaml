# Two masters, one chunkserver, two clients: enough for mounts and tenants. The first client sees everything.
name: tenants
vip: 172.16.7.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: tenants-drbd-secret}
moosefs: {auth: tenants-auth-code}
ha: {witness_secret: tenants-witness-secret}
exports:
  - {network: 172.16.7.11, path: /, options: [rw, alldirs, maproot=0]}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
nodes:
  m1: {address: 172.16.7.41, roles: [master, metalogger]}
  m2: {address: 172.16.7.42, roles: [master, metalogger]}
  cs: {address: 172.16.7.43, roles: [chunkserver]}
  c1: {address: 172.16.7.11, roles: [client], mounts: [/mnt/mfs]}
  c2: {address: 172.16.7.12, roles: [client], mounts: []}   # nothing of its own
