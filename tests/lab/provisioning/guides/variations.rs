//! Adopts an ordinary cluster with the variations that once made the adoption do harm. See
//! [`SCENARIOS`].

use super::cluster::{
    adopt, assert_nothing_is_lost, assert_refused_without_changes, build_cluster, discover,
    follow_advice, wait_for_chunkservers, write_archive,
};
use crate::LabScenario;
use crate::harness::{LabWorld, replace_in_file};
use crate::provisioning::convert::cluster::{CHUNKSERVERS, MASTERS, mfsctl, raise_memory};
use crate::provisioning::unmanaged::{adopted_inventory_path, install_packages};

const START_WITH_OTHER_FILE: &str = r"cd /etc/mfs && mv mfschunkserver.cfg store.cfg
mkdir -p /etc/systemd/system/moosefs-chunkserver.service.d && cd /etc/systemd/system/moosefs-chunkserver.service.d
printf '[Service]\nExecStart=\nExecStart=/usr/sbin/mfschunkserver -c /etc/mfs/store.cfg -f start\n' >store.conf
systemctl daemon-reload && systemctl restart moosefs-chunkserver";
const START_SECOND_CHUNKSERVER: &str = r"mkdir /etc/mfs/ssd && install -d -o mfs -g mfs /var/lib/mfs-ssd /mnt/ssd
echo /mnt/ssd >/etc/mfs/ssd/mfshdd.cfg
printf '%s\n' 'DATA_PATH = /var/lib/mfs-ssd' 'CSSERV_LISTEN_PORT = 9522' 'HDD_LEAVE_SPACE_DEFAULT = 64MiB' \
  'HDD_CONF_FILENAME = /etc/mfs/ssd/mfshdd.cfg' >/etc/mfs/ssd/mfschunkserver.cfg
systemctl -q enable --now moosefs-chunkserver@ssd";
/// The MD5 digest of `sesame`.
const DIGEST: &str = "c8dae1c50e092f3d877192fc555b1dcf";
const EXPORT_WITH_DIGEST: &str = "echo \"* /archive rw,maproot=0,md5pass=$(printf sesame | md5sum | cut \
                                  -c 1-32)\" >>/etc/mfs/mfsexports.cfg && systemctl reload \
                                  moosefs-master";

