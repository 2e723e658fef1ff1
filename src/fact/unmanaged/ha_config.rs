//! Parses the configuration files of DRBD and keepalived, which both consist of statements and
//! blocks in braces. The entry points are [`parse_drbd_resources`] and [`parse_vrrp_instances`].

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use crate::inventory::secret::Secret;

/// A configuration statement and the block in braces that follows it, if any.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConfigStatement {
    /// Its tokens, without quotes.
    pub tokens: Vec<String>,
    pub body: Vec<ConfigStatement>,
}

impl ConfigStatement {
    /// Returns whether the statement's first token is `keyword`.
    fn has_keyword(&self, keyword: &str) -> bool {
        self.tokens.first().is_some_and(|w| w == keyword)
    }

    fn token(&self, index: usize) -> Option<&str> {
        self.tokens.get(index).map(String::as_str)
    }
}

/// How statements end and comments begin in a configuration file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StatementSyntax {
    /// DRBD: at a semicolon; `#` begins a comment.
    Semicolons,
    /// keepalived: at the end of the line; `#` and `!` begin a comment.
    Lines,
}

/// Parses `text` into its top-level statements. It never fails: unbalanced braces and quotes are
/// tolerated.
fn parse_statements(text: &str, syntax: StatementSyntax) -> Vec<ConfigStatement> {
    // The blocks that are open; the first one is the whole text.
    let mut open = vec![ConfigStatement::default()];
    let mut tokens: Vec<String> = Vec::new();
    let end_statement = |tokens: &mut Vec<String>, open: &mut Vec<ConfigStatement>| {
        if let Some(block) = open.last_mut().filter(|_| !tokens.is_empty()) {
            block.body.push(ConfigStatement { tokens: std::mem::take(tokens), body: Vec::new() });
        }
    };

    // A surplus closing brace is ignored, and so is a missing one.
    let close_block = |open: &mut Vec<ConfigStatement>| {
        if let [.., outer, inner] = open.as_mut_slice() {
            outer.body.push(std::mem::take(inner));
            open.pop();
        }
    };
    for line in text.lines() {
        let mut rest = line.trim_start();
        while let Some(first) = rest.chars().next() {
            let consumed = match first {
                '#' => break,
                '!' if syntax == StatementSyntax::Lines => break,
                '{' => {
                    open.push(ConfigStatement {
                        tokens: std::mem::take(&mut tokens),
                        body: Vec::new(),
                    });
                    1
                }
                '}' => {
                    end_statement(&mut tokens, &mut open);
                    close_block(&mut open);
                    1
                }
                ';' if syntax == StatementSyntax::Semicolons => {
                    end_statement(&mut tokens, &mut open);
                    1
                }
                '"' => {
                    let length = rest[1..].find('"').unwrap_or(rest.len() - 1);
                    tokens.push(rest[1..=length].to_owned());
                    (length + 2).min(rest.len())
                }
                _ => {
                    let is_delimiter = |c: char| {
                        c.is_whitespace()
                            || "{}\"".contains(c)
                            || (c == ';' && syntax == StatementSyntax::Semicolons)
                    };
                    let length = rest.find(is_delimiter).unwrap_or(rest.len());
                    tokens.push(rest[..length].to_owned());
                    length
                }
            };
            rest = rest[consumed..].trim_start();
        }

        if syntax == StatementSyntax::Lines {
            // `vrrp_instance x` with its brace on the next line.
            const BLOCKS: [&str; 6] = [
                "global_defs",
                "vrrp_script",
                "vrrp_sync_group",
                "vrrp_instance",
                "virtual_ipaddress",
                "virtual_ipaddress_excluded",
            ];
            let opens_block = tokens.first().is_some_and(|w| BLOCKS.contains(&w.as_str()));
            if !opens_block || tokens.len() > 2 {
                end_statement(&mut tokens, &mut open);
            }
        }
    }

    end_statement(&mut tokens, &mut open);
    while open.len() > 1 {
        close_block(&mut open);
    }
    open.pop().unwrap_or_default().body
}

