//! Changes missing on the volume are taken from the metalogger beside it, only where they surely belong there.

use std::fs;
use std::time::{Duration, SystemTime};

use super::metadata::{change, check, kept, node_with};
use crate::sandbox::{Node, text};

/// A crashed master's directory (metadata at 125, changes to 202) and a metalogger that heard everything.
pub fn with_metalogger() -> Node {
    let node = node_with("m1.crash2");
    fs::create_dir(node.path("ml")).unwrap();
    fs::create_dir_all(node.path("data/.mfs-ha")).unwrap();
    node.write("data/.mfs-ha/reserve", "");
    node.write("mfsmetalogger.cfg", &format!("MASTER_HOST = 127.0.0.9\nDATA_PATH = {}\n", node.path("ml").display()));
    node.set(&format!("METALOGGER_CFG={}", node.path("mfsmetalogger.cfg").display()));
    let all = lines(&node);
    let (old, new) = all.split_at(140);
    node.write("ml/changelog_ml_back.0.mfs", &(all[..100].join("\n") + "\n"));
    node.write("ml/changelog_ml.1.mfs", &(old.join("\n") + "\n"));
    node.write("ml/changelog_ml.0.mfs", &(new.join("\n") + "\n"));
    written_before(&node, 600);
    node
}

/// Lets the metalogger have heard its last change so many seconds ago.
fn written_before(node: &Node, seconds: u64) {
    written_at(node, SystemTime::now() - Duration::from_secs(seconds));
}

fn written_at(node: &Node, time: SystemTime) {
    fs::File::open(node.path("ml/changelog_ml.0.mfs")).unwrap().set_modified(time).unwrap();
}

fn lines(node: &Node) -> Vec<String> {
    node.read("data/mfs/changelog.0.mfs").lines().map(str::to_owned).collect()
}

fn number(line: &str) -> u32 {
    line.split(':').next().unwrap().parse().unwrap()
}

/// Takes changes off the volume.
fn hole(node: &Node, missing: std::ops::RangeInclusive<u32>) {
    let kept: Vec<String> = lines(node).into_iter().filter(|l| !missing.contains(&number(l))).collect();
    node.write("data/mfs/changelog.0.mfs", &(kept.join("\n") + "\n"));
}

#[test]
fn a_hole_is_filled_and_what_was_there_is_kept() {
    let node = with_metalogger();
    let whole = node.read("data/mfs/changelog.0.mfs");
    hole(&node, 150..=160);
    let holed = node.read("data/mfs/changelog.0.mfs");
    assert_eq!(check(&node), Ok("-a".to_owned()), "{}", node.read("run/refused"));
    assert_eq!(node.read("data/mfs/changelog.0.mfs"), whole);
    let sets: Vec<_> = fs::read_dir(node.path("data/.mfs-ha")).unwrap().flatten().map(|d| d.path()).collect();
    let old = sets.iter().find_map(|d| fs::read_to_string(d.join("changelog.0.mfs.without-150")).ok());
    assert_eq!(old.as_deref(), Some(holed.as_str()), "{:?}", kept(&node));
    assert!(!node.exists("run/holes.missing"));
}

#[test]
fn two_holes_a_half_line_and_a_line_with_two_heads() {
    let node = with_metalogger();
    let whole = node.read("data/mfs/changelog.0.mfs");
    let all = lines(&node);
    hole(&node, 130..=131);
    hole(&node, 170..=180);
    // As a full volume leaves it: the beginning of 170, and 181 right behind it; 182 is the first whole line.
    let line = |n: u32| all.iter().find(|l| number(l) == n).unwrap().clone();
    for cut in [3, 12, line(170).len() - 1] {
        let broken = format!("{}{}", &line(170)[..cut], line(181));
        let damaged: Vec<String> = all
            .iter()
            .filter(|l| !(130..=131).contains(&number(l)) && !(170..=180).contains(&number(l)))
            .map(|l| if number(l) == 181 { broken.clone() } else { l.clone() })
            .collect();
        node.write("data/mfs/changelog.0.mfs", &(damaged.join("\n") + "\n"));
        // Sets are named after the second.
        fs::remove_dir_all(node.path("data/.mfs-ha")).unwrap();
        fs::create_dir(node.path("data/.mfs-ha")).unwrap();
        assert_eq!(check(&node), Ok("-a".to_owned()), "{broken}: {}", node.read("run/refused"));
        assert_eq!(node.read("data/mfs/changelog.0.mfs"), whole, "{broken}");
    }
}

#[test]
fn a_hole_between_two_files() {
    let node = with_metalogger();
    let all = lines(&node);
    let part = |range: std::ops::RangeInclusive<u32>| {
        all.iter().filter(|l| range.contains(&number(l))).map(|l| format!("{l}\n")).collect::<String>()
    };
    node.write("data/mfs/changelog.1.mfs", &part(1..=149));
    node.write("data/mfs/changelog.0.mfs", &part(161..=202));
    assert_eq!(check(&node), Ok("-a".to_owned()), "{}", node.read("run/refused"));
    assert_eq!(node.read("data/mfs/changelog.0.mfs"), part(150..=202));
    assert_eq!(node.read("data/mfs/changelog.1.mfs"), part(1..=149));
}

