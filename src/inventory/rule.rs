//! Validators for the strings of an inventory. Each returns a [`ValidationResult`], whose error
//! states what is allowed.
//!
//! Names, paths and secrets end up in configuration files, fstab lines and device paths, whose
//! formats cannot quote everything.

use super::disk_line::has_limit_syntax;
use std::net::Ipv4Addr;
use std::sync::LazyLock;

use ipnet::Ipv4Net;
use moosefs::password::{DIGEST_PREFIX, ExportPassword};
use regex::Regex;
use remote::shell::is_display_control;
use remote::{ConnectionTarget, ssh};

use super::confusables::is_invisible_or_special_space;

/// The path that stands for the meta file system, which has the trash, in an export or a mount.
pub const META_PATH: &str = ".";

/// The longest path, in bytes.
const MAX_PATH_BYTES: usize = 1000;
/// The longest mount point in systemd's escaped form. Its unit and mfsctl's files for the mount are
/// named after it, and a file name has at most 255 bytes.
const MAX_ESCAPED_MOUNT_POINT_BYTES: usize = 230;

const DISK_LIMIT_HINT: &str =
    "write a size with its unit: 100GiB to use at most, -5GiB to leave free";

/// The result of validating a string. The error states what is allowed.
pub type ValidationResult = Result<(), &'static str>;

/// A problem that involves several values, or a secret that cannot be read, together with its fix.
/// It never contains any part of a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InputProblem {
    /// What is wrong.
    pub message: String,
    /// What to do about it.
    pub fix: String,
}

impl InputProblem {
    pub fn new(message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { message: message.into(), fix: fix.into() }
    }
}

/// Returns whether `text` consists only of ASCII letters, digits and the characters in `extra`.
fn is_alphanumeric_or(text: &str, extra: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || extra.contains(c))
}

/// Returns whether `text` consists only of the letters, digits and accents of any script, `_` and
/// the characters in `extra`.
fn is_word_or(text: &str, extra: &str) -> bool {
    static WORD: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(r"^\w*$").ok());

    let others = text.replace(|c: char| c.is_ascii_alphanumeric() || extra.contains(c), "");
    others.is_empty()
        || (is_visible(&others) && WORD.as_ref().is_some_and(|word| word.is_match(&others)))
}

/// Returns whether every character of `text` can be seen. The replacement character does not count,
/// because it stands for bytes that are not UTF-8.
fn is_visible(text: &str) -> bool {
    !text.contains(|c: char| {
        c.is_whitespace()
            || is_display_control(c)
            || is_invisible_or_special_space(c)
            || c == char::REPLACEMENT_CHARACTER
    })
}

/// Returns `Ok` if `is_valid` is true, and otherwise `hint` as the error.
fn require_valid(is_valid: bool, hint: &'static str) -> ValidationResult {
    if is_valid { Ok(()) } else { Err(hint) }
}

/// Validates a host name, which consists of RFC 1123 labels.
pub fn validate_host_name(text: &str) -> ValidationResult {
    let label = |l: &str| {
        !l.is_empty()
            && l.len() <= 63
            && is_alphanumeric_or(l, "-")
            && !l.starts_with('-')
            && !l.ends_with('-')
    };
    let numeric = text.rsplit('.').next().is_some_and(|l| l.chars().all(|c| c.is_ascii_digit()));
    require_valid(
        text.len() <= 253 && text.split('.').all(label) && !numeric,
        "a host name has letters, digits and hyphens, at most 63 between dots, starts and ends \
         with a letter or digit, and is not a number",
    )
}

/// Validates a node name, as `uname -n` prints it. Unlike a DNS name it may contain underscores, as
/// many machine names do.
pub fn validate_node_name(text: &str) -> ValidationResult {
    validate_host_name(&text.replace('_', "-"))
}

/// Validates the name of the cluster, a group or a tenant, which must be safe in file names.
pub fn validate_plain_name(text: &str) -> ValidationResult {
    require_valid(
        text.len() <= 63
            && is_alphanumeric_or(text, "._-")
            && text.starts_with(|c: char| c.is_ascii_alphanumeric()),
        "use letters, digits, `.`, `_` and `-`, starting with a letter or digit, at most 63 \
         characters",
    )
}

/// Validates the name of a chunkserver instance, which is part of the name of a systemd unit and
/// names a directory in `/etc/mfs`.
pub fn validate_instance_name(text: &str) -> ValidationResult {
    require_valid(
        (1..=32).contains(&text.len()) && is_alphanumeric_or(text, "_") && text != "mounts",
        "use letters, digits and `_`, at most 32 characters; `mounts` is reserved",
    )
}

