//! Runs the commands of the README's section "Your first cluster" verbatim on bare servers.

use std::fs;

use crate::LabScenario;

/// The group's variant is the Debian release.
pub const SCENARIOS: &[LabScenario] = &[("the_first_cluster_works_as_typed", |w| {
    w.boot_lab_with(&["--suite", w.variant]);
    w.use_distribution_repository();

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
        count += 1;
    }

    assert!(count > 3, "{part}");
    w.sh("node6", "echo hello >/mnt/mfs/hello && grep -q hello /mnt/mfs/hello");

    // The active master reaches the trash from the virtual IP, and a second run has nothing to do.
    w.sh("node6", "rm /mnt/mfs/hello");
    let run = |line: &str| w.run_in_terminal(&home, line, "", 300).assert_exit(0);
    run("mfsctl trash list").assert_output(&["hello"]);
    run("mfsctl provision").assert_nothing_to_do();
    run("mfsctl status").assert_output(&["security-fixes-missing"]);
    w.sh(
        "node1",
        "grep '^10.0.0.10-10.0.0.16' /etc/mfs/mfsexports.cfg && ! grep -vE '^#|^10.*,password=' \
         /etc/mfs/mfsexports.cfg",
    );
})];
