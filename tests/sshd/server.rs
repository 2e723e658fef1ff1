//! Starts a private sshd for a test, and provides the client's settings, keys and agent for it. The
//! entry point is [`SshdSandbox::start`].

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use remote::ssh::{NoPrompt, SecretPrompt, SshConnector, SshOptions};
use remote::{ConnectionTarget, Connector, RemoteError, Transport};
use tempfile::TempDir;

/// The password of every test user, with characters that wrong quoting would break.
pub const PASSWORD: &str = "pass 'word\" 1";
/// The hash of [`PASSWORD`], from `openssl passwd -6 -salt mfsctltest`.
const PASSWORD_HASH: &str = "$6$mfsctltest$2tIFsdrBnp.FSmnvXiPNBLQk..4c/FLuMVeGt92oRxAy9eysmQH2Bc0ptDWeCx7YKvteQ8CP29MGHjhMBqgvn/";
/// A second password, for a node that differs from the others.
pub const OTHER_PASSWORD: &str = "another one";
pub const OTHER_PASSWORD_HASH: &str = "$6$mfsctltest$G.fvc/Bv1FZfVdLc.4y.gWBqTaSyw00X1Dl42pVkAM4MzgCzYsiN/6/gcN067RmhTrhcDQIWkPtyd.t1f9N4z.";
/// The passphrase of the encrypted keys.
pub const PASSPHRASE: &str = "open sesame";
/// The users besides root. In this order, they may use sudo without a password, with a password,
/// not at all, and only on a terminal.
const USERS: [&str; 4] = ["free", "asks", "denied", "tty"];
const SUDOERS: &str = "Defaults env_reset, use_pty, !fqdn
Defaults:tty requiretty
root ALL=(ALL:ALL) ALL
free ALL=(ALL:ALL) NOPASSWD: ALL
asks ALL=(ALL:ALL) ALL
tty ALL=(ALL:ALL) NOPASSWD: ALL
";
const PAM_CONFIG: &str = "auth required pam_unix.so nodelay\n\
                          account required pam_unix.so\n\
                          session required pam_permit.so\n";

/// Runs `test` on another thread, and panics if it does not end in time. The argument is the time
/// in seconds that the test may take on an idle machine. The limit is four times that, to allow for
/// a busy one.
pub fn run_with_timeout(seconds: u64, test: impl FnOnce() + Send + 'static) {
    let seconds = 4 * seconds;
    let (send, receive) = mpsc::channel();
    let worker = thread::spawn(move || {
        test();
        let _ = send.send(());
    });
    match receive.recv_timeout(Duration::from_secs(seconds)) {
        Err(mpsc::RecvTimeoutError::Timeout) => panic!("not done within {seconds} s"),
        _ => worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
    }
}

