//! Probes DRBD on a master: the kernel module, the resource and its backing volume. The entry points are [`drbd_probe`] and
//! [`parse_drbd_facts`].
//!
//! A healthy pair is recognized from `/proc` and `/sys` alone, or with DRBD 9 from `drbdsetup status`. Other programs run only if something
//! is wrong, so that a survey of a provisioned cluster stays quick.

use remote::shell;

use super::drbd_status::{self, DrbdResource, DrbdStatus};
use super::mount::BOUNDED_FUNCTION;
use super::{FactError, ShellProbe};
use crate::inventory::model::{Cluster, Node};

const NAME: &str = "drbd";

/// Generation identifiers of a volume whose metadata was just made and that never held data
/// (`UUID_JUST_CREATED` in the kernel's drbd.h), as `drbdadm get-gi` prints them.
const JUST_CREATED_GENERATION: &str = "0000000000000004:0000000000000000:";

/// What DRBD's backing volume contains.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum BackingContent {
    /// There is no such block device (not made yet, or inactive).
    #[default]
    Absent,
    /// A device without any signature.
    Blank,
    /// DRBD's metadata.
    Drbd,
    /// Something else, in `blkid`'s words: `xfs`, `LVM2_member`, `dos partition table`.
    Other(String),
    /// Not known, because the disk hangs or cannot be read.
    Unreadable,
}

/// The facts about DRBD on one master.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DrbdFacts {
    /// Resources as the kernel has them.
    pub status: DrbdStatus,
    /// Version of the module on disk, which may differ from the loaded one.
    pub module_on_disk: Option<String>,
    /// The newest installed kernel, if the next boot starts it and it lacks a module of the running kernel's DRBD major version.
    pub next_kernel_without_drbd: Option<String>,
    pub backing: BackingContent,
    /// Size of the backing volume in bytes.
    pub bytes: Option<u64>,
    /// The configuration files of other resources, which may belong to other applications.
    pub other_resource_files: Vec<String>,
    /// The content of those files, without secrets. Empty once the cluster's own resource has its file.
    pub other_resource_config: String,
    /// Generation identifiers (`drbdadm get-gi`). They are not probed while the pair is healthy.
    pub generation: Option<String>,
    /// The kernel's latest messages about a refused connection, newest last. Empty if the peers have connected since.
    pub kernel_log: Vec<String>,
}

impl DrbdFacts {
    /// Returns the status of the cluster's resource, or `None` if the kernel reports none.
    pub fn resource(&self, cluster: &Cluster) -> Option<&DrbdResource> {
        self.status.resource(&cluster.drbd.resource, cluster.drbd.minor())
    }

    /// Returns whether the backing volume never held data: it is absent or blank, or its DRBD metadata was just created. Returns `false`
    /// for metadata whose generation identifiers are unknown.
    pub fn is_fresh(&self) -> bool {
        match &self.generation {
            Some(generation) => generation.starts_with(JUST_CREATED_GENERATION),
            None => matches!(self.backing, BackingContent::Absent | BackingContent::Blank),
        }
    }

    /// Returns whether the loaded module, or else the one on disk, is DRBD 9 rather than 8. Returns `None` if neither version is known.
    pub fn is_drbd9(&self) -> Option<bool> {
        Some(!self.module_version()?.starts_with("8."))
    }

    /// Returns the version of the module that would be loaded next: the one on disk, or else the loaded one.
    pub fn installed_version(&self) -> Option<&str> {
        self.module_on_disk.as_deref().or(self.status.version.as_deref())
    }

    /// Returns the version of the loaded module, or else that of the module on disk.
    pub fn module_version(&self) -> Option<&str> {
        self.status.version.as_deref().or(self.module_on_disk.as_deref())
    }
}

/// Shell function `is_nine VOLUME`, which returns 0 if the volume ends with DRBD 9 metadata, 1 if not, and 2 if its end cannot be read. It
/// also sets `sectors`. `blkid` recognizes such metadata only since 2.34, and Enterprise Linux 8 has 2.32: there the volume looks blank, or
/// like the replicated content.
pub const IS_DRBD9_FUNCTION: &str = r#"is_nine() {
  sectors=$(blockdev --getsz "$1" 2>/dev/null) || return 2
  [ "$sectors" -gt 8 ] || return 1
  magic=$(dd if="$1" bs=4096 skip=$((sectors / 8 - 1)) count=1 2>/dev/null | od -An -tx1 -j60 -N4 2>/dev/null)
  [ -n "$magic" ] || return 2
  [ "$magic" = " 83 74 02 6d" ]
}
"#;

