//! Adopts a cluster with a storage network, two chunkservers on one machine, one that runs as root,
//! and the less usual forms of exports, racks, disks and mounts. See [`SCENARIOS`].
//!
//! With the guide `manual`, MooseFS 3.0 remaps the addresses, and the package's template unit starts
//! the second chunkserver. With `readme`, it is started by hand, and MooseFS 4.57.5 has mfsipmap.cfg,
//! which that release applies only at a reload.

use super::cluster::{
    adopt, assert_nothing_is_lost, assert_survives_power_cut, build_cluster, discover,
    wait_for_chunkservers, write_archive,
};
use crate::LabScenario;
use crate::harness::LabWorld;
use crate::provisioning::convert::cluster::mfsctl;

const REMAP_ADDRESSES: &str = r"printf '%s\n' 'REMAP_BITS = 24' 'REMAP_SOURCE_IP_CLASS = 172.16.7.0' \
  'REMAP_DESTINATION_IP_CLASS = 172.17.7.0' >>/etc/mfs/mfsmaster.cfg
systemctl restart moosefs-master";
const MAP_ADDRESSES: &str = r"printf '%s\n' '# compute nodes' 172.16.7.8/29 '172.16.7.43 : 172.17.7.43' \
  '172.16.7.44 : 172.17.7.44' >/etc/mfs/mfsipmap.cfg
mfsmaster reload </dev/null";
const CONFIGURE_SECOND_CHUNKSERVER: &str = r"mkdir /etc/mfs/ssd && install -d -o mfs -g mfs /var/lib/mfs-ssd '/mnt/fast ssd'
echo /mnt/fast ssd >/etc/mfs/ssd/mfshdd.cfg
printf '%s\n' 'DATA_PATH = /var/lib/mfs-ssd' 'CSSERV_LISTEN_PORT = 9522' 'HDD_LEAVE_SPACE_DEFAULT = 64MiB' \
  'LABELS = S' 'HDD_CONF_FILENAME = /etc/mfs/ssd/mfshdd.cfg' >/etc/mfs/ssd/mfschunkserver.cfg";
const ADD_EXPORT_AND_RACKS: &str = r"cd /etc/mfs
echo '172.16.7.8-172.16.7.15 /données rw,maproot=0:0,mintrashtime=1h,md5pass=c8dae1c50e092f3d877192fc555b1dcf' >>mfsexports.cfg
printf '%s\n' '172.16.7.43 hall1|rack1' '172.16.7.44/255.255.255.255 hall1|rack2' >mfstopology.cfg
mfsmaster reload </dev/null && sleep 2";
const ADD_MOUNTS: &str = r"mkdir /mnt/mfs/données /mnt/数据 /mnt/trash
echo 'mfsmount /mnt/数据 fuse mfssubfolder=/données,mfsmd5pass=c8dae1c50e092f3d877192fc555b1dcf,_netdev 0 0' >>/etc/fstab
mount /mnt/数据 && mfsmount -m /mnt/trash && echo text >/mnt/数据/file";
const CHECK_MOUNTS: &str = "grep -x text /mnt/数据/file && [ -d /mnt/trash/trash ]";

pub const SCENARIOS: &[LabScenario] = &[
    ("cluster_is_built_from_the_guide", |w| {
        build_cluster(w, w.variant);
        w.sh("cs1", "echo 'WORKING_USER = root' >>/etc/mfs/mfschunkserver.cfg");
        w.sh("cs1", "sed -i 's,^/.*,~& -65MiB,' /etc/mfs/mfshdd.cfg");
        w.sh("m1", ADD_EXPORT_AND_RACKS);
        w.sh("cl1", ADD_MOUNTS);
        w.sh("cs2", CONFIGURE_SECOND_CHUNKSERVER);

        if w.variant == "manual" {
            w.sh("m1", REMAP_ADDRESSES);
            wait_for_chunkservers(w, 2);
            w.sh("cs1", "systemctl restart moosefs-chunkserver");
            w.sh("cs2", "systemctl -q enable --now moosefs-chunkserver@ssd");
            wait_for_chunkservers(w, 3);
        } else {
            w.sh("m1", MAP_ADDRESSES);
            wait_for_chunkservers(w, 2);
            w.sh("cs1", "mfschunkserver restart </dev/null");
            w.sh("cs2", "mfschunkserver -c /etc/mfs/ssd/mfschunkserver.cfg start </dev/null");
            wait_for_chunkservers(w, 3);
        }

        write_archive(w, "on-three");
        w.wait_until("cs2", "find '/mnt/fast ssd' -name 'chunk_*' | grep -q .", 60);
        assert_client_uses_storage_network(w);
    }),
    ("cluster_is_adopted_while_the_client_writes", |w| {
        assert_eq!(discover(w), []);

        adopt(w, &[]).assert_exit(0);

        mfsctl(w, &["status"]).assert_output(&["3 of 3 connected"]);
        w.sh("cs1", "pgrep -u root -x mfschunkserver");
        w.sh("cs2", "[ $(systemctl list-units --state=running 'moosefs-chunkserver*' --no-legend | wc -l) = 2 ]");
    }),
    ("cluster_survives_a_power_cut_of_the_active_master", |w| {
        assert_survives_power_cut(w);

        assert_client_uses_storage_network(w);
        assert_nothing_is_lost(w);
    }),
    ("unusual_forms_are_kept", |w| {
        w.sh("m2", "grep -F 'hall1|rack2' /etc/mfs/mfstopology.cfg");
        w.sh("cs1", "grep -x '~/mnt/chunks1 -65MiB' /etc/mfs/mfshdd.cfg");
        w.sh("cl1", &format!("{CHECK_MOUNTS} && sync"));

        w.lab().cut_power("cl1").unwrap();
        w.lab().boot("cl1").unwrap();

        w.wait_until("cl1", CHECK_MOUNTS, 120);
    }),
];

fn assert_client_uses_storage_network(w: &LabWorld) {
    w.drop_page_cache("cl1");
    w.sh("cl1", "sha256sum -c --quiet /root/archive.sha256");

    let replicas = w.sh("cl1", "mfsfileinfo /mnt/mfs/archive/* | grep ' 172[.]'");
    assert!(replicas.lines().all(|line| line.contains(" 172.17.7.")), "{replicas}");
}