/// Validates the name of a user or a group that a daemon runs as.
pub fn validate_account_name(text: &str) -> ValidationResult {
    require_valid(
        is_alphanumeric_or(text, "._-")
            && text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_'),
        "write the name of an account of the node, with letters, digits and `. _ -`",
    )
}

/// Validates the name of a MooseFS storage class. It must not contain a colon, because the MooseFS
/// tools print it after one.
pub fn validate_storage_class(text: &str) -> ValidationResult {
    require_valid(
        !text.is_empty()
            && text.len() <= 255
            && text.trim() == text
            && !text.contains(|c: char| c.is_control() || c == ':'),
        "write the name as `mfslistsclass` shows it, without a colon",
    )
}

/// Validates the name of a volume group or logical volume (lvm(8), VALID NAMES).
pub fn validate_lvm_name(text: &str) -> ValidationResult {
    let reserved = matches!(text, "." | ".." | "snapshot" | "pvmove")
        || ["_mlog", "_mimage", "_rimage", "_rmeta", "_tdata", "_tmeta", "_cdata", "_cmeta"]
            .iter()
            .any(|r| text.contains(r));
    require_valid(
        !text.is_empty()
            && text.len() <= 127
            && is_alphanumeric_or(text, "+_.-")
            && !text.starts_with('-')
            && !reserved,
        "LVM names have letters, digits, `+`, `_`, `.` and `-`, do not start with `-`, and are not \
         reserved words",
    )
}

/// Validates a volume group and a logical volume in the form `vg/lv`.
pub fn validate_lvm_pair(text: &str) -> ValidationResult {
    match text.split_once('/') {
        Some((vg, lv)) => validate_lvm_name(vg).and_then(|()| validate_lvm_name(lv)),
        None => Err("write `VG/LV`"),
    }
}

/// Validates the name of a DRBD resource.
pub fn validate_drbd_resource_name(text: &str) -> ValidationResult {
    require_valid(
        text.len() <= 60
            && is_alphanumeric_or(text, "_-")
            && text.starts_with(|c: char| c.is_ascii_alphabetic())
            && text != "all",
        "a resource name has letters, digits, `_` and `-`, starts with a letter, and is not `all`",
    )
}

/// Validates a DRBD device path. It must be `/dev/drbdN`, because the minor number is read from it.
pub fn validate_drbd_device(text: &str) -> ValidationResult {
    let minor = text
        .strip_prefix("/dev/drbd")
        .filter(|n| n.len() <= 3 && n.chars().all(|c| c.is_ascii_digit()));
    require_valid(
        minor.and_then(|n| n.parse::<u16>().ok()).is_some_and(|n| n <= 255),
        "write /dev/drbd0 … /dev/drbd255",
    )
}

/// Validates a limit of mfshdd.cfg: a size such as `100GiB`, `-5GiB` or `1.5T`, a percentage such
/// as `90%`, or one of them or nothing after `=`.
pub fn validate_disk_limit(text: &str) -> ValidationResult {
    let signed = text.strip_prefix('=').unwrap_or(text);
    let amount = signed.strip_prefix('-').unwrap_or(signed);
    let end = amount.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(amount.len());
    let (number, suffix) = amount.split_at(end);
    let Ok(number) = number.parse::<f64>() else {
        return require_valid(text == "=", DISK_LIMIT_HINT);
    };

    // Leaving nothing free overrides HDD_LEAVE_SPACE_DEFAULT.
    let leaves_nothing = number == 0.0 && text.starts_with('-');
    let is_valid = match suffix.strip_suffix('B').unwrap_or(suffix) {
        "k" | "M" | "G" | "T" | "P" | "E" | "Ki" | "Mi" | "Gi" | "Ti" | "Pi" | "Ei" => {
            number > 0.0 || leaves_nothing
        }
        "" => number >= super::value::size::MIN_UNITLESS_BYTES as f64 || leaves_nothing,
        _ => suffix == "%" && number > 0.0 && number <= 100.0,
    };
    require_valid(is_valid, DISK_LIMIT_HINT)
}

/// Returns whether `text` is an absolute path without `.`, `..`, `//` or a final `/`.
fn is_normalized_path(text: &str) -> bool {
    let mut names = text.split('/').skip(1);
    text.starts_with('/')
        && text.len() <= MAX_PATH_BYTES
        && (text == "/" || names.all(|name| !matches!(name, "" | "." | "..")))
}