/// A DRBD resource as its configuration files define it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DrbdResourceConfig {
    pub name: String,
    /// `/dev/drbd0`.
    pub device: Option<String>,
    /// `A`, `B` or `C`.
    pub protocol: Option<char>,
    /// The HMAC algorithm with which the peers authenticate each other.
    pub algorithm: Option<String>,
    /// The shared secret for that authentication.
    pub secret: Option<Secret>,
    /// The resync rate: `40M`, or a number of KiB per second.
    pub rate: Option<String>,
    /// The numbers of its `volume` sections.
    pub volumes: BTreeSet<u32>,
    pub hosts: Vec<DrbdHostConfig>,
}

/// The `on` section for one machine of a DRBD resource.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DrbdHostConfig {
    /// The machine's name, which must match `uname -n`.
    pub name: String,
    /// The backing device.
    pub disk: Option<String>,
    /// Where DRBD's own metadata lie: `internal`, or a device.
    pub meta_disk: Option<String>,
    /// Where it listens.
    pub address: Option<(Ipv4Addr, u16)>,
    /// Its node id in DRBD 9.
    pub node_id: Option<u8>,
}

impl DrbdResourceConfig {
    /// Copies the settings in `statements` and in their nested option blocks to this resource, and
    /// the per-machine ones to `host`. `on` sections are skipped.
    fn apply_statements(&mut self, host: &mut DrbdHostConfig, statements: &[ConfigStatement]) {
        for statement in statements {
            let value = statement.token(1).map(str::to_owned);
            match statement.token(0).unwrap_or_default() {
                "net" | "syncer" => self.apply_statements(host, &statement.body),
                "volume" => {
                    self.volumes.extend(value.and_then(|number| number.parse::<u32>().ok()));
                    self.apply_statements(host, &statement.body)
                }
                "disk" if !statement.body.is_empty() => {
                    self.apply_statements(host, &statement.body)
                }
                "protocol" => {
                    self.protocol = value.and_then(|v| v.chars().next()).or(self.protocol)
                }
                "cram-hmac-alg" => self.algorithm = value.or(self.algorithm.take()),
                "shared-secret" => self.secret = value.map(Secret::new).or(self.secret.take()),
                "device" => match value.as_deref() {
                    Some("minor") => {
                        self.device = statement.token(2).map(|minor| format!("/dev/drbd{minor}"))
                    }
                    Some(path) if path.starts_with('/') => self.device = Some(path.to_owned()),
                    _ => {}
                },
                "disk" => host.disk = value,
                "resync-rate" | "rate" => self.rate = value.or(self.rate.take()),
                "meta-disk" | "flexible-meta-disk" => host.meta_disk = value,
                "node-id" => host.node_id = value.and_then(|id| id.parse().ok()),
                "address" => {
                    let text = statement.tokens.last().map(String::as_str).unwrap_or_default();
                    host.address = text
                        .split_once(':')
                        .and_then(|(a, port)| Some((a.parse().ok()?, port.parse().ok()?)));
                }
                _ => {}
            }
        }
    }
}

/// Parses the resources that DRBD configuration text defines. Settings in `common` apply to all of
/// them.
pub fn parse_drbd_resources(text: &str) -> Vec<DrbdResourceConfig> {
    let statements = parse_statements(text, StatementSyntax::Semicolons);
    let mut common = DrbdResourceConfig::default();
    statements
        .iter()
        .filter(|s| s.has_keyword("common"))
        .for_each(|s| common.apply_statements(&mut DrbdHostConfig::default(), &s.body));

    let resource = |statement: &ConfigStatement| {
        let mut resource = DrbdResourceConfig {
            name: statement.token(1).unwrap_or_default().to_owned(),
            ..common.clone()
        };
        let mut shared = DrbdHostConfig::default();
        resource.apply_statements(&mut shared, &statement.body);
        for host in statement.body.iter().filter(|s| s.has_keyword("on")) {
            let mut host_config = DrbdHostConfig {
                name: host.token(1).unwrap_or_default().to_owned(),
                ..shared.clone()
            };
            resource.apply_statements(&mut host_config, &host.body);
            resource.hosts.push(host_config);
        }
        resource
    };
    statements.iter().filter(|s| s.has_keyword("resource")).map(resource).collect()
}