/// Builds the probe for DRBD on a master. Returns `None` for a node without metadata storage.
pub fn drbd_probe(cluster: &Cluster, node: &Node) -> Option<ShellProbe> {
    let storage = node.storage.as_ref()?;
    let drbd = &cluster.drbd;
    let args = [drbd.resource.clone(), drbd.minor().to_string(), storage.lv_path()];
    let script = format!("set -- {}\n{IS_DRBD9_FUNCTION}{BOUNDED_FUNCTION}{SCRIPT}", shell::shell_join(&args));
    Some(ShellProbe { name: NAME.to_owned(), script })
}

/// The probe's script, which prints sections that begin with `@name`. Its arguments are `$1` the resource, `$2` the minor and `$3` the
/// backing volume.
const SCRIPT: &str = r#"echo @proc; well=no nine=no
if [ -r /proc/drbd ]; then
  while IFS= read -r line; do
    printf '%s\n' "$line"
    case $line in 'version: 9'*) nine=yes ;; *" $2: cs:Connected "*" ds:UpToDate/UpToDate "*) well=yes ;; esac
  done </proc/drbd
fi
echo @available; modinfo -F version drbd 2>/dev/null
device=$(readlink -f "$3"); size=/sys/class/block/${device##*/}/size
echo @sectors; [ ! -b "$device" ] || [ ! -r "$size" ] || { read -r size <"$size" && echo "$size"; }
echo @others; for f in /etc/drbd.d/*.res; do [ ! -e "$f" ] || [ "$f" = "/etc/drbd.d/$1.res" ] || echo "$f"; done
if [ ! -e "/etc/drbd.d/$1.res" ]; then
  echo @defined; sed 's/shared-secret[[:space:]]*"[^"]*"//; s/shared-secret[^;]*//' /etc/drbd.d/*.res 2>/dev/null
fi
if [ $well = no ] && [ -r /proc/drbd ] && command -v drbdsetup >/dev/null; then
  echo @setup
  if [ $nine = yes ]; then
    # It waits for any command of DRBD that hangs, and before 9.1.21 and 9.2.10 not even SIGKILL ends it.
    if said=$(bounded 5 drbdsetup status --json); then
      printf '%s\n' "$said"
      # Without --verbose it has a word for connection and replication only where something is amiss.
      case $(timeout 5 drbdsetup status "$1" 2>/dev/null) in
      *connection:* | *replication:*) ;;
      *' disk:UpToDate'*peer-disk:UpToDate*) well=yes ;;
      esac
    fi
  fi
fi
# Debian's kernels have 8.4 themselves, which is loaded where 9 was not built for them.
generation() {
  module=$(modinfo -k "$1" -F version drbd 2>/dev/null) || return
  case $module in 9*) echo 9 ;; *) echo 8 ;; esac
}
# Nothing is started where no kernel's image is newer than that of the running one. grubby tells whether somebody chose that one to stay.
read -r running </proc/sys/kernel/osrelease; newest=/boot/vmlinuz-$running
for image in /boot/vmlinuz-[1-9]*; do [ ! "$image" -nt "$newest" ] || newest=$image; done
newest=${newest#/boot/vmlinuz-}
if [ "$newest" != "$running" ] && [ "$(printf '%s\n' "$running" "$newest" | sort -V | tail -n 1)" = "$newest" ] &&
  now=$(generation "$running") && [ "$(generation "$newest")" != "$now" ] &&
  [ "$(grubby --default-kernel 2>/dev/null)" != "/boot/vmlinuz-$running" ]; then
  echo @next-without; echo "$newest"
fi
if [ $well = yes ]; then
  echo @backing; echo drbd
  return 0
fi
echo @backing; looked=0
if [ -b "$device" ]; then
  # A disk that hangs is not asked twice, and is nothing to make anew.
  type=$(bounded 10 blkid -p -o value -s TYPE "$device"); looked=$?
  [ $looked -ge 124 ] || table=$(blkid -p -o value -s PTTYPE "$device" 2>/dev/null)
  if [ $looked -ge 124 ]; then echo 'no answer'
  elif [ "$type" != drbd ] && is_nine "$device"; then echo drbd
  elif [ -n "$type" ]; then echo "$type"
  elif [ -n "$table" ]; then echo "$table partition table"
  # blkid finds nothing on a disk that it cannot read.
  elif is_nine "$device"; [ $? -ne 1 ]; then echo 'no answer'
  else blkid -p "$device" >/dev/null 2>&1; case $? in 2) echo blank ;; *) echo 'several signatures' ;; esac
  fi
