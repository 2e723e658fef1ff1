# The bare servers of the README's first cluster; only `lab up` reads this.
name: readme
vip: 10.0.0.10
masters: {disk: /dev/ubdb}
drbd: {secret: readme-drbd-secret}
moosefs: {auth: readme-auth-code}
ha: {witness_secret: readme-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}]
nodes:
  node1: {address: 10.0.0.11, roles: [master, metalogger]}
  node2: {address: 10.0.0.12, roles: [master, metalogger]}
  node3: {address: 10.0.0.13, roles: [chunkserver]}
  node4: {address: 10.0.0.14, roles: [chunkserver]}
  node5: {address: 10.0.0.15, roles: [chunkserver]}
  node6: {address: 10.0.0.16, roles: [client]}
