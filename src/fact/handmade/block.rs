//! The configurations of DRBD and keepalived: statements and blocks in braces.

use std::net::Ipv4Addr;

use crate::inventory::secret::Secret;

/// A statement, and what stands in braces behind it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Statement {
    /// Its words, quotes taken off.
    pub words: Vec<String>,
    pub body: Vec<Statement>,
}

impl Statement {
    /// Whether it begins so.
    fn is(&self, name: &str) -> bool {
        self.words.first().is_some_and(|w| w == name)
    }

    fn word(&self, at: usize) -> Option<&str> {
        self.words.get(at).map(String::as_str)
    }
}

/// Where a statement ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    /// DRBD: at a semicolon; `#` begins a comment.
    Semicolons,
    /// keepalived: at the end of the line; `#` and `!` begin a comment.
    Lines,
}

fn parse(text: &str, syntax: Syntax) -> Vec<Statement> {
    // The blocks that are open; the first one is the whole text.
    let mut open = vec![Statement::default()];
    let mut words: Vec<String> = Vec::new();
    let end = |words: &mut Vec<String>, open: &mut Vec<Statement>| {
        if let Some(block) = open.last_mut().filter(|_| !words.is_empty()) {
            block.body.push(Statement { words: std::mem::take(words), body: Vec::new() });
        }
    };
    // One brace too many is passed over, as one too few is.
    let close = |open: &mut Vec<Statement>| {
        if let [.., outer, inner] = open.as_mut_slice() {
            outer.body.push(std::mem::take(inner));
            open.pop();
        }
    };
    for line in text.lines() {
        let mut rest = line.trim_start();
        while let Some(first) = rest.chars().next() {
            let taken = match first {
                '#' => break,
                '!' if syntax == Syntax::Lines => break,
                '{' => {
                    open.push(Statement { words: std::mem::take(&mut words), body: Vec::new() });
                    1
                }
                '}' => {
                    end(&mut words, &mut open);
                    close(&mut open);
                    1
                }
                ';' if syntax == Syntax::Semicolons => {
                    end(&mut words, &mut open);
                    1
                }
                '"' => {
                    let length = rest[1..].find('"').unwrap_or(rest.len() - 1);
                    words.push(rest[1..=length].to_owned());
                    (length + 2).min(rest.len())
                }
                _ => {
                    let stops = |c: char| c.is_whitespace() || "{}\"".contains(c) || (c == ';' && syntax == Syntax::Semicolons);
                    let length = rest.find(stops).unwrap_or(rest.len());
                    words.push(rest[..length].to_owned());
                    length
                }
            };
            rest = rest[taken..].trim_start();
        }
        if syntax == Syntax::Lines {
            // `vrrp_instance x` with its brace on the next line.
            const BLOCKS: [&str; 6] =
                ["global_defs", "vrrp_script", "vrrp_sync_group", "vrrp_instance", "virtual_ipaddress", "virtual_ipaddress_excluded"];
            let waits = words.first().is_some_and(|w| BLOCKS.contains(&w.as_str()));
            if !waits || words.len() > 2 {
                end(&mut words, &mut open);
            }
        }
    }
    end(&mut words, &mut open);
    while open.len() > 1 {
        close(&mut open);
    }
    open.pop().unwrap_or_default().body
}

/// A resource of DRBD.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Resource {
    pub name: String,
    /// `/dev/drbd0`.
    pub device: Option<String>,
    /// `A`, `B` or `C`.
    pub protocol: Option<char>,
    /// How the peers know each other.
    pub algorithm: Option<String>,
    /// By which secret.
    pub secret: Option<Secret>,
    /// How fast it synchronises: `40M`, or KiB a second.
    pub rate: Option<String>,
    pub hosts: Vec<Host>,
}

/// A machine of a resource.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Host {
    /// What `uname -n` must say there.
    pub name: String,
    /// The volume under it.
    pub disk: Option<String>,
    /// Where DRBD's own metadata lie: `internal`, or a device.
    pub meta: Option<String>,
    /// Where it listens.
    pub address: Option<(Ipv4Addr, u16)>,
    /// Its number, with DRBD 9.
    pub node_id: Option<u8>,
}