/// Returns the volume group and logical volume in `/dev/VG/LV` or in `/dev/mapper/VG-LV`, where
/// hyphens within the names are doubled. Returns `None` for any other path.
pub fn parse_lv_path(path: &str) -> Option<(String, String)> {
    if let Some(mapped) = path.strip_prefix("/dev/mapper/") {
        let plain = mapped.replace("--", "\0");
        let (vg, lv) = plain.split_once('-')?;
        return Some((vg.replace('\0', "-"), lv.replace('\0', "-")));
    }
    let (vg, lv) = path.strip_prefix("/dev/")?.split_once('/')?;
    (!lv.contains('/') && !["disk", "block"].contains(&vg)).then(|| (vg.to_owned(), lv.to_owned()))
}

/// Searches DRBD configuration text for a resource that already uses the device `minor` or the
/// `address` (with port) on `machine`. Returns the resource's name and the conflicting device or
/// address.
pub fn find_conflicting_resource(
    config: &str,
    machine: &str,
    minor: u32,
    address: &str,
) -> Option<(String, String)> {
    let device = format!("/dev/drbd{minor}");
    let number = minor.to_string();
    let names_machine =
        |statement: &ConfigStatement| statement.tokens.iter().any(|word| word == machine);
    let conflict = |statement: &ConfigStatement| {
        let last = statement.tokens.last()?;
        let is_device = *last == device
            || (*last == number && statement.tokens.iter().any(|word| word == "minor"));
        if statement.has_keyword("device") && is_device {
            Some(device.clone())
        } else {
            (last == address).then(|| address.to_owned())
        }
    };

    parse_statements(config, StatementSyntax::Semicolons)
        .iter()
        .filter(|s| s.has_keyword("resource"))
        .find_map(|resource| {
            // A resource that lists its machines, but not this one, does not exist here.
            let machines: Vec<&ConfigStatement> =
                resource.body.iter().filter(|s| s.has_keyword("on")).collect();
            if !machines.is_empty() && !machines.iter().any(|s| names_machine(s)) {
                return None;
            }

            let mut pending: Vec<&ConfigStatement> = resource.body.iter().collect();
            while let Some(statement) = pending.pop() {
                if let Some(what) = conflict(statement) {
                    return Some((resource.token(1).unwrap_or_default().to_owned(), what));
                }
                if !statement.has_keyword("on") || names_machine(statement) {
                    pending.extend(statement.body.iter());
                }
            }
            None
        })
}

/// Returns the DRBD settings in `text` that an inventory cannot express and mfsctl does not write,
/// each prefixed with the name of its block.
pub fn unsupported_drbd_settings(text: &str) -> Vec<String> {
    const KNOWN: &[&str] = &[
        "include",
        "usage-count",
        "cmd-timeout-medium",
        "cmd-timeout-long",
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
        "udev-always-use-vnr",
    ];
    /// An empty section looks like a statement.
    const SECTIONS: [&str; 9] =
        ["global", "common", "resource", "on", "handlers", "startup", "options", "net", "syncer"];

    /// Appends the unsupported settings among `statements`, which belong to `block`, and those of
    /// nested blocks.
    fn collect_unsupported(
        statements: &[ConfigStatement],
        block: &str,
        settings: &mut Vec<String>,
    ) {
        for statement in statements {
            let name = statement.token(0).unwrap_or_default();
            if !statement.body.is_empty() {
                collect_unsupported(&statement.body, name, settings);
            } else if !KNOWN.contains(&name) && !SECTIONS.contains(&name) {
                settings.push(format!("{block} {}", statement.tokens.join(" ")));
            }
        }
    }

    let mut settings = Vec::new();
    collect_unsupported(&parse_statements(text, StatementSyntax::Semicolons), "", &mut settings);
    settings.iter().map(|text| text.trim().to_owned()).collect()
}

/// Returns the name of each resource in the output of `drbdadm dump`, with the file that defines it.
pub fn resource_files(dump: &str) -> Vec<(&str, &str)> {
    let lines = dump.lines();
    let pairs = lines.clone().zip(lines.skip(1)).filter_map(|(comment, header)| {
        let (file, _line) = comment.strip_prefix("# defined at ")?.rsplit_once(':')?;
        let name = header.strip_prefix("resource ")?.split_whitespace().next()?;
        Some((name.trim_matches('"'), file))
    });
    pairs.collect()
}

