//! DRBD on a master, and what lies under it: module, resource, backing volume.
//!
//! A healthy pair is told by `/proc` and `/sys` alone, one of DRBD 9 by `drbdsetup status`; other programs are asked only
//! where something is wrong, so that a survey of a finished cluster stays quick.

use super::drbd_status::{self, DrbdResource, DrbdStatus};
use super::mount::BOUNDED;
use super::{FactError, Question};
use crate::inventory::model::{Cluster, Node};
use crate::remote::shell;

const NAME: &str = "drbd";

/// Generation identifiers of a volume whose metadata was just made and that never held data
/// (`UUID_JUST_CREATED` in the kernel's drbd.h), as `drbdadm get-gi` prints them.
const JUST_CREATED: &str = "0000000000000004:0000000000000000:";

/// What lies on the backing volume.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Backing {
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

/// DRBD's facts of one master.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Drbd {
    /// Resources as the kernel has them.
    pub status: DrbdStatus,
    /// Version of the module on disk: another one may have been installed beside the one that runs.
    pub available: Option<String>,
    /// The newest kernel installed, where the next boot starts it, and it has no module of the DRBD that the running one has.
    pub next_without: Option<String>,
    pub backing: Backing,
    /// Size of the backing volume in bytes.
    pub bytes: Option<u64>,
    /// Files of other resources, which may be other people's.
    pub others: Vec<String>,
    /// What these files say, without secrets; empty once the cluster's own resource has its file.
    pub defined: String,
    /// Generation identifiers (`drbdadm get-gi`); not asked when all is well.
    pub generation: Option<String>,
    /// The kernel's last words about a refused connection, newest last; none when the peers have agreed since.
    pub kernel_log: Vec<String>,
}

impl Drbd {
    /// The cluster's resource in the kernel.
    pub fn resource(&self, cluster: &Cluster) -> Option<&DrbdResource> {
        self.status.resource(&cluster.drbd.resource, cluster.drbd.minor())
    }

    /// Whether the backing volume never held data: it has no metadata, or metadata just made. Not where nobody could read its generation.
    pub fn is_fresh(&self) -> bool {
        match &self.generation {
            Some(generation) => generation.starts_with(JUST_CREATED),
            None => matches!(self.backing, Backing::Absent | Backing::Blank),
        }
    }

    /// Whether DRBD is of generation 9, by the module loaded or on disk; `None` when neither is known.
    pub fn is_nine(&self) -> Option<bool> {
        Some(!self.module()?.starts_with("8."))
    }

    /// Version of the module that the next load takes: of the one on disk, where that may be another one than runs.
    pub fn installed(&self) -> Option<&str> {
        self.available.as_deref().or(self.status.version.as_deref())
    }

    /// Version of the module that runs, else of the one on disk.
    pub fn module(&self) -> Option<&str> {
        self.status.version.as_deref().or(self.available.as_deref())
    }
}

/// Shell function `is_nine VOLUME`: 0 when metadata of DRBD 9 end it, 1 when not, 2 when its end cannot be read;
/// sets `sectors`. `blkid` knows them since 2.34, and Enterprise
/// Linux 8 has 2.32: there such a volume looks blank, or like what DRBD replicates.
pub const IS_NINE: &str = r#"is_nine() {
  sectors=$(blockdev --getsz "$1" 2>/dev/null) || return 2
  [ "$sectors" -gt 8 ] || return 1
  magic=$(dd if="$1" bs=4096 skip=$((sectors / 8 - 1)) count=1 2>/dev/null | od -An -tx1 -j60 -N4 2>/dev/null)
  [ -n "$magic" ] || return 2
  [ "$magic" = " 83 74 02 6d" ]
}
"#;

/// Asks a master; other nodes have nothing to say.
pub fn ask(cluster: &Cluster, node: &Node) -> Option<Question> {
    let storage = node.storage.as_ref()?;
    let drbd = &cluster.drbd;
    let words = [drbd.resource.clone(), drbd.minor().to_string(), storage.lv_path()];
    let script = format!("set -- {}\n{IS_NINE}{BOUNDED}{SCRIPT}", shell::join(&words));
    Some(Question { name: NAME.to_owned(), script })
}

/// Sections `@name` with lines; `$1` resource, `$2` minor, `$3` volume.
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

pub fn parse(answer: &str) -> Result<Drbd, FactError> {
    if !answer.starts_with("@proc") {
        return Err(FactError::new(NAME, "the section @proc", answer));
    }
    let section = |name: &str| {
        let mut lines = answer.lines().skip_while(|l| l.strip_prefix('@') != Some(name));
        lines.next()?;
        let body: Vec<&str> = lines.take_while(|l| !l.starts_with('@')).collect();
        Some(body.join("\n")).filter(|t| !t.trim().is_empty())
    };
    let line = |name: &str| section(name).and_then(|t| t.lines().next().map(|l| l.trim().to_owned()));
    let status = drbd_status::parse(&section("proc").unwrap_or_default(), &section("setup").unwrap_or_default())?;
    let sectors = line("sectors").map(|s| s.parse::<u64>().map_err(|_| FactError::new(NAME, "a number of sectors", &s))).transpose()?;
    let backing = match line("backing").as_deref() {
        None => Backing::Absent,
        Some("blank") => Backing::Blank,
        Some("drbd") => Backing::Drbd,
        Some("no answer") => Backing::Unreadable,
        Some(other) => Backing::Other(other.to_owned()),
    };
    Ok(Drbd {
        status,
        available: line("available"),
        next_without: line("next-without"),
        backing,
        bytes: sectors.map(|s| s * 512),
        others: section("others").map(|t| t.lines().map(str::to_owned).collect()).unwrap_or_default(),
        defined: section("defined").unwrap_or_default(),
        generation: line("generation"),
        kernel_log: section("kernel").map(|t| refusals(&t)).unwrap_or_default(),
    })
}

/// What was refused since the peers last agreed. `Peer authenticated` comes before sizes and generations are compared
/// (drbd_receiver.c); a split brain that is healed is told as `solved.` or `resolved.`, one that is not as `unresolved,`.
fn refusals(log: &str) -> Vec<String> {
    let over = |line: &str| line.contains("Peer authenticated") || line.contains("solved.");
    let lines: Vec<&str> = log.lines().collect();
    let since = lines.iter().rposition(|line| over(line)).map_or(0, |at| at + 1);
    // A line that broke off while they compared their secrets is no refusal: `failed, trying again`.
    lines.iter().skip(since).filter(|line| !line.contains("trying again")).map(|line| (*line).to_owned()).collect()
}

#[cfg(test)]
#[path = "drbd/tests.rs"]
mod tests;
