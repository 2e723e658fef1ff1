# Two masters, three chunkservers that are also witnesses, and a client. VRRP and the client's export use passwords.
name: secrets
vip: 172.16.18.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: secrets-drbd-secret}
moosefs: {auth: secrets-auth-code}
keepalived: {password: secvrrp1}
ha: {witness_secret: secrets-witness-secret}
exports:
  - {path: /, options: [rw, alldirs, maproot=0], password: secrets-export}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [{path: /mnt/mfs, password: secrets-export}]
nodes:
  m1: {address: 172.16.18.41, roles: [master, metalogger]}
  m2: {address: 172.16.18.42, roles: [master, metalogger]}
  cs1: {address: 172.16.18.43, roles: [chunkserver]}
  cs2: {address: 172.16.18.44, roles: [chunkserver]}
  cs3: {address: 172.16.18.45, roles: [chunkserver]}
  cl: {address: 172.16.18.11, roles: [client]}
