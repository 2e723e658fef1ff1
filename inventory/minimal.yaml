# The smallest useful cluster. Everything left out has a default: see `mfsctl docs inventory-keys`.
name: mfs
vip: 172.16.0.47
masters:
  disk: /dev/sdb            # dedicated to the metadata, on both masters
drbd:
  secret: !file secrets/drbd
moosefs:
  auth: !file secrets/auth
ha:
  witness_secret: !file secrets/witness
chunkservers:
  disks: [/mnt/mfs1]
nodes:
  node1: {address: 172.16.0.41, roles: [master, metalogger]}
  node2: {address: 172.16.0.42, roles: [master, metalogger]}
  node3: {address: 172.16.0.43, roles: [chunkserver]}
  node4: {address: 172.16.0.44, roles: [chunkserver]}
  node5: {address: 172.16.0.45, roles: [chunkserver]}
  node6: {address: 172.16.0.11, roles: [client]}