fi
if [ -e "/etc/drbd.d/$1.res" ] && command -v drbdadm >/dev/null; then
  # Read by people alone, in support bundles.
  echo @objection; timeout 5 drbdadm sh-dev "$1" 2>&1 >/dev/null
  echo @generation; [ $looked -ge 124 ] || bounded 5 drbdadm get-gi "$1"
fi
echo @kernel
# Other resources are refused, and agree, by themselves.
dmesg 2>/dev/null | grep -E "drbd $1[:/ ]|drbd$2[: ]" |
  grep -E -e 'Authentication of peer failed|size is too small|Split-Brain detected|[Uu]nrelated data|incompatible ' \
    -e 'cram-hmac|expected AuthChallenge|Peer authenticated' | tail -n 3
return 0
"#;

/// Parses the output of [`drbd_probe`].
pub fn parse_drbd_facts(output: &str) -> Result<DrbdFacts, FactError> {
    if !output.starts_with("@proc") {
        return Err(FactError::new(NAME, "the section @proc", output));
    }
    let section = |name: &str| {
        let mut lines = output.lines().skip_while(|l| l.strip_prefix('@') != Some(name));
        lines.next()?;
        let body: Vec<&str> = lines.take_while(|l| !l.starts_with('@')).collect();
        Some(body.join("\n")).filter(|t| !t.trim().is_empty())
    };
    let line = |name: &str| section(name).and_then(|t| t.lines().next().map(|l| l.trim().to_owned()));
    let status = drbd_status::parse_drbd_status(&section("proc").unwrap_or_default(), &section("setup").unwrap_or_default())?;
    let sectors = line("sectors").map(|s| s.parse::<u64>().map_err(|_| FactError::new(NAME, "a number of sectors", &s))).transpose()?;
    let backing = match line("backing").as_deref() {
        None => BackingContent::Absent,
        Some("blank") => BackingContent::Blank,
        Some("drbd") => BackingContent::Drbd,
        Some("no answer") => BackingContent::Unreadable,
        Some(other) => BackingContent::Other(other.to_owned()),
    };
    Ok(DrbdFacts {
        status,
        module_on_disk: line("available"),
        next_kernel_without_drbd: line("next-without"),
        backing,
        bytes: sectors.map(|s| s * 512),
        other_resource_files: section("others").map(|t| t.lines().map(str::to_owned).collect()).unwrap_or_default(),
        other_resource_config: section("defined").unwrap_or_default(),
        generation: line("generation"),
        kernel_log: section("kernel").map(|t| unresolved_refusals(&t)).unwrap_or_default(),
    })
}

/// Returns the kernel log lines about refused connections since the last successful handshake or resolved split brain.
///
/// `Peer authenticated` is logged before sizes and generations are compared (drbd_receiver.c). A resolved split brain is logged with
/// `solved.` or `resolved.`, an unresolved one with `unresolved,`.
fn unresolved_refusals(log: &str) -> Vec<String> {
    let is_resolution = |line: &str| line.contains("Peer authenticated") || line.contains("solved.");
    let lines: Vec<&str> = log.lines().collect();
    let since = lines.iter().rposition(|line| is_resolution(line)).map_or(0, |at| at + 1);
    // A connection that broke during authentication (`failed, trying again`) is not a refusal.
    lines.iter().skip(since).filter(|line| !line.contains("trying again")).map(|line| (*line).to_owned()).collect()
}

#[cfg(test)]
#[path = "drbd/tests.rs"]
mod tests;