impl Resource {
    /// What all statements of one level, and of their blocks that do not name a machine, say.
    fn read(&mut self, host: &mut Host, statements: &[Statement]) {
        for statement in statements {
            let value = statement.word(1).map(str::to_owned);
            match statement.word(0).unwrap_or_default() {
                "net" | "volume" | "syncer" => self.read(host, &statement.body),
                "disk" if !statement.body.is_empty() => self.read(host, &statement.body),
                "protocol" => self.protocol = value.and_then(|v| v.chars().next()).or(self.protocol),
                "cram-hmac-alg" => self.algorithm = value.or(self.algorithm.take()),
                "shared-secret" => self.secret = value.map(Secret::new).or(self.secret.take()),
                "device" => match value.as_deref() {
                    Some("minor") => self.device = statement.word(2).map(|minor| format!("/dev/drbd{minor}")),
                    Some(path) if path.starts_with('/') => self.device = Some(path.to_owned()),
                    _ => {}
                },
                "disk" => host.disk = value,
                "resync-rate" | "rate" => self.rate = value.or(self.rate.take()),
                "meta-disk" | "flexible-meta-disk" => host.meta = value,
                "node-id" => host.node_id = value.and_then(|id| id.parse().ok()),
                "address" => {
                    let text = statement.words.last().map(String::as_str).unwrap_or_default();
                    host.address = text.split_once(':').and_then(|(a, port)| Some((a.parse().ok()?, port.parse().ok()?)));
                }
                _ => {}
            }
        }
    }
}

/// The resources that some files of DRBD define; what `common` says counts for all.
pub fn drbd(text: &str) -> Vec<Resource> {
    let statements = parse(text, Syntax::Semicolons);
    let mut common = Resource::default();
    statements.iter().filter(|s| s.is("common")).for_each(|s| common.read(&mut Host::default(), &s.body));
    let resource = |statement: &Statement| {
        let mut resource = Resource { name: statement.word(1).unwrap_or_default().to_owned(), ..common.clone() };
        let mut shared = Host::default();
        resource.read(&mut shared, &statement.body);
        for host in statement.body.iter().filter(|s| s.is("on")) {
            let mut own = Host { name: host.word(1).unwrap_or_default().to_owned(), ..shared.clone() };
            resource.read(&mut own, &host.body);
            resource.hosts.push(own);
        }
        resource
    };
    statements.iter().filter(|s| s.is("resource")).map(resource).collect()
}

/// Group and volume of `/dev/VG/LV` or `/dev/mapper/VG-LV`, where hyphens of the names are doubled.
pub fn volume(path: &str) -> Option<(String, String)> {
    if let Some(mapped) = path.strip_prefix("/dev/mapper/") {
        let plain = mapped.replace("--", "\0");
        let (vg, lv) = plain.split_once('-')?;
        return Some((vg.replace('\0', "-"), lv.replace('\0', "-")));
    }
    let (vg, lv) = path.strip_prefix("/dev/")?.split_once('/')?;
    (!lv.contains('/') && !["disk", "block"].contains(&vg)).then(|| (vg.to_owned(), lv.to_owned()))
}

/// The resource that uses one of these on a machine already, and which: the device with that minor, or that address and port.
pub fn user_of(text: &str, machine: &str, minor: u32, address: &str) -> Option<(String, String)> {
    let (device, number) = (format!("/dev/drbd{minor}"), minor.to_string());
    let names_machine = |statement: &Statement| statement.words.iter().any(|word| word == machine);
    let used = |statement: &Statement| {
        let last = statement.words.last()?;
        let is_device = *last == device || (*last == number && statement.words.iter().any(|word| word == "minor"));
        if statement.is("device") && is_device { Some(device.clone()) } else { (last == address).then(|| address.to_owned()) }
    };
    parse(text, Syntax::Semicolons).iter().filter(|s| s.is("resource")).find_map(|resource| {
        // One that names its machines, and not this one, does not exist here.
        let machines: Vec<&Statement> = resource.body.iter().filter(|s| s.is("on")).collect();
        if !machines.is_empty() && !machines.iter().any(|s| names_machine(s)) {
            return None;
        }
        let mut left: Vec<&Statement> = resource.body.iter().collect();
        while let Some(statement) = left.pop() {
            if let Some(what) = used(statement) {
                return Some((resource.word(1).unwrap_or_default().to_owned(), what));
            }
            if !statement.is("on") || names_machine(statement) {
                left.extend(statement.body.iter());
            }
        }
        None
    })
}

