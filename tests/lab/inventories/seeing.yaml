# Two masters, two chunkservers, a client, and every kind of secret that a support bundle must omit.
name: seeing
vip: 172.16.16.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: seeing-drbd-secret}
moosefs: {auth: seeing-auth-code, master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}}
ha: {witness_secret: seeing-witness-secret}
notify:
  to: [ops@example.com]
  smtp:
    - {host: 172.16.16.254, port: 2525, from: mfs@example.com, user: mfs, password: 'seeing "mail" pass''word', security: none}
  webhook: {url: "http://172.16.16.254:2580/T0/seeing-hook-path"}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
clients:
  mounts: [/mnt/mfs]
nodes:
  m1: {address: 172.16.16.41, roles: [master, metalogger]}
  m2: {address: 172.16.16.42, roles: [master, metalogger]}
  cs1: {address: 172.16.16.43, roles: [chunkserver]}
  cs2: {address: 172.16.16.44, roles: [chunkserver]}
  cl: {address: 172.16.16.11, roles: [client]}
