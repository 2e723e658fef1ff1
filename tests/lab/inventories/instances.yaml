# Two machines with two chunkservers each, in a storage network. cs2 has no default chunkserver.
# The exports, racks, disks and mounts have the less usual forms.
name: instances
vip: 172.16.12.47
masters: {disk: /dev/ubdb, size: 512MiB}
drbd: {secret: instances-drbd-secret}
moosefs: {auth: instances-auth-code, master: {REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60}}
ha: {witness_secret: instances-witness-secret}
chunkservers:
  disks: [{path: /mnt/mfs1, device: /dev/ubdb, limit: -130MiB, mark: "~"}]
  settings: {HDD_LEAVE_SPACE_DEFAULT: 128MiB, LABELS: H}
  instances:
    ssd: {port: 9522, disks: [{path: /mnt/fast ssd, device: /dev/ubdc}], settings: {LABELS: S}}
exports:
  - {network: 172.16.12.0/24, path: /, options: [rw, admin, maproot=0]}
  - {network: 172.16.12.0/255.255.255.0, path: ., options: [rw]}
tenants:
  - name: data
    folder: /données
    network: 172.16.12.8-172.16.12.15
    options: [rw, maproot=0, mintrashtime=1h, umask=0002]
    password: md5 c8dae1c50e092f3d877192fc555b1dcf
    clients: [cl]
    mount: /mnt/数据
topology:
  - {network: 172.17.12.43, switch: hall1|rack1}
  - {network: 172.17.12.44, switch: hall1|rack2}
clients:
  mounts:
    - /mnt/mfs
    - {path: /mnt/trash, folder: .}
nodes:
  m1: {address: 172.16.12.41, roles: [master, metalogger]}
  m2: {address: 172.16.12.42, roles: [master, metalogger]}
  cs1: {address: 172.16.12.43, storage_address: 172.17.12.43, roles: [chunkserver]}
  cs2:
    address: 172.16.12.44
    storage_address: 172.17.12.44
    roles: [chunkserver]
    disks: []
    instances:
      hdd: {port: 9422, disks: [{path: /mnt/hdd, device: /dev/ubdb}], settings: {LABELS: H}}
      ssd: {port: 9522, disks: [{path: /mnt/fast ssd, device: /dev/ubdc}], settings: {LABELS: S}}
  cl: {address: 172.16.12.11, roles: [client]}
