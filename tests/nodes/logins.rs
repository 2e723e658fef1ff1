//! Tests everything between `ssh` and a command: greetings, login shells, their startup files, and
//! sudo.

use std::sync::Arc;

use remote::ssh::{NoPrompt, SshConnector, SshOptions};
use remote::{CommandExit, CommandRequest, ConnectionTarget, Connector, Transport};

use crate::nodes::node::{NamespaceCluster, combined_output};

const AWKWARD_ARGS: [&str; 14] = [
    "a b",
    "",
    "'",
    "\"",
    "$HOME",
    "`id`",
    "\\",
    "a\nb",
    "*",
    "ä→\u{1}",
    "!x",
    "!!",
    "~",
    "a;b|c&d^e",
];
/// A script that writes startup files for all shells. They print on stdout and stderr, with and
/// without a final newline, set a umask, and turn on tracing.
const NOISY_STARTUP_FILES: &str = "
for f in .bashrc .zshenv .profile; do printf 'printf \"Welcome to web1\\\\n$ \"; printf \"a warning\" >&2; umask 077; export TMOUT=1 CDPATH=/ BLOCKSIZE=K\\nset -x\\n' >/root/$f; done
printf 'echo Welcome\\numask 077\\nset echo\\n' >/root/.cshrc
mkdir -p /root/.config/fish; printf 'echo Welcome; printf oops >&2\\numask 077\\n' >/root/.config/fish/config.fish
";

/// Returns a script that installs the noisy startup files and makes `path` the login shell of root.
fn login_shell_setup(path: &str) -> String {
    // bash reads `.bashrc` when sshd starts it. The other shells always read their own files.
    format!(
        "{NOISY_STARTUP_FILES}\n\
         sed -i 's,^root:\\(.*\\):[^:]*$,root:\\1:{path},' /etc/passwd; echo {path} >>/etc/shells"
    )
}

/// Asserts that arguments, exit statuses, both outputs, the environment, long commands and held
/// commands are not disturbed. `shell` labels a failure.
fn assert_commands_work(node: &mut dyn Transport, shell: &str) {
    let argv = ["printf", "%s\\0"].into_iter().chain(AWKWARD_ARGS);
    let output = node.run(&CommandRequest::new(argv)).unwrap_or_else(|e| panic!("{shell}: {e}"));
    assert_eq!(
        output.stdout_text().split_terminator('\0').collect::<Vec<_>>(),
        AWKWARD_ARGS,
        "{shell}"
    );
    assert_eq!(output.stderr_text(), "", "{shell}");

    for status in [0, 1, 7, 124, 255] {
        let output = node
            .run(&CommandRequest::script(&format!("echo out; printf err >&2; exit {status}")))
            .unwrap();
        assert_eq!(
            (output.stdout_text().as_str(), output.stderr_text().as_str(), output.exit),
            ("out\n", "err", CommandExit::Code(status)),
            "{shell}"
        );
    }

    let environment = node
        .run(&CommandRequest::new([
            "sh",
            "-c",
            "umask; echo $TMOUT$CDPATH$LC_ALL; command -v mkfs.ext4",
        ]))
        .unwrap()
        .stdout_text();
    assert_eq!(environment, "0022\nC\n/usr/sbin/mkfs.ext4\n", "{shell}");

    let long = "x'!\\\n".repeat(20_000);
    let output = node
        .run(&CommandRequest {
            stdin: b"input".to_vec(),
            ..CommandRequest::new(["sh", "-c", "printf %s \"$1\"; cat", "sh", &long])
        })
        .unwrap();
    assert!(output.stdout_text() == format!("{long}input"), "{shell}: a long command");
    assert_eq!(
        node.start_held_command(&CommandRequest::new(["sh", "-c", "echo held; cat >/dev/null"]))
            .unwrap(),
        "held",
        "{shell}"
    );
    node.send_line("x").unwrap();
}