/// Polls `condition` until it holds. Panics with `description` after 30 seconds.
pub fn wait_until(description: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(30);
    while !condition() {
        assert!(Instant::now() < deadline, "not in time: {description}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// Returns the path of a required program. Panics with the package to install if it is missing.
fn require_program(program: &str, package: &str) -> PathBuf {
    let search_path = std::env::var("PATH").unwrap_or_default() + ":/usr/sbin:/sbin";
    let path = search_path.split(':').map(|d| Path::new(d).join(program)).find(|p| p.exists());
    path.unwrap_or_else(|| {
        panic!("{program} is missing; install it with: apt-get install {package}")
    })
}

/// Shell code that sets `$p` to the pid of the sshd process that serves the current session.
pub const FIND_SESSION_SSHD: &str = "p=$PPID; until grep -q '^[0-9]* (sshd' /proc/$p/stat; do \
                                     p=$(awk '{print $4}' /proc/$p/stat); done";

/// Runs a helper program and returns its stdout. Panics if it fails.
pub fn run_tool(argv: &[&str]) -> String {
    let out = Command::new(argv[0])
        .args(&argv[1..])
        .stdin(Stdio::null())
        .output()
        .unwrap_or_else(|e| panic!("{argv:?}: {e}"));
    assert!(out.status.success(), "{argv:?}: {}", String::from_utf8_lossy(&out.stderr));
    String::from_utf8(out.stdout).unwrap()
}

/// Returns the directory of the test keys, which the first call generates: `ed25519`, `ecdsa`,
/// `rsa`, `locked` and `locked_pem` (with a passphrase), `other` (not authorized), and the host
/// keys.
pub fn key_dir() -> &'static Path {
    static KEYS: OnceLock<PathBuf> = OnceLock::new();
    KEYS.get_or_init(|| {
        require_program("ssh-keygen", "openssh-client");
        // Statics are not dropped when a test process ends, so the next process removes its keys.
        for old in fs::read_dir(std::env::temp_dir()).unwrap().flatten() {
            let name = old.file_name().to_string_lossy().into_owned();
            let pid = name.strip_prefix("mfsctl-sshd-keys-");
            if pid.is_some_and(|pid| !Path::new("/proc").join(pid).exists()) {
                let _ = fs::remove_dir_all(old.path());
            }
        }

        let dir = std::env::temp_dir().join(format!("mfsctl-sshd-keys-{}", std::process::id()));
        fs::create_dir(&dir).unwrap();
        let make = |name: &str, kind: &str, passphrase: &str| {
            let file = dir.join(name).display().to_string();
            run_tool(&["ssh-keygen", "-q", "-t", kind, "-N", passphrase, "-C", name, "-f", &file]);
        };
        for name in ["ed25519", "other", "host_ed25519", "host2_ed25519"] {
            make(name, "ed25519", "");
        }

        make("host_ecdsa", "ecdsa", "");
        make("ecdsa", "ecdsa", "");
        make("rsa", "rsa", "");
        make("locked", "ed25519", PASSPHRASE);

        let old = dir.join("locked_pem").display().to_string();
        run_tool(&[
            "ssh-keygen",
            "-q",
            "-t",
            "rsa",
            "-m",
            "PEM",
            "-N",
            PASSPHRASE,
            "-C",
            "locked_pem",
            "-f",
            &old,
        ]);
        dir
    })
}

/// Returns the path of the test key `name`.
pub fn key_path(name: &str) -> PathBuf {
    key_dir().join(name)
}

fn read_public_key(name: &str) -> String {
    fs::read_to_string(key_path(&format!("{name}.pub"))).unwrap()
}

/// Returns the `known_hosts` line that assigns the test key `key_name` to `host`.
pub fn known_hosts_line(host: &str, key_name: &str) -> String {
    let public = read_public_key(key_name);
    let mut words = public.split(' ');
    format!("{host} {} {}\n", words.next().unwrap(), words.next().unwrap().trim())
}

/// The settings with which [`SshdSandbox::start`] starts a server.
#[derive(Default)]
pub struct SshdSetup<'a> {
    /// Lines that come first in `sshd_config`. They override the defaults, because the first value
    /// of a keyword counts.
    pub config: &'a str,
    /// Shell commands that run as root in the server's namespaces before it starts.
    pub setup_script: &'a str,
    /// The names of the host keys. If empty, one ed25519 key is used.
    pub host_keys: &'a [&'a str],
    /// The name of the network namespace to run in.
    pub netns: Option<&'a str>,
}

/// A running sshd with its own users and namespaces. Dropping it ends the server and all its
/// sessions.
pub struct SshdSandbox {
    pub port: u16,
    /// The home directory of the client.
    pub home: TempDir,
    child: Child,
    pub log: Arc<Mutex<String>>,
}

/// Returns an unused port on loopback. It is below the ephemeral range, so that the kernel does not
/// hand it out before it is used.
pub fn free_port() -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    loop {
        let number = std::process::id() * 10 + NEXT.fetch_add(1, Ordering::SeqCst);
        let port = 20_000 + u16::try_from(number % 12_000).unwrap();
        if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            return port;
        }
    }
}

