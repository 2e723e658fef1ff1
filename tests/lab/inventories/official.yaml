# Three bare servers for `inventory init`; only `lab up` reads this.
name: official
vip: 10.0.0.10
masters: {disk: /dev/ubdb}
drbd: {secret: official-drbd-secret}
moosefs: {auth: official-auth-code}
ha: {witness_secret: official-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdc, fs: xfs}]
nodes:
  node1: {address: 10.0.0.11, roles: [master, metalogger, chunkserver]}
  node2: {address: 10.0.0.12, roles: [master, metalogger, chunkserver]}
  node3: {address: 10.0.0.13, roles: [chunkserver]}
