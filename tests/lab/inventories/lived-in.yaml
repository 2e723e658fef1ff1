# Machines with real-world quirks, such as a disk behind device mapper and a login that needs sudo.
name: lived-in
vip: 172.16.7.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: lived-drbd-secret}
moosefs: {auth: lived-auth-code}
ha: {witness_secret: lived-witness-secret}
chunkservers:
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.7.41, roles: [master, metalogger], ssh: {user: admin}}
  m2: {address: 172.16.7.42, roles: [master, metalogger]}
  cs1: {address: 172.16.7.43, roles: [chunkserver], disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]}
  cs2: {address: 172.16.7.44, roles: [chunkserver], disks: [{path: /mnt/mfs1, device: /dev/mapper/mpatha, fs: xfs}]}
  cl1: {address: 172.16.7.11, roles: [client], ssh: {user: admin}}
  cl2: {address: 172.16.7.12, roles: [client]}