#[test]
fn every_shell_with_a_greeting_runs_every_command() {
    for path in [
        "/bin/bash",
        "/bin/dash",
        "/usr/bin/fish",
        "/usr/bin/tcsh",
        "/usr/bin/bsd-csh",
        "/usr/bin/zsh",
    ] {
        assert!(std::path::Path::new(path).exists(), "{path} is missing: see tests/nodes.rs");
        let cluster = NamespaceCluster::boot(&[(&login_shell_setup(path), "")], "/dev/sdb");
        let options = SshOptions {
            home: Some(cluster.home.path().to_owned()),
            system_dir: cluster.home.path().join("nothing"),
            agent: None,
            prompts: Arc::new(NoPrompt),
            ..SshOptions::default()
        };

        let node = &cluster.nodes[0];
        let target = ConnectionTarget {
            name: node.name.clone(),
            host: node.address.clone(),
            user: Some("root".into()),
            netns: Some(node.netns_path()),
            ..ConnectionTarget::default()
        };
        let mut transport =
            SshConnector::new(options).connect(&target).unwrap_or_else(|e| panic!("{path}: {e}"));
        assert_commands_work(transport.as_mut(), path);
    }
}

/// Runs the whole command, with its lock, its survey and its files, on four different servers at
/// once.
#[test]
fn provision_works_through_greetings_odd_shells_and_sudo() {
    let admin = "useradd -m -s /bin/bash admin && echo admin:geheim | chpasswd && mkdir -m 700 /home/admin/.ssh
cp /run/keys/client.pub /home/admin/.ssh/authorized_keys; chown -R admin /home/admin/.ssh
printf 'echo Willkommen\\nexport LANG=de_DE.UTF-8 LANGUAGE=de\\n' >/home/admin/.profile; cp /home/admin/.profile /home/admin/.bashrc
printf 'root ALL=(ALL) ALL\\nadmin ALL=(ALL) ALL\\n' >/etc/sudoers";
    let bash = login_shell_setup("/bin/bash");
    let fish = login_shell_setup("/usr/bin/fish");
    let tcsh = login_shell_setup("/usr/bin/tcsh");
    let sudo = ", user: admin, sudo_password: geheim";
    let cluster =
        NamespaceCluster::boot(&[(&bash, ""), (&fish, ""), (&tcsh, ""), (admin, sudo)], "/dev/sdb");
    let first = cluster.run_ok(&["provision", "--only", "names", "--yes"]);

    for index in 0..4 {
        assert!(
            cluster.run_on_node(index, "cat /etc/hosts").contains("172.16.0.47 mfsmaster\n"),
            "{first}"
        );
    }

    let again = cluster.run_ok(&["provision", "--only", "names", "--yes"]);
    assert!(again.contains("othing to do"), "{again}");
}

/// A wrong password must cost only one attempt, because three may lock the account.
#[test]
fn a_wrong_sudo_password_is_one_attempt() {
    let admin = "useradd -m -s /bin/bash admin && echo admin:geheim | chpasswd && mkdir -m 700 /home/admin/.ssh
cp /run/keys/client.pub /home/admin/.ssh/authorized_keys; chown -R admin /home/admin/.ssh
printf 'Defaults logfile=/run/sudo.log\\nroot ALL=(ALL) ALL\\nadmin ALL=(ALL) ALL\\n' >/etc/sudoers";
    let cluster = NamespaceCluster::boot(
        &[(admin, ", user: admin, sudo_password: falsch"), ("", ""), ("", "")],
        "/dev/sdb",
    );
    let output = cluster.run_mfsctl(&["provision", "--only", "names", "--yes"]);
    assert!(
        !output.status.success() && combined_output(&output).contains("wrong sudo password"),
        "{}",
        combined_output(&output)
    );
    let log = cluster.run_on_node(0, "tr -d '\\n' </run/sudo.log");
    assert!(log.contains("1 incorrect password attempt ") && !log.contains("2 incorrect"), "{log}");
}

#[test]
fn a_login_shell_that_runs_no_commands_is_reported() {
    let cluster = NamespaceCluster::boot(
        &[(&login_shell_setup("/usr/sbin/nologin"), ""), ("", ""), ("", "")],
        "/dev/sdb",
    );
    let output = cluster.run_mfsctl(&["provision", "--only", "names", "--yes"]);
    let text = combined_output(&output);
    assert!(
        !output.status.success()
            && text.contains(
                "its login shell does not run commands: This account is currently not available"
            ),
        "{text}"
    );
}