/// A keepalived VRRP instance that has virtual addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VrrpInstance {
    /// virtual_router_id.
    pub router_id: Option<u8>,
    /// Its virtual addresses.
    pub addresses: Vec<Ipv4Addr>,
    /// The check and notify programs that keepalived calls, for this instance or any other.
    pub programs: Vec<String>,
    /// Whether its adverts have a password.
    pub has_password: bool,
    /// The recipients of keepalived's notification mails.
    pub mail_recipients: Vec<String>,
    /// Whether `smtp_alert` is set, without which no mail is sent.
    pub sends_mail: bool,
}

/// Returns the virtual addresses of a `vrrp_instance` statement, without their prefix lengths.
fn virtual_addresses(instance: &ConfigStatement) -> impl Iterator<Item = &str> {
    let lists = instance.body.iter().filter(|s| {
        s.has_keyword("virtual_ipaddress") || s.has_keyword("virtual_ipaddress_excluded")
    });
    lists
        .flat_map(|s| &s.body)
        .filter_map(|s| s.token(0))
        .map(|word| word.split('/').next().unwrap_or(word))
}

/// Parses keepalived configuration text and returns the VRRP instances that have a virtual IPv4
/// address.
pub fn parse_vrrp_instances(text: &str) -> Vec<VrrpInstance> {
    let statements = parse_statements(text, StatementSyntax::Lines);
    let mut programs = Vec::new();
    let mut mails = Vec::new();
    for statement in &statements {
        let lists = statement
            .body
            .iter()
            .filter(|s| s.has_keyword("notification_email"))
            .flat_map(|s| &s.body);
        mails.extend(lists.filter_map(|s| s.tokens.first().cloned()));
        let program = |s: &&ConfigStatement| {
            s.has_keyword("script") || s.token(0).is_some_and(|w| w.starts_with("notify"))
        };
        let call = |s: &ConfigStatement| {
            s.token(1)
                .and_then(|line| line.split_whitespace().find(|w| w.starts_with('/')))
                .map(str::to_owned)
        };
        programs.extend(statement.body.iter().filter(program).filter_map(call));
    }

    let instance = |statement: &ConfigStatement| {
        let router = statement
            .body
            .iter()
            .find(|s| s.has_keyword("virtual_router_id"))
            .and_then(|s| s.token(1));
        VrrpInstance {
            router_id: router.and_then(|v| v.parse().ok()),
            addresses: virtual_addresses(statement)
                .filter_map(|address| address.parse().ok())
                .collect(),
            programs: programs.clone(),
            has_password: statement.body.iter().any(|s| s.has_keyword("authentication")),
            mail_recipients: mails.clone(),
            sends_mail: statements
                .iter()
                .flat_map(|s| &s.body)
                .any(|s| s.has_keyword("smtp_alert")),
        }
    };

    statements
        .iter()
        .filter(|s| s.has_keyword("vrrp_instance"))
        .map(instance)
        .filter(|vrrp| !vrrp.addresses.is_empty())
        .collect()
}

/// Describes everything that a keepalived configuration does besides holding `vip`: other
/// addresses, routes, instances and virtual servers. An `include` that has not been expanded is
/// listed too.
pub fn other_keepalived_duties(text: &str, vip: Ipv4Addr) -> Vec<String> {
    const DUTIES: [&str; 8] = [
        "vrrp_instance",
        "virtual_server",
        "virtual_routes",
        "virtual_rules",
        "static_ipaddress",
        "static_routes",
        "static_rules",
        "include",
    ];
    let is_duty =
        |statement: &ConfigStatement| DUTIES.iter().any(|name| statement.has_keyword(name));

    let vip = vip.to_string();
    let mut duties = Vec::new();
    for statement in &parse_statements(text, StatementSyntax::Lines) {
        let holds_vip = statement.has_keyword("vrrp_instance")
            && virtual_addresses(statement).any(|address| address == vip);
        if holds_vip {
            duties.extend(
                virtual_addresses(statement)
                    .filter(|address| *address != vip)
                    .map(|address| format!("virtual IP {address}")),
            );
            duties.extend(statement.body.iter().filter(|s| is_duty(s)).map(|s| s.tokens.join(" ")));
        } else if is_duty(statement) {
            duties.push(statement.tokens.join(" "));
        }
    }
    duties
}
