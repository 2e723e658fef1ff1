# Two masters, three chunkservers, a client that writes and one that checks: enough for upgrading one node at a time.
name: upgrade
vip: 172.16.9.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: upgrade-drbd-secret}
moosefs: {auth: upgrade-auth-code, master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}}
ha: {witness_secret: upgrade-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.9.41, roles: [master, metalogger]}
  m2: {address: 172.16.9.42, roles: [master, metalogger]}
  cs1: {address: 172.16.9.43, roles: [chunkserver]}
  cs2: {address: 172.16.9.44, roles: [chunkserver]}
  cs3: {address: 172.16.9.45, roles: [chunkserver]}
  cl1: {address: 172.16.9.11, roles: [client]}
  cl2: {address: 172.16.9.12, roles: [client]}