/// Statements, with their blocks, that neither an inventory has nor mfsctl writes.
pub fn other_settings(text: &str) -> Vec<String> {
    const KNOWN: &[&str] = &[
        "include",
        "usage-count",
        "protocol",
        "cram-hmac-alg",
        "shared-secret",
        "device",
        "disk",
        "meta-disk",
        "address",
        "node-id",
        "on-io-error",
        "resync-rate",
        "rate",
    ];
    fn collect(statements: &[Statement], block: &str, found: &mut Vec<String>) {
        for statement in statements {
            let name = statement.word(0).unwrap_or_default();
            if !statement.body.is_empty() {
                collect(&statement.body, name, found);
            } else if statement.words.len() > 1 && !KNOWN.contains(&name) && !["on", "resource", "common"].contains(&name) {
                found.push(format!("{block} {}", statement.words.join(" ")));
            }
        }
    }
    let mut found = Vec::new();
    collect(&parse(text, Syntax::Semicolons), "", &mut found);
    found.iter().map(|text| text.trim().to_owned()).collect()
}

/// An instance of keepalived with virtual addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Vrrp {
    /// virtual_router_id.
    pub router: Option<u8>,
    /// Its virtual addresses.
    pub addresses: Vec<Ipv4Addr>,
    /// Programs that keepalived calls, for this instance or another one: checks, and what it does on a change.
    pub programs: Vec<String>,
    /// Whether its adverts have a password.
    pub password: bool,
    /// Whom keepalived mails.
    pub mails: Vec<String>,
}

/// Virtual addresses of an instance, without their prefixes.
fn held(instance: &Statement) -> impl Iterator<Item = &str> {
    let lists = instance.body.iter().filter(|s| s.is("virtual_ipaddress") || s.is("virtual_ipaddress_excluded"));
    lists.flat_map(|s| &s.body).filter_map(|s| s.word(0)).map(|word| word.split('/').next().unwrap_or(word))
}

/// All instances with a virtual address.
pub fn keepalived(text: &str) -> Vec<Vrrp> {
    let statements = parse(text, Syntax::Lines);
    let (mut programs, mut mails) = (Vec::new(), Vec::new());
    for statement in &statements {
        let lists = statement.body.iter().filter(|s| s.is("notification_email")).flat_map(|s| &s.body);
        mails.extend(lists.filter_map(|s| s.words.first().cloned()));
        let program = |s: &&Statement| s.is("script") || s.word(0).is_some_and(|w| w.starts_with("notify"));
        let call = |s: &Statement| s.word(1).and_then(|line| line.split_whitespace().find(|w| w.starts_with('/'))).map(str::to_owned);
        programs.extend(statement.body.iter().filter(program).filter_map(call));
    }
    let instance = |statement: &Statement| {
        let router = statement.body.iter().find(|s| s.is("virtual_router_id")).and_then(|s| s.word(1));
        Vrrp {
            router: router.and_then(|v| v.parse().ok()),
            addresses: held(statement).filter_map(|address| address.parse().ok()).collect(),
            programs: programs.clone(),
            password: statement.body.iter().any(|s| s.is("authentication")),
            mails: mails.clone(),
        }
    };
    statements.iter().filter(|s| s.is("vrrp_instance")).map(instance).filter(|vrrp| !vrrp.addresses.is_empty()).collect()
}

/// What keepalived does besides holding that address. Nobody looks into files that it includes: they count.
pub fn besides(text: &str, vip: Ipv4Addr) -> Vec<String> {
    let vip = vip.to_string();
    let mut found = Vec::new();
    for statement in &parse(text, Syntax::Lines) {
        let own = statement.is("vrrp_instance") && held(statement).any(|address| address == vip);
        if own {
            found.extend(held(statement).filter(|address| *address != vip).map(|address| format!("virtual address {address}")));
        } else if ["vrrp_instance", "virtual_server", "include"].iter().any(|name| statement.is(name)) {
            found.push(statement.words.join(" "));
        }
    }
    found
}
