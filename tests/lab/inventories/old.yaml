# An older MooseFS: two masters, two chunkservers, one of them with two disks, and a client.
name: old
vip: 172.16.18.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: old-drbd-secret}
moosefs: {auth: old-auth-code}
ha: {witness_secret: old-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB}
nodes:
  m1: {address: 172.16.18.41, roles: [master, metalogger]}
  m2: {address: 172.16.18.42, roles: [master, metalogger]}
  cs1: {address: 172.16.18.43, roles: [chunkserver], disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}, {path: /mnt/mfs2, device: /dev/ubdc, fs: xfs}]}
  cs2: {address: 172.16.18.44, roles: [chunkserver]}
  cl: {address: 172.16.18.11, roles: [client], mounts: [/mnt/mfs]}