/// The metalogger has them as the master wrote them.
#[test]
fn changes_that_a_start_corrected_are_of_the_same_history() {
    let (session, lock, repair, other) = ("SESDEL(1)", "FLOCK(37,1,5,U)", "REPAIR(37,0):1", "ACCESS(37)");
    let added = "CHUNKADD(18,0,0)";
    let (copy, read) = ("SNAPSHOT(3,4,x,0,0,500,[10,20],18):3,0,0,0,0,2", "SNAPSHOT(3,4,x,0,0,500,[010,020],18):3,0,0,0,0,2");
    let text = |changes: &[(u32, &str)]| -> String { changes.iter().map(|(n, change)| format!("{n}: 1795342933|{change}\n")).collect() };
    for (there, fits) in [(lock, true), (other, false)] {
        let node = with_metalogger();
        let add = |file: &str, changes: &[(u32, &str)]| node.write(file, &(node.read(file) + &text(changes)));
        add("ml/changelog_ml.0.mfs", &[(203, session), (204, lock), (205, repair), (206, other), (207, other), (208, copy), (209, added)]);
        // What it has downloaded since.
        add("ml/changelog_ml_back.0.mfs", &[(203, lock), (204, session), (205, other)]);
        add("data/mfs/changelog.0.mfs", &[(203, there), (204, session), (205, other), (207, other), (208, read), (209, "ACCESS(1)")]);
        assert_eq!(check(&node).is_ok(), fits, "{}", node.read("run/refused"));
        let filled = [(203, there), (204, session), (205, other), (206, other), (207, other), (208, read), (209, "ACCESS(1)")];
        assert_eq!(node.read("data/mfs/changelog.0.mfs").ends_with(&text(&filled)), fits);
    }
}

/// What is refused leaves the volume's changelogs as they were.
fn refused(node: &Node, words: &str) {
    let before = node.read("data/mfs/changelog.0.mfs");
    let why = check(node).unwrap_err();
    assert!(why.contains("are missing before changelog.0.mfs: look for them on a metalogger (mfsctl restore-meta)"), "{why}");
    assert!(why.contains(words), "{words:?} is not in {why}");
    assert_eq!(node.read("data/mfs/changelog.0.mfs"), before);
}

fn edit_ml(node: &Node, edit: impl Fn(&str) -> Option<String>) {
    for file in ["changelog_ml_back.0.mfs", "changelog_ml.1.mfs", "changelog_ml.0.mfs"] {
        let text: String = node.read(&format!("ml/{file}")).lines().filter_map(&edit).map(|l| l + "\n").collect();
        node.write(&format!("ml/{file}"), &text);
    }
}

/// What becomes of one line of a metalogger's changelog: none is a line it lacks.
type Edit = Box<dyn Fn(&str) -> Option<String>>;

#[test]
fn only_lines_that_surely_belong_there() {
    let cases: [(&str, Edit); 6] = [
        ("has no change 155", Box::new(|l| (number(l) != 155).then(|| l.to_owned()))),
        // Torn inside the metalogger's own file.
        ("has no change 155", Box::new(|l| Some(if number(l) == 155 { l[..9].to_owned() } else { l.to_owned() }))),
        // Another master's history, before or after.
        ("change 140 in ", Box::new(|l| Some(if number(l) == 140 { l.replace('(', "(7") } else { l.to_owned() }))),
        ("change 199 in ", Box::new(|l| Some(if number(l) == 199 { l.replace('(', "(7") } else { l.to_owned() }))),
        // Nothing that both have right before, or right after.
        ("it is not certain that", Box::new(|l| (number(l) >= 150).then(|| l.to_owned()))),
        ("does not have what follows them", Box::new(|l| (number(l) <= 160).then(|| l.to_owned()))),
    ];
    for (words, edit) in cases {
        let node = with_metalogger();
        hole(&node, 150..=160);
        edit_ml(&node, edit);
        refused(&node, words);
    }
    let node = with_metalogger();
    hole(&node, 150..=160);
    fs::remove_dir_all(node.path("ml")).unwrap();
    refused(&node, "there is no directory");
    // Two copies of one change that differ.
    let node = with_metalogger();
    hole(&node, 150..=160);
    node.write("ml/changelog_ml.7.mfs", "155: 1795342444|CREATE(9,x)\n");
    refused(&node, "with the same number differ");
}

#[test]
fn without_a_change_before_it_the_metadata_must_be_of_the_same_file_system() {
    for same in [true, false] {
        let node = with_metalogger();
        // 125 is the version of the metadata: nothing before it is on the volume.
        hole(&node, 1..=130);
        let mut back = fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap();
        if !same {
            back[16] ^= 1;
        }
        fs::write(node.path("ml/metadata_ml.mfs.back"), back).unwrap();
        if same {
            assert_eq!(check(&node), Ok("-a".to_owned()), "{}", node.read("run/refused"));
            assert_eq!(number(&lines(&node)[0]), 125);
        } else {
            refused(&node, "it is not certain that");
        }
    }
}

