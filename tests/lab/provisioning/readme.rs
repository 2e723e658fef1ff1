//! Runs the commands of the README's section "Your first cluster" verbatim on bare servers.

use std::fs;

use lab::overlay_path;

use crate::LabScenario;

/// The group's variant is the Debian release.
pub const SCENARIOS: &[LabScenario] = &[("the_first_cluster_works_as_typed", |w| {
    w.boot_lab_with(&["--suite", w.variant]);
    let home = w.state_dir().parent().unwrap().join("home");
    fs::create_dir_all(&home).unwrap();
    let readme = fs::read_to_string("README.md").unwrap();
    let part = readme.split("\n## ").find(|part| part.starts_with("Your first cluster\n")).unwrap();
    let typed = part.lines().filter_map(|line| line.strip_prefix("    $ "));
    let mut count = 0;
    for line in typed {
        // Every prompt has a default answer, except for the confirmation to begin.
        let answers = if line.contains(" init ") { "\\n\\n\\n\\n" } else { "y\\n" };
        let ran = w.run_in_terminal(&home, line, answers, 1800).assert_exit(0);
        println!("$ {line}\n{}", ran.stdout);
        if line.contains(" init ") {
            // The machines can reach only the lab's repository, which has the MooseFS of their
            // Debian release.
            let overlay = fs::read_to_string(overlay_path(&w.name)).unwrap();
            let file = home.join("inventory.yaml");
            let written = fs::read_to_string(&file).unwrap();
            let written = if w.variant == "trixie" {
                written.replace("version: \"3.0\"", "version: 4")
            } else {
                written
            };
            let (before, after) = written.split_once("repositories:\n").unwrap();
            let after = after.split_once("\n\n").unwrap().1;
            fs::write(
                file,
                format!("{before}{}\n{after}", &overlay[overlay.find("repositories:").unwrap()..]),
            )
            .unwrap();
        }
        count += 1;
    }

    assert!(count > 3, "{part}");
    w.sh("node6", "echo hello >/mnt/mfs/hello && grep -q hello /mnt/mfs/hello");
})];