impl SshdSandbox {
    /// Starts an sshd on a free port of loopback, adds its host keys to the client's `known_hosts`,
    /// and waits until it listens.
    pub fn start(setup: &SshdSetup) -> Self {
        let sshd = require_program("sshd", "openssh-server");
        for (program, package) in [
            ("sudo", "sudo"),
            ("ssh-agent", "openssh-client"),
            ("ip", "iproute2"),
            ("unshare", "util-linux"),
        ] {
            require_program(program, package);
        }

        let home = TempDir::new().unwrap();
        let dir = home.path();
        fs::set_permissions(dir, fs::Permissions::from_mode(0o755)).unwrap();
        fs::create_dir(dir.join(".ssh")).unwrap();
        write_account_files(dir);

        let authorized: String =
            ["ed25519", "ecdsa", "rsa", "locked", "locked_pem"].map(read_public_key).concat();
        fs::write(dir.join("authorized"), authorized).unwrap();
        let port = free_port();
        let host_keys =
            if setup.host_keys.is_empty() { &["host_ed25519"] } else { setup.host_keys };
        let mut config = format!(
            "{}\n\
             Port {port}\n\
             ListenAddress 127.0.0.1\n\
             PidFile none\n\
             StrictModes no\n\
             UseDNS no\n",
            setup.config
        );

        config += &format!(
            "PermitRootLogin yes\n\
             UsePAM yes\n\
             LogLevel VERBOSE\n\
             AuthorizedKeysFile {}\n",
            dir.join("authorized").display()
        );
        for name in host_keys {
            config += &format!("HostKey {}\n", key_path(name).display());
            let known = known_hosts_line(&format!("[127.0.0.1]:{port}"), name);
            let file = dir.join(".ssh/known_hosts");
            let before = fs::read_to_string(&file).unwrap_or_default();
            fs::write(file, before + &known).unwrap();
        }

        fs::write(dir.join("sshd_config"), config).unwrap();
        let script = format!(
            "set -e; mount --make-rprivate /; mount -t proc proc /proc; mount -t tmpfs tmpfs /run; mkdir /run/sshd /run/lock
             cd {dir}; for f in passwd shadow group sudoers; do mount --bind $f /etc/$f; done
             mount --bind pam /etc/pam.d/sshd; mount --bind pam /etc/pam.d/sudo; mount -t tmpfs tmpfs /var/lib/sudo
             {before}
             exec {sshd} -D -e -f {dir}/sshd_config",
            dir = dir.display(),
            before = setup.setup_script,
            sshd = sshd.display()
        );

        let mut command = match setup.netns {
            Some(name) => {
                let mut command = Command::new("nsenter");
                command.arg(format!("--net=/run/netns/{name}")).arg("unshare");
                command
            }
            None => Command::new("unshare"),
        };
        command.args(["--mount", "--pid", "--fork", "--kill-child", "sh", "-c", &script]);

        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let log = Arc::new(Mutex::new(String::new()));
        let lines = BufReader::new(child.stderr.take().unwrap());
        let log_writer = Arc::clone(&log);
        thread::spawn(move || {
            for line in lines.split(b'\n').map_while(Result::ok) {
                *log_writer.lock().unwrap() += &format!("{}\n", String::from_utf8_lossy(&line));
            }
        });

        let server = Self { port, home, child, log };
        let deadline = Instant::now() + Duration::from_secs(60);
        while !server.log_text().contains("Server listening") {
            assert!(Instant::now() < deadline, "sshd does not start: {}", server.log_text());
            thread::sleep(Duration::from_millis(5));
        }
        server
    }

    pub fn start_default() -> Self {
        Self::start(&SshdSetup::default())
    }

    pub fn ssh_dir(&self) -> PathBuf {
        self.home.path().join(".ssh")
    }

    /// Returns client options that use this server's home directory, and neither the machine's SSH
    /// configuration, nor an agent, nor prompts.
    pub fn options(&self) -> SshOptions {
        SshOptions {
            home: Some(self.home.path().to_owned()),
            system_dir: self.home.path().join("nothing"),
            agent: None,
            prompts: Arc::new(NoPrompt),
            connect_timeout: Duration::from_secs(8),
            ..SshOptions::default()
        }
    }

    pub fn connector(&self) -> SshConnector {
        SshConnector::new(self.options())
    }

    /// Returns a connector whose prompts are answered from `answers` in order, and the recorder of
    /// those prompts.
    pub fn connector_with_answers(&self, answers: &[&str]) -> (SshConnector, Arc<ScriptedPrompt>) {
        let prompts = ScriptedPrompt::new(answers);
        (SshConnector::new(SshOptions { prompts: prompts.clone(), ..self.options() }), prompts)
    }

    /// Returns what sshd has logged so far.
    pub fn log_text(&self) -> String {
        self.log.lock().unwrap().clone()
    }

    /// Returns the target `node1`, which logs in as root with an authorized key.
    pub fn target(&self) -> ConnectionTarget {
        ConnectionTarget {
            name: "node1".into(),
            host: "127.0.0.1".into(),
            port: Some(self.port),
            user: Some("root".into()),
            identities: vec![key_path("ed25519")],
            ..ConnectionTarget::default()
        }
    }

    /// Returns the same target as [`Self::target`], but for `user`.
    pub fn target_as(&self, user: &str) -> ConnectionTarget {
        ConnectionTarget { user: Some(user.into()), ..self.target() }
    }

    /// Connects as root. Panics with the server's log if that fails.
    pub fn connect(&self) -> Box<dyn Transport> {
        self.connector()
            .connect(&self.target())
            .unwrap_or_else(|e| panic!("{e}\n{}", self.log.lock().unwrap()))
    }
}