/// Validates a path in ASCII that needs no quoting anywhere. The value of a daemon's setting, such
/// as `DATA_PATH`, ends at any other character.
pub fn validate_path(text: &str) -> ValidationResult {
    require_valid(
        is_normalized_path(text) && is_alphanumeric_or(text, "/._-+@="),
        "use an absolute path of letters, digits and `. _ - + @ =`, without `..`, `//` or a final \
         `/`",
    )
}

/// Validates an exported directory. mfsexports.cfg has no quoting, so a space would end the path.
pub fn validate_export_path(text: &str) -> ValidationResult {
    require_valid(
        is_normalized_path(text) && is_visible(text),
        "use an absolute path without spaces, `..`, `//` or a final `/`",
    )
}

/// Validates the MooseFS directory of a mount. It is the value of a mount option, in which
/// mount(8), FUSE and systemd interpret some characters.
pub fn validate_mount_folder(text: &str) -> ValidationResult {
    require_valid(
        is_normalized_path(text)
            && is_visible(&text.replace(' ', ""))
            && !text.ends_with(' ')
            && !text.contains([',', '"', '\\', '$']),
        "use an absolute path without commas, `\"`, `\\`, `$`, `..`, `//` or a final `/`",
    )
}

/// Validates the directory of a tenant, which is both exported and mounted.
pub fn validate_tenant_folder(text: &str) -> ValidationResult {
    validate_export_path(text).and(validate_mount_folder(text))
}

/// Validates a mount point of MooseFS, apart from its place in the system.
fn validate_mount_point(text: &str) -> ValidationResult {
    require_valid(
        is_normalized_path(text) && is_word_or(text, "/._-+@=:~ ") && !text.ends_with(' '),
        "use an absolute path of letters, digits, spaces and `. _ - + @ = : ~`, without `..`, `//` \
         or a final `/`",
    )?;

    let is_kept = |byte: u8| byte.is_ascii_alphanumeric() || b"/._:".contains(&byte);
    let escaped_length: usize = text.bytes().map(|byte| if is_kept(byte) { 1 } else { 4 }).sum();
    require_valid(
        text.is_ascii() || escaped_length <= MAX_ESCAPED_MOUNT_POINT_BYTES,
        "use a shorter path: in the name of systemd's mount unit, a letter that is not ASCII takes \
         8 to 16 of 255 characters",
    )
}

/// Validates a directory for chunks, apart from its place in the system. Of its characters, only a
/// space needs quoting in a command or in /proc/mounts.
fn validate_chunk_directory(text: &str) -> ValidationResult {
    let has_padded_name = text.split('/').any(|name| name != name.trim_matches(' '));
    require_valid(
        is_normalized_path(text) && is_word_or(text, "/._-+@=:~ ") && !has_padded_name,
        "use an absolute path of letters, digits, spaces and `. _ - + @ = : ~`, without `..`, `//` \
         or a final `/`",
    )?;

    let last_name = text.rsplit('/').next().unwrap_or_default();
    require_valid(
        !last_name.split(' ').skip(1).any(has_limit_syntax),
        "a chunkserver takes a number after a space for a limit: use a path without one",
    )
}

/// Validates the name of a rack in mfstopology.cfg.
pub fn validate_rack_name(text: &str) -> ValidationResult {
    require_valid(
        !text.is_empty() && is_visible(text) && !text.starts_with('#'),
        "write a number, or a name without spaces such as hall1|rack2",
    )
}

/// Returns whether a directory is the root, or belongs to the system.
fn is_system_directory(text: &str) -> bool {
    let system = [
        "/", "/bin", "/boot", "/dev", "/etc", "/home", "/lib", "/lib64", "/mnt", "/opt", "/proc",
        "/root", "/run", "/sbin", "/srv", "/sys", "/tmp", "/usr", "/var",
    ];
    let inside = ["/dev/", "/proc/", "/sys/", "/etc/", "/boot/", "/usr/"]
        .iter()
        .any(|p| text.starts_with(p));
    system.contains(&text) || inside
}

/// Validates a path that `$validate` accepts, outside the system's directories. The hint suggests
/// `$example`.
macro_rules! validate_dedicated_path {
    ($validate:ident, $text:expr, $example:literal) => {
        $validate($text).and(require_valid(
            !is_system_directory($text),
            concat!(
                "this directory belongs to the system: use a dedicated directory, e.g. ",
                $example
            ),
        ))
    };
}