pub const SCENARIOS: &[LabScenario] = &[
    ("cluster_is_built_from_the_guide", |w| build_cluster(w, "manual")),
    ("chunkserver_with_another_configuration_file", |w| {
        w.sh("cs1", START_WITH_OTHER_FILE);
        let remove_option =
            "sed -i 's, -c /etc/mfs/store.cfg,,' /etc/systemd/system/moosefs-*/store.conf";
        refuse_and_fix(w, "reads /etc/mfs/store.cfg", remove_option);
    }),
    ("metalogger_with_another_directory", |w| {
        w.sh("m2", "install -d -o mfs -g mfs /srv/copies");
        w.sh("m2", "echo 'DATA_PATH = /srv/copies' >>/etc/mfs/mfsmetalogger.cfg");
        w.sh("m2", "systemctl restart moosefs-metalogger");
        refuse_and_fix(w, "DATA_PATH = /srv/copies", "true");
    }),
    ("export_with_a_password_digest", |w| {
        w.sh("m1", EXPORT_WITH_DIGEST);
        assert_eq!(discover(w), []);
    }),
    ("export_that_the_master_has_not_loaded", |w| {
        write_archive(w, "shared");
        w.sh("m1", "echo '10.0.0.0/8 /shared rw,mapall=nobody' >>/etc/mfs/mfsexports.cfg");
        refuse_and_fix(w, "differs from the exports in effect", "true");
    }),
    ("master_that_listens_on_one_address", |w| {
        w.sh("m1", "echo 'MATOCL_LISTEN_HOST = 172.16.7.41' >>/etc/mfs/mfsmaster.cfg");
        w.sh("m1", "systemctl restart moosefs-master");
        wait_for_chunkservers(w, 2);
        assert!(discover(w)[0].found.contains("MATOCL_LISTEN_HOST = 172.16.7.41"));

        w.sh(
            "m1",
            "sed -i '$s/=.*/= */' /etc/mfs/mfsmaster.cfg && systemctl reload moosefs-master",
        );
        refuse_and_fix(w, "still listens only on 172.16.7.41:9421", "true");
    }),
    ("second_chunkserver_that_is_offline", |w| {
        raise_memory(w, "cs2");
        w.sh("cs2", START_SECOND_CHUNKSERVER);
        wait_for_chunkservers(w, 3);
        w.sh("cl1", "mfssetgoal 3 /mnt/mfs");
        write_archive(w, "on-three");
        w.sh("cl1", "mfssetgoal -r 2 /mnt/mfs");
        w.sh("cs2", "find /mnt/ssd -name 'chunk_*' | grep -q .");

        w.sh("cs2", "systemctl -q disable --now moosefs-chunkserver@ssd");
        install_packages(w, "m1", "moosefs-cli");
        refuse_and_fix(w, "waits for the chunkserver 172.16.7.44:9522", "true");
    }),
    ("inventory_that_differs_from_the_cluster_is_refused", |w| {
        w.sh("cl1", "mkdir /mnt/own && mfsmount /mnt/own -o mfsioretries=1000,nosuid,nodev");
        w.sh("m1", "echo 'VENDOR_TUNING = 7' >>/etc/mfs/mfsmaster.cfg");
        // The last scenario waits for mfsmaster's next check of all chunks.
        w.sh("m1", "echo 'CHUNKS_LOOP_MIN_TIME = 60' >>/etc/mfs/mfsmaster.cfg");
        assert_eq!(discover(w), []);

        edit_inventory(w, &format!(", password: \"md5 {DIGEST}\""), "");
        edit_inventory(w, "mfsioretries=1000, ", "");
        edit_inventory(w, "require_auth: no", "require_auth: yes");
        assert_refused_without_changes(w, "--accept export:/archive");
        mfsctl(w, &["adopt", "--dry-run"]).assert_exit(3).assert_output(&[
            "--accept mount-options:cl1:/mnt/own",
            "--accept setting:mfsmaster:AUTH_CODE",
        ]);
    }),
    ("chunkserver_that_does_not_come_back_gets_its_old_files", |w| {
        assert_eq!(discover(w), []);
        edit_inventory(w, "  cs1:\n", "  cs1:\n    chunkserver: {BIND_HOST: 10.99.0.1}\n");

        adopt(w, &["--accept", "setting:mfschunkserver:BIND_HOST"])
            .assert_exit(4)
            .assert_output(&["mfschunkserver on cs1 was restarted with its original files"]);

        w.sh("cs1", "! grep '^BIND_HOST' /etc/mfs/mfschunkserver.cfg");
        w.sh("cs1", "ss -Htn state established '( dport = :9420 )' | grep -q 172.16.7.47");
    }),
    ("adoption_is_not_finished_while_a_mount_is_missing", |w| {
        edit_inventory(w, "    chunkserver: {BIND_HOST: 10.99.0.1}\n", "");
        let inventory = std::fs::read_to_string(adopted_inventory_path(w)).unwrap();
        edit_inventory(w, "{path: /mnt/own, ", "{path: /mnt/own, present: false, ");

        adopt(w, &[]).assert_exit(4).assert_output(&["mount:cl1:/mnt/own is missing"]);
        std::fs::write(adopted_inventory_path(w), inventory).unwrap();
    }),
    ("adoption_keeps_everything", |w| {
        adopt(w, &[]).assert_exit(0);

        let line = w.sh("cl1", "grep /mnt/own /etc/fstab");
        assert!(
            ["mfsioretries=1000", "nosuid", "nodev"].iter().all(|o| line.contains(o)),
            "{line}"
        );
        for master in MASTERS {
            w.sh(master, "cd /etc/mfs && grep -x 'VENDOR_TUNING = 7' mfsmaster.cfg");
            w.sh(master, "cd /etc/mfs && ! grep AUTH_CODE mfsmaster.cfg");
            w.sh(master, &format!("grep '/archive.*md5pass={DIGEST}' /etc/mfs/mfsexports.cfg"));
            w.sh(master, "cd /etc/mfs && grep 'mapall=65534:65534' mfsexports.cfg");
        }
    }),
    ("auth_code_is_added_as_the_notice_says", |w| {
        mfsctl(w, &["status", "-v"]).assert_output(&["auth-code-off", "remove `require_auth: no`"]);
        edit_inventory(w, "  require_auth: no\n", "");

        mfsctl(w, &["provision", "--yes"]).assert_exit(0);
        for node in MASTERS.into_iter().chain(CHUNKSERVERS) {
            w.sh(node, "grep -q ^AUTH_CODE /etc/mfs/mfsmaster.cfg /etc/mfs/mfschunkserver.cfg");
        }

        // A chunkserver has missed a write while it reconnected. mfsmaster replaces its replica
        // only if nobody is writing to that chunk.
        w.sh("cl1", "touch /root/stop");
        assert_nothing_is_lost(w);
    }),
];

/// Asserts that only one blocker refuses the adoption, for `reason`. Then runs the `manual_step` of
/// its advice and the printed command, and asserts that no blocker is left.
fn refuse_and_fix(w: &LabWorld, reason: &str, manual_step: &str) {
    wait_for_chunkservers(w, 2);
    let blockers = discover(w);
    assert!(blockers.len() == 1 && blockers[0].found.contains(reason), "{blockers:#?}");
    assert_refused_without_changes(w, reason);

    w.sh(&blockers[0].node, manual_step);
    follow_advice(w, &blockers[0]);

    wait_for_chunkservers(w, 2);
    assert_eq!(discover(w), []);
}

fn edit_inventory(w: &LabWorld, from: &str, to: &str) {
    replace_in_file(adopted_inventory_path(w).as_ref(), from, to);
}
