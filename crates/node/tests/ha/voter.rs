//! A witness, asked as a master of any version asks it.

use std::process::{Command, Stdio};

use moosefs::metadata::checksum;

use crate::built::program;
use crate::sandbox::text;
use crate::witnesses::Witnesses;

const SECRET: &str = "s3cret $x";

fn seal(secret: &str, text: &str) -> String {
    checksum(format!("{secret}|{text}|{secret}\n").as_bytes())
}

/// Its answer to `VERB RESOURCE NODE TOKEN`, whose seal is right; empty without one.
fn sealed(witness: &Witnesses, secret: &str, question: &str) -> String {
    let asked = std::cell::RefCell::new(String::new());
    let answer = witness.raw(|nonce| {
        asked.replace(format!("{nonce}|{}", question.replace(' ', "|")));
        format!("{question} {}\n", seal(secret, &asked.borrow()))
    });
    let Some((words, its_seal)) = answer.trim_end().rsplit_once(' ') else { return answer };
    assert_eq!(its_seal, seal(secret, &format!("{}|{}", asked.borrow(), words.replace(' ', "|"))));
    words.to_owned()
}

fn answers(witness: &Witnesses, talk: &[(&str, &str)]) {
    for (question, answer) in talk {
        assert_eq!(sealed(witness, SECRET, question), *answer, "{question}");
    }
}

fn set(witness: &Witnesses, more: &str) {
    let path = witness.path("conf1");
    std::fs::write(&path, std::fs::read_to_string(&path).unwrap() + more).unwrap();
}

#[test]
fn it_answers_as_the_first_release() {
    for witness in [Witnesses::new(1), Witnesses::running(include_str!("../../../../tests/fixtures/released/mfs-witness"), 1)] {
        answers(
            &witness,
            &[
                ("get mfs node1 a", "yes - -"),
                ("claim mfs node1 a", "yes node1 a"),
                ("claim mfs node2 b", "no node1 a"),
                ("release mfs node2 a", "yes node1 a"),
                ("claim mfs node1 c", "yes node1 c"),
                ("release mfs node1 a", "no node1 c"),
                ("seize mfs node2 d", "yes node2 d"),
                ("other mfs node1 e", "no node2 d"),
                ("claim mfs node9 f", ""),
                ("claim other node1 f", ""),
            ],
        );
        assert_eq!(std::fs::read_to_string(witness.path("w1/mfs")).unwrap(), "node2 d\n");
        answers(&witness, &[("release mfs node2 d", "yes - -")]);
    }
}

/// After a boot the uptime begins anew, and so do the claims.
#[test]
fn a_late_claim_does_not_take_the_place_of_a_newer_one() {
    answers(
        &Witnesses::new(1),
        &[
            ("claim mfs node1 boot.100.a", "yes node1 boot.100.a"),
            ("claim mfs node1 boot.99.b", "yes node1 boot.100.a"),
            ("seize mfs node1 boot.99.b", "yes node1 boot.100.a"),
            ("release mfs node1 boot.99.b", "no node1 boot.100.a"),
            ("claim mfs node1 next.7.c", "yes node1 next.7.c"),
            ("seize mfs node2 next.1.d", "yes node2 next.1.d"),
        ],
    );
}

#[test]
fn it_forgets_only_who_is_no_master_any_more() {
    let witness = Witnesses::new(1);
    answers(&witness, &[("forget mfs node1 a", "no - -"), ("claim mfs node2 b", "yes node2 b"), ("forget mfs node1 a", "no node2 b")]);
    set(&witness, "NODES='node1 node3'\n");
    answers(&witness, &[("forget mfs node1 a", "yes - -")]);
}

#[test]
fn an_empty_record_gives_no_vote_until_a_person_takes_it() {
    let witness = Witnesses::new(1);
    std::fs::create_dir_all(witness.path("w1")).unwrap();
    for record in ["", "\0\0\0\0"] {
        std::fs::write(witness.path("w1/mfs"), record).unwrap();
        answers(&witness, &[("get mfs node1 a", ""), ("claim mfs node1 a", ""), ("seize mfs node1 a", "yes node1 a")]);
    }
}

#[test]
fn a_record_that_cannot_be_read_gives_no_vote() {
    for (_, make_unreadable) in crate::sandbox::UNREADABLE_FILES {
        let witness = Witnesses::new(1);
        answers(&witness, &[("claim mfs node2 a", "yes node2 a")]);
        make_unreadable(&witness.path("w1/mfs"));
        answers(&witness, &[("get mfs node1 b", ""), ("claim mfs node1 b", "")]);
    }
}

#[test]
fn one_whose_disk_takes_nothing_does_not_answer() {
    let witness = Witnesses::new(1);
    set(&witness, "VAR=/proc\n");
    answers(&witness, &[("get mfs node1 a", ""), ("claim mfs node1 a", "")]);
}

#[test]
fn of_claims_at_one_moment_those_of_one_master_win() {
    let witness = Witnesses::new(1);
    let claim = |node: usize| sealed(&witness, SECRET, &format!("claim mfs node{} t", node % 2 + 1));
    let said =
        std::thread::scope(|scope| [0, 1, 2, 3, 4, 5].map(|node| scope.spawn(move || claim(node))).map(|asked| asked.join().unwrap()));
    let holder = witness.holder(1);
    assert_eq!(said.iter().filter(|said| **said == format!("yes {holder} t")).count(), 3, "{said:?}");
    assert_eq!(said.iter().filter(|said| **said == format!("no {holder} t")).count(), 3, "{said:?}");
}

#[test]
fn it_hears_an_earlier_secret_but_no_wrong_one_and_no_nonsense() {
    let witness = Witnesses::new(1);
    set(&witness, "SECRET=new EARLIER_SECRETS='older old'\n");
    assert_eq!(["new", "old", "stolen"].map(|secret| sealed(&witness, secret, "get mfs node1 t")), ["yes - -", "yes - -", ""]);
    assert_eq!(sealed(&witness, "new", "claim mfs node1 ../t"), "");
    for nonsense in ["claim mfs node1 t deadbeef\n", "\n", "claim mfs ../../etc t x\n", &"x".repeat(10_000)] {
        assert_eq!(witness.raw(|_| nonsense.to_owned()), "");
    }
    assert_eq!(witness.holder(1), "-");
}

/// As by the default route of another network: ports and firewalls look well then.
#[test]
fn a_master_that_comes_from_another_address_is_named_in_the_log() {
    let witness = Witnesses::new(1);
    set(&witness, "MASTERS='10.1.0.1 10.1.0.2'\n");
    let asked = |from: &str| {
        let mut command = Command::new(program());
        command.arg("witness").env("MFS_WITNESS_CONF", witness.path("conf1")).env("REMOTE_ADDR", from).stdin(Stdio::null());
        text(&command.output().unwrap().stderr)
    };
    assert!(asked("10.9.0.1").contains("refused 10.9.0.1: a master must connect from its address in the inventory (10.1.0.1 10.1.0.2)"));
    assert_eq!([asked("10.1.0.2"), asked("::ffff:10.1.0.1")], ["", ""]);
}
