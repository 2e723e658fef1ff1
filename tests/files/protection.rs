//! Tests that `goal`, `class` and `trashtime` ask on a terminal before they lower the protection of
//! files, and only then.

use super::harness::MooseFsSandbox;

const QUESTION: &str = "Continue? [y/N]";

/// Each command that lowers the protection of `/tree`, and one that raises it again.
const LOWER_AND_RAISE: [(&str, &str); 5] = [
    ("goal set 1 / -r", "goal set 2 / -r"),
    ("class set 1 / -r", "class set 2 / -r"),
    ("class set single / -r --accept storage-classes", "goal set 2 / -r"),
    ("goal set 1 /tree", "goal set 2 /tree"),
    ("trashtime set 0 / -r", "trashtime set 24h / -r"),
];

fn cluster_with_tree() -> MooseFsSandbox {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir tree; echo data >tree/file");
    cluster.run_ok(&["class", "create", "single", "1"]);
    cluster
}

fn protection(cluster: &MooseFsSandbox) -> String {
    cluster.run_shell("mfsgetsclass tree tree/file; mfsgettrashtime tree tree/file")
}

#[test]
fn a_terminal_is_asked_before_the_protection_is_lowered_but_not_before_it_is_raised() {
    let cluster = cluster_with_tree();
    let before = protection(&cluster);

    for (lower, raise) in LOWER_AND_RAISE {
        let (status, screen) = cluster.run_in_terminal(lower, "n\n");
        assert_eq!(status, 3, "{lower}: {screen}");
        assert!(screen.contains(QUESTION), "{lower}: {screen}");
        assert_eq!(protection(&cluster), before, "{lower}");

        for (flag, keys) in [("", "y\n"), ("--yes", "")] {
            let (status, screen) = cluster.run_in_terminal(&format!("{lower} {flag}"), keys);
            assert_eq!(status, 0, "{lower} {flag}: {screen}");
            assert_ne!(protection(&cluster), before, "{lower} {flag}");

            let (status, screen) = cluster.run_in_terminal(raise, "");
            assert_eq!(status, 0, "{raise}: {screen}");
            assert!(!screen.contains(QUESTION), "{raise}: {screen}");
            assert_eq!(protection(&cluster), before, "{raise}");
        }
    }
}

#[test]
fn a_dry_run_changes_nothing_and_a_script_needs_yes() {
    let cluster = cluster_with_tree();
    let before = protection(&cluster);
    let words = |line: &'static str| Vec::from_iter(line.split(' '));

    for (lower, raise) in LOWER_AND_RAISE {
        let dry_run = [words(lower), vec!["--dry-run"]].concat();
        let plan = cluster.run_ok(&dry_run);
        assert!(plan.contains(" → "), "{lower}: {plan}");
        let (status, document) = cluster.run_json(&dry_run);
        assert_eq!(status, 0, "{lower}: {document}");
        assert!(document.to_string().contains(" → "), "{lower}: {document}");
        assert_eq!(protection(&cluster), before, "{lower}");

        assert_eq!(cluster.run_mfsctl(&words(lower)).0, 3, "{lower}");
        assert_eq!(protection(&cluster), before, "{lower}");

        cluster.run_ok(&[words(lower), vec!["--yes"]].concat());
        assert_ne!(protection(&cluster), before, "{lower}");
        cluster.run_ok(&words(raise));
    }
}
