# The test adds the jobs from the manual, and deletes the backup server `vault` once its machine exists.
name: site
vip: 172.16.30.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: site-drbd-secret}
moosefs: {auth: site-auth-code}
ha: {witness_secret: site-witness-secret, witnesses: [ml]}
exports:
  - {network: 172.16.30.43, path: /, options: [ro, maproot=0], password: for-copies}
  - {network: 172.16.30.41-172.16.30.42, path: /, options: [rw, maproot=0]}
  - {network: 172.16.30.47, path: /, options: [rw, maproot=0]}
  - {network: 172.16.30.11, path: /, options: [rw, alldirs, admin, maproot=0]}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.30.41, roles: [master]}
  m2: {address: 172.16.30.42, roles: [master]}
  cl: {address: 172.16.30.11, roles: [client]}
  ml: {address: 172.16.30.43, roles: [metalogger]}
  cs: {address: 172.16.30.44, roles: [chunkserver]}
  vault: {address: 172.16.30.99, roles: [client]}