/// Validates a mount point of MooseFS.
pub fn validate_mount_path(text: &str) -> ValidationResult {
    validate_dedicated_path!(validate_mount_point, text, "/mnt/mfs")
}

/// Validates the mount point of a tenant, which must differ from the default mount's.
pub fn validate_tenant_mount_path(text: &str) -> ValidationResult {
    validate_dedicated_path!(validate_mount_point, text, "/mnt/tenant")
}

/// Validates a directory for the master's metadata.
pub fn validate_metadata_path(text: &str) -> ValidationResult {
    validate_dedicated_path!(validate_path, text, "/data/metadata")
}

/// Validates a directory for backups.
pub fn validate_backup_path(text: &str) -> ValidationResult {
    validate_dedicated_path!(validate_path, text, "/var/backups/mfs")
}

/// Validates the directory in which a daemon keeps its own state. A source build has it below
/// `/usr/local`.
pub fn validate_daemon_directory(text: &str) -> ValidationResult {
    validate_path(text)?;
    require_valid(
        !is_system_directory(text) || text.starts_with("/usr/local/"),
        "use a directory of its own, such as /var/lib/mfs",
    )
}

/// Validates a directory for chunks. A source build often keeps them below its prefix in
/// `/usr/local`.
pub fn validate_chunk_path(text: &str) -> ValidationResult {
    const SHARED: [&str; 11] = [
        "bin", "etc", "games", "include", "lib", "lib64", "libexec", "man", "sbin", "share", "src",
    ];
    let top = text.strip_prefix("/usr/local/").and_then(|rest| rest.split('/').next());
    if top.is_some_and(|top| !SHARED.contains(&top)) && text != "/usr/local/var" {
        return validate_chunk_directory(text);
    }

    validate_dedicated_path!(validate_chunk_directory, text, "/mnt/mfs1")
}

/// Validates a client's mount point like [`validate_mount_path`], but also allows `/mnt` itself,
/// which exists for this purpose.
pub fn validate_client_mount_path(text: &str) -> ValidationResult {
    if text == "/mnt" { Ok(()) } else { validate_mount_path(text) }
}

/// Validates the path of a device below `/dev`.
pub fn validate_device_path(text: &str) -> ValidationResult {
    let is_valid = text.strip_prefix("/dev/").is_some_and(|rest| {
        is_alphanumeric_or(rest, "/._-+:@=")
            && rest.split('/').all(|c| !c.is_empty() && c != "." && c != "..")
    });
    require_valid(is_valid, "write a device under /dev, e.g. /dev/sdb or /dev/disk/by-id/…")
}

/// Validates a relative directory, such as `mfs` or `moosefs/master`.
pub fn validate_relative_directory(text: &str) -> ValidationResult {
    require_valid(
        validate_path(&format!("/{text}")).is_ok() && !text.is_empty(),
        "a directory below the mount point, of letters, digits and `. _ - + @ =`, not beginning \
         with `/`",
    )
}

/// Validates the name of a network interface, which the kernel limits to 15 characters (IFNAMSIZ).
pub fn validate_interface_name(text: &str) -> ValidationResult {
    require_valid(
        !text.is_empty() && text.len() <= 15 && is_alphanumeric_or(text, "._-@:"),
        "an interface name has at most 15 letters, digits and `. _ - @ :`",
    )
}

/// Validates an SSH login name.
pub fn validate_login_name(text: &str) -> ValidationResult {
    require_valid(
        !text.is_empty()
            && text.len() <= 64
            && is_alphanumeric_or(text, "._-@\\$")
            && !text.starts_with('-'),
        "a login name has letters, digits and `. _ - @`",
    )
}

/// Validates a host name or an IP address without a port.
pub fn validate_host(text: &str) -> ValidationResult {
    let address = text.parse::<std::net::IpAddr>().is_ok();
    require_valid(
        address || validate_host_name(text).is_ok(),
        "write a host name or an address; set the port with `port:`",
    )
}

/// Parses and validates `[user@]host[:port]`.
pub fn parse_ssh_destination(text: &str) -> Result<ConnectionTarget, &'static str> {
    let is_valid = |to: &ConnectionTarget| {
        to.user.as_deref().is_none_or(|user| validate_login_name(user).is_ok())
            && validate_host(&to.host).is_ok()
    };
    ssh::parse_destination(text).filter(is_valid).ok_or("write [user@]host[:port]")
}

