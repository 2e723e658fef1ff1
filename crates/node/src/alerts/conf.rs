//! `/etc/mfs-alert.conf`. Nothing here is `Debug`: it holds secrets.

use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::settings::assignments;

/// The name of the webhook among the ways.
pub const WEBHOOK: &str = "webhook";

/// A server that takes mail.
pub struct Account {
    host: String,
    port: String,
    /// `tls`, `starttls` or `none`.
    pub security: String,
    pub from: String,
    pub login: String,
    pub password: String,
}

impl Account {
    /// `smtp://HOST:PORT`
    pub fn address(&self) -> String {
        let scheme = if self.security == "tls" { "smtps" } else { "smtp" };
        let Self { host, port, .. } = self;
        if host.contains(':') { format!("{scheme}://[{host}]:{port}") } else { format!("{scheme}://{host}:{port}") }
    }
}

/// All of it is secret but the address's host.
pub struct Hook {
    pub address: String,
    pub token: Option<String>,
    pub headers: Vec<String>,
}

/// Times are in seconds.
pub struct Conf {
    pub node: String,
    pub cluster: String,
    /// Receivers of mail.
    pub to: Vec<String>,
    pub accounts: Vec<Account>,
    pub hook: Option<Hook>,
    /// Certificates to trust besides the system's.
    pub ca: Option<PathBuf>,
    /// Until the next boot, and for good.
    pub run: PathBuf,
    pub var: PathBuf,
    /// So many alerts wait at most, and are tried for so long.
    pub most: usize,
    pub longest: i64,
    /// After `burst` messages within `window`, one each `slow`.
    pub burst: usize,
    pub window: i64,
    pub slow: i64,
    /// Pauses after a failure.
    pub first_pause: i64,
    pub last_pause: i64,
    /// Deadlines of one try.
    pub connect: u32,
    pub deadline: u32,
    /// Between two looks of the worker.
    pub nap: Duration,
    path: String,
}

impl Conf {
    pub fn parse(text: &str) -> Self {
        let values = assignments(text);
        let word = |name: &str| values.get(name).filter(|value| !value.is_empty()).cloned();
        let or = |name: &str, usual: &str| word(name).unwrap_or_else(|| usual.to_owned());
        let number = |name: &str, usual: u32| word(name).and_then(|value| value.parse().ok()).unwrap_or(usual);
        let account = |n: u32| {
            let of = |what: &str| or(&format!("A{n}_{what}"), "");
            let [host, port, security, from, login, password] = ["HOST", "PORT", "SECURITY", "FROM", "LOGIN", "PASSWORD"].map(of);
            Account { host, port, security, from, login, password }
        };
        let headers = (1..=number("HEADERS", 0)).filter_map(|n| word(&format!("HEADER{n}_SECRET"))).collect();
        Self {
            node: or("NODE", ""),
            cluster: or("CLUSTER", ""),
            to: or("TO", "").split_ascii_whitespace().map(str::to_owned).collect(),
            accounts: (1..=number("ACCOUNTS", 0)).map(account).collect(),
            hook: word("HOOK_SECRET").map(|address| Hook { address, token: word("TOKEN_SECRET"), headers }),
            ca: word("CA").map(PathBuf::from),
            run: or("RUN", "/run/mfs-alert").into(),
            var: or("VAR", "/var/lib/mfs-alert").into(),
            most: number("MOST", 200) as usize,
            longest: number("LONGEST", 5 * 86400).into(),
            burst: number("BURST", 8) as usize,
            window: number("WINDOW", 3600).into(),
            slow: number("SLOW", 300).into(),
            first_pause: number("FIRST_PAUSE", 10).into(),
            last_pause: number("LAST_PAUSE", 900).into(),
            connect: number("CONNECT", 10),
            deadline: number("DEADLINE", 30),
            nap: word("NAP").and_then(|nap| Duration::try_from_secs_f64(nap.parse().ok()?).ok()).unwrap_or(Duration::from_secs(1)),
            path: or("PATH", "/usr/sbin:/usr/bin:/sbin:/bin"),
        }
    }

    /// A program of the system, whatever the caller's PATH and language are.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("PATH", &self.path).env("LC_ALL", "C").stdin(Stdio::null());
        command
    }

    pub fn log(&self, what: &str) {
        let _ = self.command("logger").args(["-t", "mfs-alert", "--", what]).status();
        let mut errors = std::io::stderr();
        if errors.is_terminal() {
            let _ = writeln!(errors, "{what}");
        }
    }
}
