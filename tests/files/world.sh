#!/bin/sh
# Runs MooseFS in private namespaces: a master, two chunkservers, one mount, and one sshd that acts
# as every node. This script is PID 1 and exits when its standard input closes, which removes all of
# the processes, mounts and addresses.
#
# usage: unshare --net --mount --pid --fork --kill-child world.sh DIR PROGRAMS      (DIR has the keys `host` and `authorized`)
set -eu
dir=$1 programs=$2
PATH=$programs/usr/sbin:$programs/usr/bin:$PATH
mount --make-rprivate /
mount -t proc proc /proc
mount -t tmpfs tmpfs /run
# Keep the masters' journal out of the host's /var/log.
mount -t tmpfs tmpfs /var/log
# Logins to the nodes must not run the host's /root/.bashrc.
[ ! -e /root/.bashrc ] || mount --bind /dev/null /root/.bashrc
mkdir -p /run/sshd "$dir/mnt"

# Add the nodes' addresses. Chunkservers reject addresses in 127.0.0.0/8.
ip link set lo up
for last in 11 41 42 43 44 47; do
    ip address add "172.31.0.$last/24" dev lo
done

daemon() {
    name=$1
    shift
    mkdir -p "$dir/$name"
    "$@" >"$dir/$name.log" 2>&1 </dev/null &
    echo $! >"$dir/$name.pid"
}

cat >"$dir/mfsmaster.cfg" <<END
WORKING_USER = root
WORKING_GROUP = root
DATA_PATH = $dir/master
EXPORTS_FILENAME = $dir/mfsexports.cfg
TOPOLOGY_FILENAME = $dir/mfstopology.cfg
NICE_LEVEL = 0
AUTH_CODE = test
REPLICATIONS_DELAY_INIT = 0
CHUNKS_LOOP_MIN_TIME = 5
RESTRICT_INCOMPATIBLE_CLIENT_VERSIONS = 0
OPERATIONS_DELAY_INIT = 0
OPERATIONS_DELAY_DISCONNECT = 0
END
[ -e "$dir/mfsexports.cfg" ] || printf '* / rw,alldirs,admin,maproot=0:0\n* . rw\n' >"$dir/mfsexports.cfg"
: >"$dir/mfstopology.cfg"
mkdir -p "$dir/master"
printf 'MFSM NEW' >"$dir/master/metadata.mfs"
daemon master mfsmaster -c "$dir/mfsmaster.cfg" -f start

for server in 43 44; do
    mkdir -p "$dir/disk$server"
    echo "$dir/disk$server" >"$dir/mfshdd$server.cfg"
    cat >"$dir/mfschunkserver$server.cfg" <<END
WORKING_USER = root
WORKING_GROUP = root
DATA_PATH = $dir/chunkserver$server
HDD_CONF_FILENAME = $dir/mfshdd$server.cfg
NICE_LEVEL = 0
HDD_LEAVE_SPACE_DEFAULT = 1MiB
MASTER_HOST = 172.31.0.47
BIND_HOST = 172.31.0.$server
CSSERV_LISTEN_HOST = 172.31.0.$server
AUTH_CODE = test
MASTER_RECONNECTION_DELAY = 1
END
    daemon "chunkserver$server" mfschunkserver -c "$dir/mfschunkserver$server.cfg" -f start
done

cat >"$dir/sshd_config" <<END
Port 22
HostKey $dir/host
AuthorizedKeysFile $dir/authorized
StrictModes no
UseDNS no
UsePAM no
PidFile none
PermitRootLogin yes
MaxStartups 100
# Each master has its own operator lock.
Match LocalAddress 172.31.0.42
ForceCommand exec unshare --mount sh -c 'mount -t tmpfs tmpfs /run && exec sh -c "\$SSH_ORIGINAL_COMMAND"'
END
daemon sshd "$(command -v sshd || echo /usr/sbin/sshd)" -D -e -f "$dir/sshd_config"

tries=0
until mfsmount "$dir/mnt" -H 172.31.0.47 -o mfsnice=0 >"$dir/mount.log" 2>&1; do
    tries=$((tries + 1))
    [ "$tries" -lt 50 ] || {
        cat "$dir"/*.log >&2
        exit 1
    }
    sleep 0.2
done
# Wait until both chunkservers accept chunks, so that the first file gets two replicas.
tries=0
until (echo ready >"$dir/mnt/.ready") 2>/dev/null && [ "$(mfsfileinfo "$dir/mnt/.ready" 2>/dev/null | grep -c 'copy 2: ')" = 1 ]; do
    tries=$((tries + 1))
    [ "$tries" -lt 150 ] || {
        cat "$dir"/*.log >&2
        exit 1
    }
    sleep 0.2
done
mfssettrashtime 0 "$dir/mnt/.ready" >/dev/null
# An export with `disable=` may forbid the deletion.
grep -q disable= "$dir/mfsexports.cfg" || rm "$dir/mnt/.ready"
echo ready
cat >/dev/null