/// Validates `user` or `user:group`, given by name or number.
pub fn validate_owner(text: &str) -> ValidationResult {
    let name = |n: &str| {
        !n.is_empty() && n.len() <= 32 && is_alphanumeric_or(n, "._-") && !n.starts_with('-')
    };
    let is_valid = text.split_once(':').map_or_else(|| name(text), |(u, g)| name(u) && name(g));
    require_valid(is_valid, "write user:group or uid:gid")
}

/// Validates the key of a daemon setting, which consists of capitals, digits and underscores.
pub fn validate_setting_key(text: &str) -> ValidationResult {
    let is_valid = !text.is_empty()
        && text.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_');
    require_valid(is_valid, "settings are written in capitals, digits and `_`, e.g. WORKERS_MAX")
}

/// Validates the value of a daemon setting. It must not be empty, have surrounding whitespace or
/// contain `#`, which would start a comment.
pub fn validate_setting_value(text: &str) -> ValidationResult {
    require_valid(
        !text.contains('#') && text.trim() == text && !text.is_empty(),
        "a value is one line without `#`, and not blank",
    )
}

/// Validates a URL that must fit into a package manager's source line.
pub fn validate_repository_url(text: &str) -> ValidationResult {
    let rest =
        ["http://", "https://", "file:///", "ftp://"].iter().find_map(|s| text.strip_prefix(s));
    require_valid(
        rest.is_some_and(|r| !r.is_empty() && is_alphanumeric_or(r, "-._~:/?@!$&()*+,;=%")),
        "write http://host/path, https://… or file:///…",
    )
}

/// Validates the HTTP or HTTPS URL of a webhook.
pub fn validate_webhook_url(text: &str) -> ValidationResult {
    let rest = ["http://", "https://"].iter().find_map(|s| text.strip_prefix(s));
    require_valid(
        rest.is_some_and(|r| !r.is_empty() && is_alphanumeric_or(r, "-._~:/?@!$&()*+,;=%#")),
        "a webhook is an http:// or https:// address on one line",
    )
}

/// Validates a plain mail address of the form `user@host`.
pub fn validate_mail_address(text: &str) -> ValidationResult {
    let is_valid = text.split_once('@').is_some_and(|(user, host)| {
        !user.is_empty()
            && !user.starts_with('-')
            && is_alphanumeric_or(user, "._%+-=")
            && validate_host_name(host).is_ok()
    });
    require_valid(is_valid, "write a plain address, user@host")
}

/// Validates the name of an apt suite or component.
pub fn validate_apt_name(text: &str) -> ValidationResult {
    require_valid(
        !text.is_empty() && is_alphanumeric_or(text, "._-/+~"),
        "use letters, digits and `. _ - / + ~`",
    )
}

/// Validates the characters of a mount option. fstab separates options with commas and fields with
/// whitespace. The operators are those of the expression in `mfspreflabels=`.
pub fn validate_mount_option(text: &str) -> ValidationResult {
    require_valid(
        !text.is_empty() && is_word_or(text, "._-+=:/@%;()[]*&|!~"),
        "an option cannot contain spaces, commas, quotes or `#`; write one list item per option",
    )
}

/// Validates the characters of an option of mfsexports.cfg.
pub fn validate_export_option(text: &str) -> ValidationResult {
    require_valid(
        !text.is_empty() && is_word_or(text, "._-+=:@"),
        "an option cannot contain spaces, quotes or `#`; write one list item per option",
    )
}

/// Parses the address of a machine, with the prefix length that `ip address` prints after it, if
/// there is one. The first and the last address of a network belong to no machine.
pub fn parse_host_address(text: &str) -> Option<(Ipv4Addr, Option<u8>)> {
    let Some((address, prefix)) = text.split_once('/') else {
        return Some((text.parse().ok()?, None));
    };
    let network = Ipv4Net::new(address.parse().ok()?, prefix.parse().ok()?).ok()?;

    let is_reserved = network.prefix_len() < 31
        && [network.network(), network.broadcast()].contains(&network.addr());
    (!is_reserved && network.prefix_len() > 0).then(|| (network.addr(), Some(network.prefix_len())))
}