#[test]
fn the_last_changes_of_a_volume_that_was_full_are_taken_too() {
    let full: [fn(&Node); 3] = [
        |n| fs::remove_file(n.path("data/.mfs-ha/reserve")).unwrap(),
        |n| n.write("run/was-full", ""),
        // The beginning of the line that found no room.
        |n| change(n, "changelog.0.mfs", |bytes| [bytes, b"191: 17".to_vec()].concat()),
    ];
    for (case, full) in full.into_iter().enumerate() {
        let node = with_metalogger();
        let whole = node.read("data/mfs/changelog.0.mfs");
        hole(&node, 191..=999);
        full(&node);
        assert_eq!(check(&node), Ok("-a".to_owned()), "{case}: {}", node.read("run/refused"));
        assert_eq!(node.read("data/mfs/changelog.0.mfs"), whole, "{case}");
        let out = text(&node.ha(&["before-master"]).stderr);
        assert!(out.contains("changelogs up to version 203"), "{out}");
    }
    // Nobody was full: what only the metalogger has is of another time.
    let node = with_metalogger();
    hole(&node, 191..=999);
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert_eq!(lines(&node).len(), 190);
    // Nobody was full, but they came just now: the file system had shut itself down under mfsmaster. The times inside are
    // of the other master's clock.
    let node = with_metalogger();
    hole(&node, 191..=999);
    written_before(&node, 30);
    assert_eq!(check(&node), Ok("-a".to_owned()), "{}", node.read("run/refused"));
    assert_eq!(lines(&node).len(), 202, "{}", node.read("log"));
    // Nor does a full /run lose them, or leave a part of them.
    let node = with_metalogger();
    hole(&node, 191..=999);
    written_before(&node, 30);
    assert_eq!(node.with_full_run("", "$HA before-master; echo $?"), "0\n");
    assert_eq!(lines(&node).len(), 202, "{}", node.read("log"));
    // Another history is not taken, and is no reason to refuse.
    let node = with_metalogger();
    hole(&node, 191..=999);
    node.write("run/was-full", "");
    edit_ml(&node, |l| Some(if number(l) == 190 { l.replace('(', "(7") } else { l.to_owned() }));
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert_eq!(lines(&node).len(), 190);
    // Complete metadata needs none, whatever a metalogger says: it may be a restored one.
    let node = with_metalogger();
    hole(&node, 126..=999);
    fs::rename(node.path("data/mfs/metadata.mfs.back"), node.path("data/mfs/metadata.mfs")).unwrap();
    node.write("run/was-full", "");
    hole(&node, 125..=999);
    assert_eq!(check(&node), Ok(String::new()), "{}", node.read("run/refused"));
    assert_eq!(lines(&node).len(), 124);
}

#[test]
fn changes_that_the_metalogger_heard_just_now_are_not_overlooked() {
    type Case = fn(&Node);
    let cases: [(&str, Case); 3] = [
        ("it is in the middle of a line", |n| n.write("ml/changelog_ml.0.mfs", &(n.read("ml/changelog_ml.0.mfs") + "203: 17"))),
        ("the clock was set back", |n| written_at(n, SystemTime::now() + Duration::from_secs(600))),
        ("an earlier start could not write them", |n| {
            written_before(n, 30);
            let mut start = n.command("sh");
            let out = start.args(["-c", "trap '' XFSZ; ulimit -f 2; sh \"$0\" before-master"]).arg(n.path("mfs-ha")).output().unwrap();
            assert!(n.read("run/refused").contains("but cannot be written"), "{}", text(&out.stderr));
            written_before(n, 600);
        }),
    ];
    for (what, case) in cases {
        let node = with_metalogger();
        hole(&node, 191..=999);
        case(&node);
        assert_eq!((check(&node), lines(&node).len()), (Ok("-a".to_owned()), 202), "{what}");
    }
}

#[test]
fn changelogs_that_somebody_deleted_are_taken_from_the_metalogger() {
    for restored in [false, true] {
        let node = with_metalogger();
        let whole = lines(&node);
        fs::copy(node.path("data/mfs/metadata.mfs.back"), node.path("ml/metadata_ml.mfs.back")).unwrap();
        fs::remove_file(node.path("data/mfs/changelog.0.mfs")).unwrap();
        if restored {
            fs::remove_file(node.path("data/mfs/metadata.mfs.back.1")).unwrap();
        }
        written_before(&node, 30);
        assert_eq!(check(&node), Ok("-a".to_owned()), "{}", node.read("run/refused"));
        let wanted = if restored { &[][..] } else { &whole[124..] };
        assert_eq!(lines(&node), wanted, "{}", node.read("log"));
    }
}
