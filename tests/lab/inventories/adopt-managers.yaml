# Bare machines for a small pair; tests/lab/provisioning/adopt_managers.rs builds it by hand.
name: adopt
vip: 172.16.0.47
masters: {disk: /dev/vdb, size: 512MiB}
drbd: {secret: bare-drbd-secret}
moosefs: {auth: bare-auth-code}
ha: {witness_secret: bare-witness-secret}
chunkservers: {disks: [/data/mfs]}
clients: {mounts: [/mnt/mfs]}
nodes:
  node1: {address: 172.16.0.41, roles: [master, metalogger]}
  node2: {address: 172.16.0.42, roles: [master, metalogger]}
  node3: {address: 172.16.0.43, roles: [chunkserver]}
  node6: {address: 172.16.0.11, roles: [client]}