/// Parses a network in the notation of mfsexports.cfg and mfstopology.cfg, and returns its first
/// and last address.
pub fn parse_network_range(text: &str) -> Option<(u32, u32)> {
    if text == "*" {
        return Some((0, u32::MAX));
    }
    let address = |t: &str| t.parse::<Ipv4Addr>().ok();
    let (first, last) = if let Some((from, to)) = text.split_once('-') {
        (address(from)?, address(to)?)
    } else if let Some((inside, prefix)) = text.split_once('/') {
        let network = match prefix.parse::<u8>() {
            Ok(bits) if is_alphanumeric_or(prefix, "") => Ipv4Net::new(address(inside)?, bits),
            Ok(_) => return None,
            Err(_) => Ipv4Net::with_netmask(address(inside)?, address(prefix)?),
        };
        let network = network.ok()?;
        (network.network(), network.broadcast())
    } else {
        (address(text)?, address(text)?)
    };
    (first <= last).then_some((first.into(), last.into()))
}

/// Formats addresses as the fewest networks of the form `address` or `from-to`, in ascending order.
pub fn format_ranges(addresses: impl Iterator<Item = Ipv4Addr>) -> Vec<String> {
    let mut addresses = Vec::from_iter(addresses);
    addresses.sort_unstable();
    addresses.dedup();

    let runs = addresses.chunk_by(|a, b| a.to_bits() + 1 == b.to_bits());
    runs.map(|run| format_range(run[0], run[run.len() - 1])).collect()
}

/// Formats a range of addresses in the notation of mfsexports.cfg.
pub fn format_range(first: Ipv4Addr, last: Ipv4Addr) -> String {
    if first == last { first.to_string() } else { format!("{first}-{last}") }
}

/// Returns whether `text` consists only of printable ASCII characters other than the space and
/// those in `forbidden`.
fn is_printable_without(text: &str, forbidden: &str) -> bool {
    text.chars().all(|c| c.is_ascii_graphic() && !forbidden.contains(c))
}

/// Validates DRBD's `shared-secret`, which is written in double quotes. The kernel's field has 64
/// bytes, including the terminator.
pub fn validate_drbd_secret(text: &str) -> ValidationResult {
    require_valid(
        (1..=63).contains(&text.len()) && is_printable_without(text, "\"\\"),
        "a DRBD secret has 1 to 63 printable ASCII characters, no blanks, `\"` or `\\`; `openssl \
         rand -hex 24` gives one",
    )
}

/// Validates an `AUTH_CODE`. It is the rest of a line in a `.cfg` file, where `#` starts a comment.
pub fn validate_auth_code(text: &str) -> ValidationResult {
    require_valid(
        text.len() <= 255 && is_printable_without(text, "#"),
        "an AUTH_CODE has printable ASCII characters, no blanks and no `#`",
    )
}

/// Validates a password for mfsexports.cfg and for mfsmount's options, both of which separate
/// options with commas. It may be written as a digest.
pub fn validate_export_password(text: &str) -> ValidationResult {
    if text.starts_with(DIGEST_PREFIX) {
        return require_valid(
            matches!(ExportPassword::parse(text), ExportPassword::Digest(_)),
            "the digest of a password has 32 hexadecimal digits, as md5sum prints them",
        );
    }

    require_valid(
        (1..=255).contains(&text.len()) && is_printable_without(text, ",#\"\\"),
        "an export password has 1 to 255 printable ASCII characters, no blanks, commas, `#`, `\"` \
         or `\\`: MooseFS would truncate the password",
    )
}

/// Validates a VRRP password. keepalived keeps only 8 characters and gives `"`, `!`, `#`, `$`, `@`,
/// `~`, `\` and braces a special meaning.
pub fn validate_vrrp_password(text: &str) -> ValidationResult {
    require_valid(
        text.len() <= 8,
        "keepalived uses only the first 8 characters: choose at most 8",
    )?;
    require_valid(
        is_printable_without(text, "\"'!#$@~\\{}"),
        "a VRRP password has letters, digits and simple punctuation, no blanks or any of `\" ' ! # \
         $ @ ~ \\ { }`",
    )
}

/// Validates the witness secret, which must also be safe in a shell assignment on the nodes.
pub fn validate_witness_secret(text: &str) -> ValidationResult {
    require_valid(
        (8..=128).contains(&text.len()) && is_alphanumeric_or(text, ".,_+/=:@%^~-"),
        "a witness secret has 8 to 128 letters, digits and `. , _ + / = : @ % ^ ~ -`",
    )
}

/// Validates the login name for a mail server. curl separates it from the password at the first
/// colon.
pub fn validate_smtp_user(text: &str) -> ValidationResult {
    require_valid(
        !text.is_empty() && text.len() <= 255 && !text.contains(':'),
        "an SMTP user name cannot contain a colon",
    )
}

