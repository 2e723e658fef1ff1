# The machines of the groups that run `make test-hosts`; only `lab up` reads this.
name: bare
vip: 10.0.1.10
masters: {disk: /dev/ubdb}
drbd: {secret: bare-drbd-secret}
moosefs: {auth: bare-auth-code}
ha: {witness_secret: bare-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdc, fs: xfs}]
nodes:
  alpha: {address: 10.0.1.11, roles: [master, metalogger, chunkserver]}
  bravo: {address: 10.0.1.12, roles: [master, metalogger, chunkserver]}
  charlie: {address: 10.0.1.13, roles: [chunkserver]}
  delta: {address: 10.0.1.14, roles: [client]}