impl Drop for SshdSandbox {
    fn drop(&mut self) {
        // `--kill-child` kills the first process of the namespace, and that ends all the others.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Writes `passwd`, `shadow`, `group`, `sudoers` and `pam` with the test users into `dir`. The
/// server mounts them over the system's files.
fn write_account_files(dir: &Path) {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let without_root = |text: String| {
        text.lines()
            .filter(|l| !l.starts_with("root:"))
            .map(|l| format!("{l}\n"))
            .collect::<String>()
    };
    let mut passwd =
        format!("root:x:0:0:root:{}:/bin/sh\n", dir.display()) + &without_root(read("/etc/passwd"));
    let mut shadow =
        format!("root:{PASSWORD_HASH}:19000:0:99999:7:::\n") + &without_root(read("/etc/shadow"));
    let mut group = read("/etc/group");

    for (uid, user) in (64001..).zip(USERS) {
        passwd += &format!("{user}:x:{uid}:{uid}::/tmp:/bin/sh\n");
        shadow += &format!("{user}:{PASSWORD_HASH}:19000:0:99999:7:::\n");
        group += &format!("{user}:x:{uid}:\n");
    }
    for (name, text, mode) in [
        ("passwd", passwd.as_str(), 0o644),
        ("shadow", &shadow, 0o600),
        ("group", &group, 0o644),
        ("sudoers", SUDOERS, 0o440),
        ("pam", PAM_CONFIG, 0o644),
    ] {
        fs::write(dir.join(name), text).unwrap();
        fs::set_permissions(dir.join(name), fs::Permissions::from_mode(mode)).unwrap();
    }
}

/// A [`SecretPrompt`] that answers from a list and records the questions.
pub struct ScriptedPrompt {
    answers: Mutex<Vec<String>>,
    pub questions: Mutex<Vec<String>>,
}

impl ScriptedPrompt {
    pub fn new(answers: &[&str]) -> Arc<Self> {
        let answers = answers.iter().rev().map(|a| (*a).to_owned()).collect();
        Arc::new(Self { answers: Mutex::new(answers), questions: Mutex::default() })
    }

    pub fn prompt_count(&self) -> usize {
        self.questions.lock().unwrap().len()
    }
}

impl SecretPrompt for ScriptedPrompt {
    fn read_secret(&self, question: &str) -> Option<String> {
        self.questions.lock().unwrap().push(question.to_owned());
        self.answers.lock().unwrap().pop()
    }
}

/// A running ssh-agent with some keys. It is killed on drop.
pub struct TestSshAgent {
    pub socket: PathBuf,
    child: Child,
    _dir: TempDir,
}

impl TestSshAgent {
    /// Starts an agent, and adds the test keys `names` to it.
    pub fn start_with_keys(names: &[&str]) -> Self {
        let dir = TempDir::new().unwrap();
        let socket = dir.path().join("agent");
        let child = Command::new("ssh-agent")
            .arg("-D")
            .arg("-a")
            .arg(&socket)
            .stdout(Stdio::null())
            .spawn()
            .unwrap();

        while UnixStream::connect(&socket).is_err() {
            thread::sleep(Duration::from_millis(5));
        }
        for name in names {
            let added = Command::new("ssh-add")
                .arg("-q")
                .arg(key_path(name))
                .env("SSH_AUTH_SOCK", &socket)
                .status()
                .unwrap();
            assert!(added.success());
        }
        Self { socket, child, _dir: dir }
    }
}

impl Drop for TestSshAgent {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A named network namespace whose loopback is up. It is deleted on drop.
pub struct TestNetns(pub String);

impl TestNetns {
    /// Creates a namespace whose name contains `purpose`, and deletes those that killed test
    /// processes left behind.
    pub fn new(purpose: &str) -> Self {
        // A killed test process leaves its namespaces behind.
        for old in fs::read_dir("/run/netns").into_iter().flatten().flatten() {
            let name = old.file_name().to_string_lossy().into_owned();
            let pid = name.strip_prefix("mfst-").and_then(|rest| rest.rsplit('-').next());
            if pid.is_some_and(|pid| !Path::new("/proc").join(pid).exists()) {
                let _ = Command::new("ip").args(["netns", "del", &name]).status();
            }
        }
        let name = format!("mfst-{purpose}-{}", std::process::id());
        run_tool(&["ip", "netns", "add", &name]);
        run_tool(&["ip", "-n", &name, "link", "set", "lo", "up"]);
        Self(name)
    }

    pub fn path(&self) -> PathBuf {
        Path::new("/run/netns").join(&self.0)
    }
}

impl Drop for TestNetns {
    fn drop(&mut self) {
        let _ = Command::new("ip").args(["netns", "del", &self.0]).status();
    }
}

/// Tries to connect to `target` and returns the error. Panics if the connection succeeds.
pub fn expect_connect_error(connector: &SshConnector, target: &ConnectionTarget) -> RemoteError {
    match connector.connect(target) {
        Ok(_) => panic!("connected to {} though it must not", target.name),
        Err(error) => error,
    }
}

/// Starts an echo server for one connection on loopback, and returns its port.
pub fn start_echo_server() -> u16 {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        let (stream, _): (TcpStream, _) = listener.accept().unwrap();
        let mut back = stream.try_clone().unwrap();
        let _ = std::io::copy(&mut &stream, &mut back);
    });
    port
}
