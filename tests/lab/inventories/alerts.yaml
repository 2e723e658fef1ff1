# A master pair that sends alerts. The test runs mock mail servers on the lab's bridge.
name: alerts
vip: 172.16.3.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: alerts-drbd-secret}
moosefs: {auth: alerts-auth-code}
ha: {witness_secret: alerts-witness-secret}
notify:
  to: [ops@example.com]
  smtp:
    - {host: 172.16.3.254, port: 2525, from: mfs@example.com, user: mfs, password: 'alerts "mail" password'}
    - {host: 172.16.3.254, port: 2526, from: mfs@example.com, security: none}
  webhook: {url: "http://172.16.3.254:2580/T0/alerts-hook-secret"}
  ca: PEM
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, HDD_TEST_SPEED: 0}
nodes:
  m1: {address: 172.16.3.41, roles: [master, metalogger]}
  m2: {address: 172.16.3.42, roles: [master, metalogger]}
  cs: {address: 172.16.3.43, roles: [chunkserver]}
