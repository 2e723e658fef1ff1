# MooseFS 4 with two masters, three chunkservers and one client, which mounts the root.
name: four
vip: 172.16.4.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: four-drbd-secret}
moosefs:
  version: 4
  auth: four-auth-code
  # Shorter delays, so that chunks move off a disk as early as possible.
  master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}
ha: {witness_secret: four-witness-secret}
exports:
  - {network: 172.16.4.11, path: /, options: [rw, alldirs, admin, maproot=0]}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB}
nodes:
  m1: {address: 172.16.4.41, roles: [master, metalogger]}
  m2: {address: 172.16.4.42, roles: [master, metalogger]}
  cs1: {address: 172.16.4.43, roles: [chunkserver], disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}, {path: /mnt/mfs2, device: /dev/ubdc, fs: xfs}]}
  cs2: {address: 172.16.4.44, roles: [chunkserver]}
  cs3: {address: 172.16.4.45, roles: [chunkserver]}
  cl: {address: 172.16.4.11, roles: [client], mounts: [/mnt/mfs]}
