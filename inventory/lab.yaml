# The reference cluster as the lab runs it: same names and addresses, virtual disks, two tenants.
# The secrets are in plain text on purpose: they protect only virtual machines on this machine.
name: lab

vip: 172.16.0.47

masters:
  disk: /dev/ubdb
  preferred: node1

drbd:
  secret: lab-drbd-secret

moosefs:
  version: "3.0"
  auth: lab-auth-code

ha:
  witness_secret: lab-witness-secret

repositories:
  moosefs: distribution     # `lab up` overrides this with its offline mirror

exports:
  - {network: 172.16.0.11-172.16.0.13, path: /, options: [rw, alldirs, maproot=0]}
  - {network: 172.16.0.11-172.16.0.13, path: ., options: [rw]}

chunkservers:
  disks:
    - {path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}
  settings:
    HDD_LEAVE_SPACE_DEFAULT: 128MiB   # virtual disks are small
    HDD_TEST_SPEED: 0                 # background chunk testing uses too much CPU in a virtual machine

clients:
  mounts: [/mnt/mfs]

tenants:
  - name: business1
    network: 172.16.0.0/24
    password: lab-business-1
    clients: [node6, node7]
    mount: /mnt/business1
  - name: business2
    network: 172.16.0.0/24
    password: lab-business-2
    clients: [node7, node8]
    mount: /mnt/business2
    form: nfs

jobs:
  backup: hourly

nodes:
  node1: {address: 172.16.0.41, roles: [master, metalogger]}
  node2: {address: 172.16.0.42, roles: [master, metalogger]}
  node3: {address: 172.16.0.43, roles: [chunkserver]}
  node4: {address: 172.16.0.44, roles: [chunkserver]}
  node5: {address: 172.16.0.45, roles: [chunkserver]}
  node6: {address: 172.16.0.11, roles: [client]}
  node7: {address: 172.16.0.12, roles: [client]}
  node8: {address: 172.16.0.13, roles: [client]}