/// Validates a bearer token (RFC 6750), which is a single word.
pub fn validate_bearer_token(text: &str) -> ValidationResult {
    require_valid(
        text.len() <= 4096 && is_printable_without(text, ""),
        "a token is one word of printable ASCII characters",
    )
}

/// Validates an HTTP header of the form `Name: value`.
pub fn validate_http_header(text: &str) -> ValidationResult {
    let is_valid = text.split_once(':').is_some_and(|(name, value)| {
        !name.is_empty()
            && is_alphanumeric_or(name, "!#$%&'*+-.^_`|~")
            && !value.trim().is_empty()
            && !value.chars().any(char::is_control)
    });
    require_valid(is_valid && text.len() <= 4096, "write `Name: value` on one line")
}

/// Validates that a text holds complete PEM certificates and no private key.
pub fn validate_certificates(text: &str) -> ValidationResult {
    let whole = text.matches("-----BEGIN CERTIFICATE-----").count();
    let is_valid = whole > 0
        && whole == text.matches("-----END CERTIFICATE-----").count()
        && !text.contains("PRIVATE KEY");
    require_valid(
        is_valid && text.is_ascii(),
        "write PEM: `-----BEGIN CERTIFICATE-----` … `-----END CERTIFICATE-----`, no private key",
    )
}

/// Validates a password without further restrictions: one line of at most 1024 bytes.
pub fn validate_password(text: &str) -> ValidationResult {
    require_valid(
        text.len() <= 1024 && !text.chars().any(char::is_control),
        "a password is one line; inside double quotes write `\\\\` for a backslash",
    )
}

