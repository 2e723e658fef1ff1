# The cluster of small.yaml with MooseFS 4.
name: files-four
vip: 172.16.17.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: files-drbd-secret}
moosefs: {version: 4, auth: files-auth-code}
ha: {witness_secret: files-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.17.41, roles: [master, metalogger]}
  m2: {address: 172.16.17.42, roles: [master, metalogger], storage: {size: 512MiB}}
  cs: {address: 172.16.17.43, roles: [chunkserver]}
  cl: {address: 172.16.17.11, roles: [client]}
