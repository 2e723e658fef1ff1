//! Changes the DRBD configuration of the runbook's pair in ways that the adoption must refuse, and
//! follows its advice. See [`SCENARIOS`].

use super::adopt::ADDRESSES;
use super::unmanaged::{adopted_inventory_path, run_as_operator};
use crate::LabScenario;
use crate::harness::{LabWorld, replace_in_file};

const MASTERS: [&str; 2] = ["node1", "node2"];
const METADATA_VOLUME: &str =
    "volume 0 { device /dev/drbd0; disk /dev/vgdrbr/mfs; meta-disk internal; }";
const OTHER_VOLUME: &str = "volume 1 { device /dev/drbd1; disk /dev/loop7; meta-disk internal; }";

pub const SCENARIOS: &[LabScenario] = &[
    ("resource_that_is_included_from_another_directory", |w| {
        on_masters(
            w,
            "cd /etc/drbd.d && mv mfs.res /opt/ && echo 'include \"/opt/mfs.res\";' >site.res",
        );
        assert_refused(w, 0, "the DRBD resource mfs is defined in /opt/mfs.res");

        on_masters(w, "cd /etc/drbd.d && mv /opt/mfs.res . && : >site.res");
        run_as_operator(w, &["adopt", "--dry-run"], 180).assert_exit(0);
    }),
    ("resource_with_two_volumes", |w| {
        on_masters(
            w,
            "modprobe loop; truncate -s 16M /root/other && losetup /dev/loop7 /root/other",
        );
        define_resource(w, "mfs", 7788, &format!("{METADATA_VOLUME} {OTHER_VOLUME}"));
        on_masters(w, "drbdadm create-md --force mfs/1 </dev/null && drbdadm adjust mfs");
        assert_refused(w, 2, "the DRBD resource mfs has the volumes 0, 1");

        define_resource(w, "mfs", 7788, METADATA_VOLUME);
        define_resource(w, "other", 7789, OTHER_VOLUME);
        on_masters(w, "drbdadm adjust mfs");
        on_masters(w, "drbdadm adjust all");
        w.wait_until("node1", "[ $(grep -c cs:Connected /proc/drbd) = 2 ]", 90);
        w.wait_until("node1", "grep -q '0: .*ds:UpToDate/UpToDate' /proc/drbd", 90);
        run_as_operator(w, &["adopt", "--dry-run"], 180).assert_exit(0);
    }),
    ("differences_must_be_accepted_by_name", |w| {
        on_masters(w, "sed -i 's/protocol C;/& sndbuf-size 1M;/' /etc/drbd.d/global_common.conf");
        let inventory = adopted_inventory_path(w);
        replace_in_file(inventory.as_ref(), "    BACK_META_KEEP_PREVIOUS: 1\n", "");

        let flags = "--accept drbd:sndbuf-size --accept setting:mfsmaster:BACK_META_KEEP_PREVIOUS";
        run_as_operator(w, &["adopt", "--yes"], 180).assert_exit(3).assert_output(&[flags]);

        let accepted = Vec::from_iter(["adopt", "--dry-run"].into_iter().chain(flags.split(' ')));
        run_as_operator(w, &accepted, 180).assert_exit(0);
        w.sh("node6", "[ ! -e /root/errors ]");
    }),
    ("an_asynchronous_protocol_becomes_c", |w| {
        on_masters(
            w,
            "sed -i 's/protocol C; sndbuf-size 1M;/protocol A;/' /etc/drbd.d/global_common.conf",
        );
        on_masters(w, "drbdadm adjust all");
        w.wait_until("node1", "grep -q '0: cs:Connected.* A r' /proc/drbd", 60);

        let adopt = ["adopt", "--yes", "--accept", "setting:mfsmaster:BACK_META_KEEP_PREVIOUS"];
        run_as_operator(w, &adopt, 180).assert_exit(3).assert_output(&["--accept drbd:protocol"]);
        let accepted = [&adopt[..], &["--accept", "drbd:protocol"]].concat();
        run_as_operator(w, &accepted, 900).assert_exit(0);

        on_masters(w, "grep -q '0: .*ds:UpToDate/UpToDate C r' /proc/drbd");
        w.sh("node6", "[ ! -e /root/errors ]");
    }),
];

fn on_masters(w: &LabWorld, line: &str) {
    MASTERS.iter().for_each(|node| drop(w.sh(node, line)));
}

fn define_resource(w: &LabWorld, name: &str, port: u16, volumes: &str) {
    let hosts = [0, 1].map(|n| format!("on {} {{ address {}:{port}; }}", MASTERS[n], ADDRESSES[n]));
    let text = format!("resource {name} {{ {volumes} {} }}", hosts.join(" "));
    on_masters(w, &format!("echo '{text}' >/etc/drbd.d/{name}.res"));
}

/// Asserts that the discovery ends with `discovery_code`, that the adoption is refused, and that
/// both name the `reason`.
fn assert_refused(w: &LabWorld, discovery_code: i32, reason: &str) {
    let output = format!("{}.variant", adopted_inventory_path(w));
    let _ = std::fs::remove_file(&output);
    run_as_operator(w, &[&["adopt"], &ADDRESSES[..], &["--output", &output]].concat(), 180)
        .assert_exit(discovery_code)
        .assert_output(&[reason]);

    run_as_operator(w, &["adopt", "--yes"], 180).assert_exit(3).assert_output(&[reason]);
    on_masters(w, "[ ! -e /var/lib/mfsctl/adopted ]");
}
