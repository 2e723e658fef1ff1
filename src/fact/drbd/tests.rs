//! Answers put together from captured pieces.

use super::*;
use crate::fact::drbd_status::{Connection, Disk};
use crate::fact::testing::{Folder, printed, printed_soon};
use crate::step::testing;

fn read(text: &str) -> Drbd {
    parse(text).unwrap()
}

/// The question to the first master.
fn question() -> String {
    let cluster = testing::cluster();
    ask(&cluster, &cluster.nodes[0]).unwrap().script
}

fn captured(state: &str) -> String {
    std::fs::read_to_string(format!("{}/tests/fixtures/drbd/proc/{state}.node1.txt", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[test]
fn a_bare_master() {
    let facts = read("@proc\n@sectors\n@available\n8.4.11\n@backing\n@kernel\n");
    assert_eq!(facts.backing, Backing::Absent);
    assert!(facts.is_fresh());
    assert_eq!(facts.is_nine(), Some(false));
    assert_eq!(facts.bytes, None);
}

#[test]
fn a_healthy_pair_is_told_in_few_sections() {
    let others = "@others\n/etc/drbd.d/web.res\n";
    let text = format!("@proc\n{}@sectors\n1048576\n{others}@backing\ndrbd\n", captured("connected-primary-secondary"));
    let facts = read(&text);
    assert_eq!(facts.others, ["/etc/drbd.d/web.res"]);
    let resource = facts.resource(&testing::cluster()).unwrap();
    assert!(resource.in_sync());
    assert_eq!(facts.bytes, Some(536_870_912));
    assert!(!facts.is_fresh(), "nobody asked, because nobody needs it");
}

#[test]
fn a_refused_connection_comes_with_the_kernels_reason() {
    let text = format!(
        "@proc\n{}@sectors\n1048576\n@setup\n@backing\ndrbd\n@generation\n\
         BC672B50FFEC2C0F:0000000000000004:0000000000000000:0000000000000000:1:1:1:0:0:0:0\n@kernel\n\
         [  449.630000] drbd mfs: Authentication of peer failed\n",
        captured("wrong-secret")
    );
    let facts = read(&text);
    let resource = facts.resource(&testing::cluster()).unwrap();
    assert_eq!((&resource.connection, &resource.disk), (&Connection::StandAlone, &Disk::UpToDate));
    assert!(!facts.is_fresh());
    assert!(facts.kernel_log[0].contains("Authentication of peer failed"));
}

#[test]
fn a_refusal_is_over_when_the_peers_have_agreed_since() {
    let log = |lines: &str| read(&format!("@proc\n@kernel\n{lines}")).kernel_log;
    let (secret, agreed) = ("drbd mfs: Authentication of peer failed\n", "drbd mfs: Peer authenticated using 20 bytes HMAC\n");
    let split = "block drbd0: Split-Brain detected but unresolved, dropping connection!\n";
    let healed = "block drbd0: Split-Brain detected, manually solved. Sync from this node\n";
    assert_eq!(log(&format!("{secret}{agreed}")), Vec::<String>::new());
    assert_eq!(log(&format!("{split}{agreed}{healed}")), Vec::<String>::new());
    let attached =
        "drbd mfs/0 drbd0 node2: Split-Brain detected during attach, 1 primary(ies), automatically resolved. Sync from this node";
    assert_eq!(log(attached), Vec::<String>::new());
    assert_eq!(log(&format!("{secret}{agreed}{split}")), [split.trim_end()]);
    assert_eq!(log(&format!("{agreed}{secret}")), [secret.trim_end()]);
    // A flapping line, and a peer that has no secret at all.
    let (broken, none) =
        ("drbd mfs: Authentication of peer failed, trying again.\n", "drbd mfs: expected AuthChallenge packet, received: P_PROTOCOL\n");
    assert_eq!(log(&format!("{agreed}{broken}")), Vec::<String>::new());
    assert_eq!(log(&format!("{agreed}{none}{broken}")), [none.trim_end()]);
}

#[test]
fn metadata_just_made_is_fresh() {
    let text = format!(
        "@proc\n{}@backing\ndrbd\n@generation\n\
         0000000000000004:0000000000000000:0000000000000000:0000000000000000:0:0:0:1:0:1:0\n",
        captured("inconsistent-inconsistent-initial")
    );
    assert!(read(&text).is_fresh());
}

#[test]
fn a_volume_with_something_else_has_data() {
    let facts = read("@proc\n@backing\nxfs\n");
    assert_eq!(facts.backing, Backing::Other("xfs".to_owned()));
    assert!(!facts.is_fresh());
}

#[test]
fn an_answer_of_another_form_is_an_error() {
    assert!(parse("").is_err());
    assert!(parse("@proc\n@sectors\nmany\n").is_err());
}

#[test]
fn resources_of_others_are_read_without_their_secrets_until_ours_has_its_file() {
    let dir = Folder::with(&[]);
    let net = "net { cram-hmac-alg sha1; shared-secret \"a;b\"; }\n net { shared-secret plain; }";
    let put = |name: &str| dir.put(name, format!("resource web {{\n {net}\n device /dev/drbd0;\n}}\n"));
    let question = question().replace("/etc/drbd.d/", &dir.at(""));
    let defined = || read(&printed(&question)).defined;
    assert_eq!(defined(), "");
    put("web.res");
    let text = defined();
    assert!(text.contains("device /dev/drbd0;") && !text.contains("a;b") && !text.contains("plain"), "{text}");
    put("mfs.res");
    assert_eq!(defined(), "");
}

#[test]
fn metadata_of_nine_are_known_without_blkid() {
    let dir = Folder::with(&[]);
    let known = |magic: [u8; 4]| {
        let mut bytes = vec![0_u8; 1 << 17];
        let at = bytes.len() - 4096 + 60;
        bytes[at..at + 4].copy_from_slice(&magic);
        dir.put("volume", bytes);
        let script = format!("blockdev() {{ echo 256; }}\n{IS_NINE}is_nine \"$1\"");
        std::process::Command::new("sh").args(["-c", &script, "sh"]).arg(dir.at("volume")).status().unwrap().success()
    };
    assert!(known([0x83, 0x74, 0x02, 0x6d]));
    assert!(!known([0x83, 0x74, 0x02, 0x6b]) && !known([0; 4]), "that of 8.4, which blkid knows, and none");
}

#[test]
fn the_question_runs_where_there_is_no_drbd() {
    let cluster = testing::cluster();
    let facts = read(&printed(&question()));
    assert_eq!(facts.status.resources.len(), 0, "a machine that tests has no DRBD");
    assert!(ask(&cluster, &cluster.nodes[2]).is_none());
}

/// A month may pass between the update that brings the kernel and the boot that starts it.
#[test]
fn a_kernel_for_the_next_boot_that_has_no_drbd_is_told() {
    let dir = Folder::with(&[]);
    let question = question().replace("/boot/", &dir.at("")).replace("/proc/sys/kernel/osrelease", &dir.at("release"));
    let told_by = |running: &str, with_drbd: &str, chosen: &str| {
        dir.put("release", format!("{running}\n"));
        let images = "touch -d 2025-01-01 vmlinuz-6.1.0-9-amd64; touch -d 2025-02-01 vmlinuz-6.1.0-10-amd64";
        let made = format!("{images}; grubby() {{ echo '{dir}/vmlinuz-{chosen}'; }}");
        let modinfo = format!("modinfo() {{ case '{with_drbd}' in *\" $2 \"*) ;; *\" $2=9 \"*) echo 9.2.8 ;; *) return 1 ;; esac; }}");
        let script = format!("cd '{dir}'; {made}\n{modinfo}\n{question}");
        read(&printed(&script)).next_without
    };
    let told = |running: &str, with_drbd: &str| told_by(running, with_drbd, "6.1.0-10-amd64");
    assert_eq!(told("6.1.0-9-amd64", " 6.1.0-9-amd64 ").as_deref(), Some("6.1.0-10-amd64"));
    assert_eq!(told_by("6.1.0-9-amd64", " 6.1.0-9-amd64 ", "6.1.0-9-amd64"), None, "somebody followed the advice");
    assert_eq!(told("6.1.0-9-amd64", " 6.1.0-9-amd64 6.1.0-10-amd64 "), None);
    assert_eq!(told("6.1.0-9-amd64", " 6.1.0-9-amd64=9 6.1.0-10-amd64=9 "), None);
    assert!(told("6.1.0-9-amd64", " 6.1.0-9-amd64=9 6.1.0-10-amd64 ").is_some(), "it has the kernel's own 8.4 only");
    assert_eq!(told("6.1.0-9-amd64", "  "), None, "no kernel has one: it comes with packages");
    assert_eq!(told("6.1.0-10-amd64", " 6.1.0-10-amd64 "), None, "the older one is not started");
}

/// What the question finds where programs of DRBD 9 and the kernel say this.
fn nine(json: &str, status: &str, dmesg: &str) -> Drbd {
    let dir = Folder::with(&[("proc", "version: 9.1.23 (api:2/proto:86-121)\n"), ("status", status), ("dmesg", dmesg)]);
    let fixture = format!("{}/tests/fixtures/drbd/json/{json}.json", env!("CARGO_MANIFEST_DIR"));
    let question = question().replace("/proc/drbd", "$dir/proc");
    let script = format!(
        "dir='{dir}' json='{fixture}'\ntimeout() {{ until [ $1 = drbdsetup ]; do shift; done; \"$@\"; }}\ndmesg() {{ cat \"$dir/dmesg\"; }}\n\
         drbdsetup() {{ case $* in *--json*) cat \"$json\" ;; *) cat \"$dir/status\" ;; esac; }}\n{question}"
    );
    read(&printed(&script))
}

#[test]
fn a_healthy_pair_of_nine_is_asked_no_more() {
    let split = "drbd mfs/0 drbd0 node2: Split-Brain detected but unresolved, dropping connection!\n";
    let facts = nine("connected", "mfs role:Primary\n  disk:UpToDate\n  node2 role:Secondary\n    peer-disk:UpToDate\n\n", split);
    assert!(facts.resource(&testing::cluster()).unwrap().in_sync());
    assert_eq!((facts.backing, facts.kernel_log), (Backing::Drbd, Vec::new()));
}

#[test]
fn what_the_kernel_says_of_other_resources_does_not_count() {
    let agreed = |resource: &str| format!("drbd {resource} node2: Peer authenticated using 20 bytes HMAC\n");
    let split = "drbd mfs/0 drbd0 node2: Split-Brain detected but unresolved, dropping connection!";
    let status = "mfs role:Primary\n  disk:UpToDate\n  node2 connection:StandAlone\n\n";
    let facts = nine("connecting", status, &format!("{}{split}\n{}block drbd10: Unrelated data\n", agreed("mfs"), agreed("mfs2")));
    assert_eq!(facts.kernel_log, [split]);
}

/// As with 9.1.12 when another command of DRBD is stuck in the kernel.
#[test]
fn a_drbd_that_does_not_answer_holds_no_survey_up() {
    // A child outside the killed group keeps the output, as a process in the kernel does.
    let dir = Folder::with_programs(&[("drbdsetup", "echo '['; setsid sleep 60 & sleep 60")]);
    dir.put("proc", "version: 9.1.12 (api:2/proto:86-121)\n");
    let question = question().replace("/proc/drbd", &dir.at("proc")).replace("bounded 5", "bounded 1");
    let facts = read(&printed_soon(&format!("PATH={dir}:$PATH\n{question}")));
    assert_eq!((facts.is_nine(), facts.resource(&testing::cluster())), (Some(true), None));
}

/// DRBD has let go of it, and a master without its disk is to be seen.
#[test]
fn a_disk_below_that_hangs_holds_no_survey_up_and_is_not_blank() {
    // drbdadm reads the disk too, where DRBD has none.
    let dir = Folder::with_programs(&[("blkid", "setsid sleep 60 & sleep 60"), ("drbdadm", "echo 0000000000000004:0000000000000000:0:0")]);
    let question = question().replace("if [ -b \"$device\" ]", "if true").replace("[ -e \"/etc/drbd.d/$1.res\" ]", "true");
    let facts = read(&printed_soon(&format!("PATH={dir}:$PATH\n{}", question.replace("bounded 10", "bounded 1"))));
    assert!(facts.backing == Backing::Unreadable && !facts.is_fresh(), "{:?}", facts.backing);
}

#[test]
fn a_disk_below_that_cannot_be_read_is_not_blank() {
    let backing = |dd: &str| {
        let dir = Folder::with_programs(&[("blkid", "exit 2"), ("blockdev", "echo 256"), ("dd", dd)]);
        read(&printed(&format!("PATH={dir}:$PATH\n{}", question().replace("if [ -b \"$device\" ]", "if true")))).backing
    };
    assert_eq!(backing("head -c 4096 /dev/zero"), Backing::Blank);
    assert_eq!(backing("exit 1"), Backing::Unreadable);
}
