//! The `vip` section of the inventory. See [`VirtualIp`].

use super::*;

/// The virtual IP of the active master, with its host name.
#[derive(Debug, Clone, Serialize)]
pub struct VirtualIp {
    pub address: Ipv4Addr,
    pub prefix: u8,
    /// Whether the inventory specifies the prefix, as opposed to using the default.
    #[serde(skip)]
    pub has_prefix: bool,
    pub interface: Option<String>,
    pub name: String,
    pub command: Option<VipCommand>,
}

/// The command that tells the network which master has the virtual IP.
#[derive(Debug, Clone, Serialize)]
pub struct VipCommand {
    /// A shell command, which may contain credentials.
    pub run: Secret,
    pub timeout_seconds: u64,
}

impl VipCommand {
    fn read(f: &mut FieldReader<'_, '_>) -> Option<Self> {
        let run = f.key(
            "command",
            "shell command that runs when a master gains or loses the virtual IP, for networks \
             where ARP cannot move it",
        );
        let run = run.shell_command();
        let timeout = f
            .key("command_timeout", "timeout for one run of `command`; default 30s")
            .duration(TIMEOUT);
        Some(Self {
            run: run?,
            timeout_seconds: timeout.map_or(30, |timeout| timeout.as_secs().max(1)),
        })
    }
}

impl VirtualIp {
    /// Reads the `vip` section, located at its address. Returns `None` if the address is missing or
    /// invalid.
    pub fn read(f: &mut FieldReader<'_, '_>) -> Option<Located<Self>> {
        let address = f
            .required_key("address", "unused IPv4 address in the masters' network")
            .read_with(ValueShape::Text, read_host_address);
        let prefix = f
            .key(
                "prefix",
                "network prefix length, used if it cannot be derived from the masters' own \
                 addresses; default 24",
            )
            .int(1, 32);
        let prefix = merge_address_prefix(f, prefix);

        let interface = "interface on the masters; default: the one that carries the node's own \
                         address";
        let interface = f.key("interface", interface).text(rule::validate_interface_name);
        let name = f
            .key("name", "host name of the virtual IP on all nodes; default mfsmaster")
            .text(rule::validate_host_name)
            .unwrap_or("mfsmaster".into());
        let command = VipCommand::read(f);
        let Located { value: address, at } = address?;
        Some(Located::new(
            Self {
                address,
                prefix: prefix.unwrap_or(24),
                has_prefix: prefix.is_some(),
                interface,
                name,
                command,
            },
            at,
        ))
    }
}

/// Returns the prefix length from the key `prefix`, or else from the end of the address. Two
/// different lengths are an error.
fn merge_address_prefix(f: &mut FieldReader<'_, '_>, prefix: Option<u8>) -> Option<u8> {
    let address = f.get("address").and_then(YamlNode::untagged_text);
    let in_address = address.and_then(rule::parse_host_address).and_then(|(_, prefix)| prefix);

    if let Some((prefix, in_address)) = prefix.zip(in_address).filter(|(a, b)| a != b) {
        let message = format!("vip prefix {prefix} contradicts the address's /{in_address}");
        f.reader.error(f.position_of("prefix"), message, "remove one of the two");
    }
    prefix.or(in_address)
}

/// Reads an IPv4 address that a machine can have, and drops its prefix length. Loopback,
/// unspecified, multicast and broadcast addresses are errors.
pub fn read_host_address(
    reader: &mut ValueReader<'_>,
    tree: &YamlNode,
    label: &str,
) -> Option<Located<Ipv4Addr>> {
    let text = reader.read_text(tree, label)?;
    let Some((address, _)) = rule::parse_host_address(&text.value) else {
        let numbers: Option<Vec<u8>> = text.value.split('.').map(|n| n.parse().ok()).collect();
        let hint = match numbers.as_deref() {
            // Some programs read `010` as octal 8.
            Some(&[a, b, c, d]) => {
                format!("leave out the leading zeros: write {}", Ipv4Addr::new(a, b, c, d))
            }
            _ if text.value.parse::<ipnet::Ipv4Net>().is_ok() => {
                "this is a network: write the address of one machine in it".to_owned()
            }
            _ if text.value.matches(':').count() > 1 => {
                "MooseFS supports IPv4 only; `ssh.host` may be an IPv6 address".to_owned()
            }
            _ => "write four numbers from 0 to 255, separated by dots".to_owned(),
        };
        reader.error(text.at, format!("{label} is not an IPv4 address: {:?}", text.value), hint);
        return None;
    };

    if address.is_loopback()
        || address.is_unspecified()
        || address.is_multicast()
        || address.is_broadcast()
    {
        reader.error(
            text.at,
            format!("{label} cannot be {address}"),
            "use an address of the cluster's network; chunkservers refuse loopback",
        );
        return None;
    }
    Some(Located::new(address, text.at))
}