/// Accepts a shell command, which may have several lines.
pub fn validate_shell_command(text: &str) -> ValidationResult {
    require_valid(!text.trim().is_empty() && !text.contains('\0'), "write a shell command")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_validated() {
        for good in ["node1", "a", "n-1.example.com", "3com"] {
            assert!(validate_host_name(good).is_ok(), "{good}");
        }
        for bad in [
            "",
            "-a",
            "a-",
            "a b",
            "a_b",
            "a..b",
            "10.0.0.1",
            "7",
            "é",
            &"a".repeat(64),
            "a;b",
            "a/b",
        ] {
            assert!(validate_host_name(bad).is_err(), "{bad}");
        }

        assert!(
            validate_node_name("cs_3").is_ok()
                && validate_node_name("_cs").is_err()
                && validate_node_name("1_2").is_ok()
        );
        assert!(
            validate_lvm_name("vgdrbr").is_ok()
                && validate_lvm_name("-x").is_err()
                && validate_lvm_name("a b").is_err()
                && validate_lvm_name("snapshot").is_err()
        );
        assert!(
            validate_drbd_resource_name("mfs").is_ok()
                && validate_drbd_resource_name("all").is_err()
                && validate_drbd_resource_name("1x").is_err()
        );
        assert!(
            validate_drbd_device("/dev/drbd0").is_ok()
                && validate_drbd_device("/dev/drbd").is_err()
                && validate_drbd_device("/dev/drbd256").is_err()
        );
        assert!(
            validate_mail_address("ops@example.com").is_ok()
                && validate_mail_address("ops").is_err()
                && validate_mail_address("-x@example.com").is_err()
        );
    }

    #[test]
    fn ssh_destinations_are_validated() {
        for good in ["gw", "root@gw.example:2222", "fd00::1", "[fd00::1]", "root@[fd00::1]:2222"] {
            assert!(parse_ssh_destination(good).is_ok(), "{good}");
        }
        for bad in [
            "",
            "-x",
            "a b",
            "@gw",
            "gw;x",
            "gw:0",
            "gw:x",
            "a,b",
            "fd00::1:65535",
            "[fd00::1",
            "[fd00::1]x",
        ] {
            assert!(parse_ssh_destination(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn paths_are_validated() {
        for good in ["/data/drbd", "/mnt/mfs1", "/"] {
            assert!(validate_path(good).is_ok(), "{good}");
        }
        for bad in [
            "", "data", "/a/../b", "/a//b", "/a/", "/a b", "/a#b", "/a,b", "/a\\040b", "/./a",
            "/a'b", "/a$b",
        ] {
            assert!(validate_path(bad).is_err(), "{bad}");
        }

        assert!(
            validate_mount_path("/mnt").is_err()
                && validate_mount_path("/etc/x").is_err()
                && validate_mount_path("/mnt/mfs").is_ok()
        );
        assert!(
            validate_client_mount_path("/mnt").is_ok()
                && validate_client_mount_path("/srv").is_err()
                && validate_client_mount_path("/mnt/mfs").is_ok()
        );
        assert!(
            validate_device_path("/dev/ubdb").is_ok()
                && validate_device_path("/dev/../etc").is_err()
                && validate_device_path("sdb").is_err()
        );
    }

    #[test]
    fn paths_may_have_the_letters_of_any_script() {
        let validators =
            [validate_chunk_path, validate_mount_path, validate_export_path, validate_mount_folder];

        for validate in validators {
            for good in ["/données", "/mnt/数据", "/srv/หน้า", "/srv/e\u{301}", "/mnt/pci-0:1~2"]
            {
                assert_eq!(validate(good), Ok(()), "{good}");
            }
            for bad in
                ["/a\u{3000}b", "/a\u{200b}", "/a\u{202e}b", "/a\u{fffd}", "/a\nb", "/é/../b"]
            {
                assert!(validate(bad).is_err(), "{bad:?}");
            }
        }
        assert!(validate_metadata_path("/données").is_err());
    }

    #[test]
    fn each_kind_of_path_has_the_characters_that_its_files_can_hold() {
        let validators =
            [validate_chunk_path, validate_mount_path, validate_mount_folder, validate_export_path];

        for (path, expected) in [
            ("/a b", [true, true, true, false]),
            ("/disk 1/chunks", [true, true, true, false]),
            ("/disk 1", [false, true, true, false]),
            ("/a /b", [false, true, true, false]),
            ("/a ", [false, false, false, false]),
            ("/R&D(1);'#*", [false, false, true, true]),
            ("/a，/b", [false, false, true, true]),
            ("/a,b", [false, false, false, true]),
            ("/a$b", [false, false, false, true]),
            (&format!("/{}", "数".repeat(20)), [true, false, true, true]),
        ] {
            assert_eq!(validators.map(|validate| validate(path).is_ok()), expected, "{path}");
        }
    }

    #[test]
    fn disk_limits_are_validated() {
        for good in ["1.5T", "-5GiB", "-0", "90%", "-2.5%", "=", "=1TiB", "=-1TiB", "=50%", "=-5%"]
        {
            assert_eq!(validate_disk_limit(good), Ok(()), "{good}");
        }
        for bad in ["", "-", "=-", "0GiB", "0%", "-0%", "101%", "5%B", "-=5%", "==", "=5", "5GiB="]
        {
            assert!(validate_disk_limit(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn networks_are_parsed_to_ranges() {
        let ip = |t: &str| t.parse::<Ipv4Addr>().map(u32::from).unwrap_or_default();
        assert_eq!(parse_network_range("*"), Some((0, u32::MAX)));
        assert_eq!(parse_network_range("10.0.0.7/24"), Some((ip("10.0.0.0"), ip("10.0.0.255"))));
        assert_eq!(
            parse_network_range("10.0.0.0/255.255.255.0"),
            Some((ip("10.0.0.0"), ip("10.0.0.255")))
        );
        assert_eq!(
            parse_network_range("10.0.0.1-10.0.0.9"),
            Some((ip("10.0.0.1"), ip("10.0.0.9")))
        );
        assert_eq!(parse_network_range("0.0.0.0/0"), Some((0, u32::MAX)));

        for bad in [
            "",
            "10.0.0",
            "10.0.0.1/33",
            "10.0.0.9-10.0.0.1",
            "host",
            "10.0.0.0/255.0.255.0",
            "10.0.0.0/+8",
        ] {
            assert_eq!(parse_network_range(bad), None, "{bad}");
        }
    }

    #[test]
    fn secrets_are_validated() {
        assert!(
            validate_vrrp_password("12345678").is_ok()
                && validate_vrrp_password("123456789").is_err()
        );
        assert!(
            validate_export_password("a,b").is_err()
                && validate_export_password("a b").is_err()
                && validate_export_password("a#b").is_err()
        );
        assert!(validate_auth_code("a#b").is_err() && validate_auth_code("a,b").is_ok());
    }

    #[test]
    fn chunks_may_be_below_the_prefix_of_a_source_build() {
        for path in ["/usr/local/mfs/chunks", "/usr/local/var/mfs/data", "/usr/local/chunks"] {
            assert_eq!(validate_chunk_path(path), Ok(()), "{path}");
        }
        for path in
            ["/usr/local", "/usr/local/", "/usr/local/var", "/usr/local/lib/x", "/usr/chunks"]
        {
            assert!(validate_chunk_path(path).is_err(), "{path}");
        }
    }
}
