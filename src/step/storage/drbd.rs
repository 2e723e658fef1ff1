//! DRBD under the metadata volume: module, configuration, metadata, connection, first synchronisation.

mod convert;
mod sync;
#[cfg(test)]
mod tests;
mod volume;

pub use convert::is_due;
pub use sync::{received, wait_in_sync};
pub use volume::{FIND_DISK, has_data, lacks_newest};

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::fact::HostFacts;
use crate::fact::drbd_versions::{self, BRIDGE};
use crate::fact::handmade::block::{self, Resource};
use crate::fact::system::Family;
use crate::fact::takeover::known_address;
use crate::inventory::layout::SIGNATURE;
use crate::inventory::layout::takeover as at;
use crate::inventory::model::{Cluster, Node};
use crate::inventory::secret::Secret;
use crate::step::config::file::{self, ManagedFile};
use crate::step::config::template;
use crate::step::{Action, Outcome, Refusal, StepDef, View, facts_of};

pub const STEPS: &[StepDef] = &[
    StepDef { name: "drbd-module", about: "DRBD's kernel module is loaded, now and at boot", plan: module },
    StepDef { name: "drbd-config", about: "DRBD's configuration, the same on both masters", plan: |view| config(view).into() },
    StepDef { name: "drbd-metadata", about: "DRBD's metadata on an empty volume", plan: volume::metadata },
    StepDef { name: "drbd-up", about: "The resource is up and connected to its peer", plan: volume::up },
    StepDef { name: "drbd-connected", about: "Both sides are up and connected", plan: volume::connected },
    StepDef { name: "drbd-first-sync", about: "One side has the data, may write, and sends them to the other", plan: sync::first },
    StepDef { name: "drbd-primary", about: "The active node is primary until the takeover decides", plan: sync::primary },
    StepDef { name: "drbd-release", about: "The standby's copy and module of DRBD 8.4 make way for DRBD 9", plan: convert::release },
    StepDef { name: "drbd-compared", about: "The new copy is the same as the other one", plan: convert::compared },
];

const LOAD: &str = include_str!("../../../playbooks/files/drbd-load.sh");
const CONF: &str = include_str!("../../../playbooks/files/drbd.conf");
const COMMON: &str = include_str!("../../../playbooks/files/drbd-global_common.conf");
const RESOURCE: &str = include_str!("../../../playbooks/files/drbd-mfs.res");
/// multipathd before 0.8.5 (Ubuntu 20.04, Enterprise Linux 7) opens DRBD's devices, too, and keeps them open.
const NO_MULTIPATH: &str =
    "# Written by mfsctl. What multipathd holds open cannot become secondary.\nblacklist {\n    devnode \"^drbd[0-9]\"\n}\n";
/// A multipathd that does not run reads it when it starts.
const RELOAD_MULTIPATH: &str = "! systemctl -q is-active multipathd.service || systemctl reload multipathd.service";

/// Shell function `state MINOR RESOURCE`: prints `cs:… ro:…/… ds:…/…` for either generation. Generation 9
/// tells them one by one, and the peer's role only in its status, as long as it is connected.
const STATE: &str = r#"
state() {
  line=$(sed -n "s/^ *$1: \(cs:.*\)/\1/p" /proc/drbd 2>/dev/null)
  if [ -z "$line" ] && ! grep -q '^version: 8' /proc/drbd 2>/dev/null; then
    peer=$(drbdsetup status "$2" | sed -n '1d; s/.* role:\([A-Za-z]*\).*/\1/p')
    line="cs:$(drbdadm cstate "$2") ro:$(drbdadm role "$2")/${peer:-Unknown} ds:$(drbdadm dstate "$2") "
  fi
  printf '%s\n' "$line"
}
"#;

/// `sh -c` with [`STATE`] and the given body; `$1` is the minor, `$2` the resource.
pub(in crate::step) fn with_state(cluster: &Cluster, body: &str) -> Vec<String> {
    let drbd = &cluster.drbd;
    vec!["sh".into(), "-c".into(), format!("{STATE}{body}"), "mfsctl".into(), drbd.minor().to_string(), drbd.resource.clone()]
}

/// Takes the resource down, and stops the host where this side is Primary.
fn take_down(cluster: &Cluster, program: &str) -> Action {
    let (name, not_primary) = (&cluster.drbd.resource, r#"case $(state "$1" "$2") in *ro:Primary*) exit 1 ;; esac"#);
    Action::run(format!("take resource {name} down"), [program, "down", name]).require("not primary", with_state(cluster, not_primary))
}

/// Whether the peers run DRBD 9: by the module found, else by what the distribution offers
/// (its kernel's 8.4 on Debian and Ubuntu, kmod-drbd84 on EL7, generation 9 from EL8 on).
fn is_nine(view: &View) -> bool {
    view.facts.drbd.is_nine().unwrap_or(view.facts.system.os.family() == Some(Family::Dnf))
}

fn module(view: &View) -> Outcome {
    // XFS too: where modules cannot be loaded after the boot, a standby could not mount the volume. Nor would DRBD 9 reach its peer there.
    let modules = if is_nine(view) { "drbd\ndrbd_transport_tcp\nxfs\n" } else { "drbd\nxfs\n" };
    let file = ManagedFile::new(at::DRBD_MODULES_LOAD, modules);
    if let Some(refusal) = older_than_before(view).or_else(|| earlier_packages(view)).or_else(|| apart(view)) {
        return Outcome::Refused(refusal);
    }
    let version = view.facts.drbd.status.version.as_deref();
    let mut load = Vec::new();
    if version.is_none() {
        load.push(Action::run("load the kernel module drbd", ["sh", "-s"]).input(LOAD));
        load.push(Action::run("check that there is a package with it for this kernel", ["test", "-r", "/proc/drbd"]));
    }
    let actions = file::ensure(view, file).map(|write| write.into_iter().chain(load));
    Outcome::planned(actions, format!("module {} is loaded, now and at boot", version.unwrap_or_default()))
}

/// Debian's kernels have DRBD 8.4 themselves. It is loaded where that of 9 was not built for a new kernel, and finds no metadata on the
/// volume: nobody must be led to make new ones.
fn older_than_before(view: &View) -> Option<Refusal> {
    let text = view.facts.files.content(&at::drbd_resource(view.cluster)).filter(|text| text.contains(SIGNATURE))?;
    (view.facts.drbd.is_nine() == Some(false) && !node_ids(text, &view.cluster.drbd.resource).is_empty()).then(|| Refusal {
        found: format!("{} had DRBD 9, and the kernel that runs there has only 8.4, which cannot read the volume", view.node.name),
        fix: "run `apt-get install linux-headers-$(uname -r) && dkms autoinstall` there and reboot it; or boot the earlier kernel"
            .to_owned(),
    })
}

/// What an upgrade of the system from Enterprise Linux 8 leaves: ELRepo's next packages have other names, and share files with these, which
/// have no module for the new kernel.
pub fn earlier_packages(view: &View) -> Option<Refusal> {
    let (name, facts) = (&view.node.name, view.facts);
    let is_earlier = |package: &&str| facts.packages.version(package).is_some_and(|version| version.contains(".el8"));
    let old: Vec<&str> = ["drbd90-utils", "kmod-drbd90"].into_iter().filter(is_earlier).collect();
    let is_left = !old.is_empty() && facts.system.os.major() > 8 && facts.drbd.status.version.is_none();
    is_left.then(|| Refusal {
        found: format!("{} on {name} are for Enterprise Linux 8: DRBD does not run with them", old.join(" and ")),
        fix: format!(
            "run `dnf remove {}` there, then `mfsctl provision --limit {name}`, which installs the present ones; the volume stays as it is",
            old.join(" ")
        ),
    })
}

/// Modules that refuse each other look like a split brain as soon as they are to connect.
pub fn apart(view: &View) -> Option<Refusal> {
    let module = |master: &Node| facts_of(view.state, &master.name).and_then(|facts| facts.drbd.module());
    let found = drbd_versions::apart(view.cluster.masters().map(|master| (master.name.as_str(), [module(master), None])))?;
    Some(Refusal { found, fix: BRIDGE.to_owned() })
}

fn config(view: &View) -> Result<Outcome, Refusal> {
    let (name, hostname, port) = (&view.node.name, &view.facts.system.hostname, view.cluster.drbd.port);
    if hostname != name {
        return Err(Refusal {
            found: format!("`uname -n` says {hostname}, the inventory says {name}: DRBD needs the same name in both"),
            fix: "`mfsctl provision --only names` says which of the two to change".to_owned(),
        });
    }
    // DRBD's own socket is the kernel's: it has no process.
    let mut listeners = view.facts.network.listeners.iter().filter(|l| l.port == port);
    if let Some((process, pid)) = listeners.find_map(|l| Some((l.process.as_ref()?, l.pid?))) {
        return Err(Refusal {
            found: format!("port {port} of {name} is used by {process} (pid {pid})"),
            fix: "stop that process, or set another drbd.port in the inventory".to_owned(),
        });
    }
    replaced(view).or_else(|| in_common(view)).or_else(|| taken(view)).or_else(|| moved(view)).map_or(Ok(()), Err)?;
    let mut actions = file::actions(view, files(view)?)?;
    if !actions.is_empty() {
        let packaged = [at::DRBD_CONF, at::DRBD_COMMON].into_iter().filter_map(|path| file::set_packaged_aside(view, path));
        actions.splice(0..0, packaged);
        let resource = &view.cluster.drbd.resource;
        let check = Action::run(format!("check that resource {resource} is defined for this host"), ["drbdadm", "sh-dev", resource]);
        actions.push(check);
    }
    actions.extend(without_multipath(view)?);
    Ok(Outcome::from_actions(actions, "up to date, the same on both masters"))
}

/// Makes multipathd, where it is installed, leave DRBD's devices alone: a master that cannot become secondary fences itself.
fn without_multipath(view: &View) -> Result<Vec<Action>, Refusal> {
    if !["multipath-tools", "device-mapper-multipath"].iter().any(|name| view.facts.packages.has(name)) {
        return Ok(Vec::new());
    }
    let file = ManagedFile::new(at::MULTIPATH_CONF, NO_MULTIPATH).marks(at::MARK_MULTIPATH);
    let mut actions: Vec<Action> = file::ensure(view, file)?.into_iter().collect();
    if !actions.is_empty() || view.pending.contains(at::MARK_MULTIPATH) {
        let reload = Action::run("make multipathd close DRBD's devices", ["sh", "-c", RELOAD_MULTIPATH]);
        actions.push(reload.clears(at::MARK_MULTIPATH));
    }
    Ok(actions)
}

/// A resource of others in a file that mfsctl rewrites.
fn replaced(view: &View) -> Option<Refusal> {
    [at::DRBD_CONF, at::DRBD_COMMON].into_iter().find_map(|path| {
        let defined = block::drbd(view.facts.files.content(path)?);
        let other = defined.into_iter().map(|r| r.name).find(|name| *name != view.cluster.drbd.resource)?;
        Some(Refusal {
            found: format!("{path} defines the DRBD resource {other}, and mfsctl must replace that file"),
            fix: format!("move that resource to a file of its own, /etc/drbd.d/{other}.res, on every host that has it"),
        })
    })
}

/// Settings for all resources, in the file that mfsctl rewrites: those of others would lose them when they are next brought up.
fn in_common(view: &View) -> Option<Refusal> {
    let (others, name, path) = (&view.facts.drbd.others, &view.node.name, at::DRBD_COMMON);
    if view.options.adopting || others.is_empty() {
        return None;
    }
    let lost = block::other_settings(view.facts.files.content(path).filter(|text| !text.contains("Written by mfsctl"))?);
    (!lost.is_empty()).then(|| Refusal {
        found: format!("{path} on {name} has settings for all DRBD resources, and mfsctl must replace it: {}", lost.join("; ")),
        fix: format!("move what they need into {}, on every host that has them, and delete it in {path}", others.join(", ")),
    })
}

/// A resource of others that has the device, or the address and port, of ours. With both defined drbdadm refuses every command, and theirs
/// would not come up at the next boot.
fn taken(view: &View) -> Option<Refusal> {
    let (drbd, node) = (&view.cluster.drbd, view.node);
    if view.options.adopting {
        return None;
    }
    if let Some(before) = renamed(view) {
        return Some(Refusal {
            found: format!("the DRBD resource of this cluster is {before} on {}, the inventory says {}", node.name, drbd.resource),
            fix: format!("set drbd.resource to {before} in the inventory: a resource in use keeps its name"),
        });
    }
    let address = format!("{}:{}", node.address, drbd.port);
    let (other, what) = block::user_of(&view.facts.drbd.defined, &node.name, drbd.minor(), &address)?;
    let keys = if other == drbd.resource { "drbd.resource, drbd.device and drbd.port" } else { "drbd.device and drbd.port" };
    Some(Refusal {
        found: format!("the DRBD resource {other} on {} uses {what} already", node.name),
        fix: format!(
            "if it is that of a MooseFS cluster built by hand, take that over with `mfsctl adopt`; otherwise set another {keys} in the \
             inventory (/dev/drbd1 and 7789, for example)"
        ),
    })
}

/// The name that the takeover here knows the cluster's resource by, where that still has its file and the inventory another name.
fn renamed<'a>(view: &View<'a>) -> Option<&'a str> {
    let before = file::assigned(view.facts.files.content(at::HA_CONF)?, "RESOURCE=")?;
    let is_there = || block::drbd(&view.facts.drbd.defined).iter().any(|resource| resource.name == before);
    (before != view.cluster.drbd.resource && is_there()).then_some(before)
}

/// Another volume in the inventory than the one with the data, which DRBD uses. `drbdadm create-md` refuses the new one meanwhile, and with
/// its name in the file both masters would come back from a power cut without data.
fn moved(view: &View) -> Option<Refusal> {
    let (node, wanted) = (view.node, view.node.storage.as_ref()?);
    let defined = block::drbd(view.facts.files.content(&at::drbd_resource(view.cluster))?);
    let own = defined.iter().flat_map(|resource| &resource.hosts).find(|host| host.name == node.name)?;
    let (vg, lv) = block::volume(own.disk.as_deref()?).filter(|(vg, lv)| *vg != wanted.vg || *lv != wanted.lv)?;
    let is_there = view.facts.blocks.lvs.iter().any(|found| found.vg == vg && found.name == lv);
    (is_there && volume::attached(view.cluster, view.facts)).then(|| Refusal {
        found: format!("the metadata on {} are on /dev/{vg}/{lv}, the inventory says {}", node.name, wanted.lv_path()),
        fix: "put the earlier vg and lv back in the inventory; to use another disk: `mfsctl docs replace master disk`".to_owned(),
    })
}

/// By which secret resources of others connect that have none of their own: without it they would lose their peers.
fn shared_with_others(view: &View) -> Resource {
    if view.facts.drbd.others.is_empty() {
        return Resource::default();
    }
    let text = |path: &str| view.facts.files.content(path).unwrap_or_default();
    let bare = format!("{}\n{}\nresource others {{\n}}\n", text(at::DRBD_CONF), text(at::DRBD_COMMON));
    block::drbd(&bare).pop().unwrap_or_default()
}

/// The volume under DRBD on a master, by the name that DRBD has it by. By another name of the same volume `drbdadm adjust` detaches it and
/// attaches it again (`disk_equal` in drbdadm_adjust.c): where it serves, everything would be synchronised again.
fn disk(view: &View, master: &Node) -> Option<String> {
    let storage = master.storage.as_ref()?;
    // Its own files come first, for these it has read.
    let both = [master, view.cluster.peer(master)].into_iter().filter_map(|node| facts_of(view.state, &node.name));
    let texts = both.flat_map(|facts| definitions(view.cluster, facts));
    let is_same = |disk: &String| block::volume(disk).is_some_and(|(vg, lv)| vg == storage.vg && lv == storage.lv);
    let hosts = texts.flat_map(block::drbd).flat_map(|resource| resource.hosts);
    // A master that was renamed stands there by its earlier name.
    let known = hosts.filter_map(|host| Some((host.name != master.name, host.disk.filter(is_same)?)));
    let same = known.min_by_key(|(other, _)| *other).map(|(_, disk)| disk);
    Some(same.unwrap_or_else(|| storage.lv_path()))
}

/// What a master's files say that may define the resource.
fn definitions<'a>(cluster: &Cluster, facts: &'a HostFacts) -> [&'a str; 3] {
    let text = |path: &str| facts.files.content(path).unwrap_or_default();
    [text(&at::drbd_resource(cluster)), facts.drbd.defined.as_str(), text(at::DRBD_CONF)]
}

fn files(view: &View) -> Result<Vec<ManagedFile>, Refusal> {
    let drbd = &view.cluster.drbd;
    let host = |master: &&Node| Some(json!({ "name": master.name, "address": master.address, "disk": disk(view, master)? }));
    let mut hosts: Vec<Value> = view.cluster.masters().iter().filter_map(host).collect();
    // The order must be the same on both nodes, whatever the priorities become: new node ids of DRBD 9 follow it.
    hosts.sort_by_key(|h| h["name"].to_string());
    let written = |master: &&Node| {
        let texts = definitions(view.cluster, facts_of(view.state, &master.name)?);
        texts.into_iter().map(|text| node_ids(text, &drbd.resource)).find(|ids| !ids.is_empty())
    };
    let ids = view.cluster.masters().iter().find_map(written).unwrap_or_default();
    // Where every address is new, the takeover still has the one that the file names.
    let before = |host: &Value| ids.get(&known_address(facts_of(view.state, host["name"].as_str()?)?)?.to_string());
    let known = |host: &Value| before(host).or_else(|| ids.get(host["address"].as_str()?)).copied();
    let mut taken: Vec<u8> = hosts.iter().filter_map(known).collect();
    // The metadata of a volume have room for one peer: a new machine gets the id of the one that it replaces.
    let mut free: Vec<u8> = ids.values().copied().collect();
    free.sort_unstable();
    free.extend(0..32);
    for host in &mut hosts {
        let id = known(host).or_else(|| free.iter().copied().find(|id| !taken.contains(id))).unwrap_or_default();
        taken.push(id);
        host["node_id"] = json!(id);
    }
    let others = shared_with_others(view);
    let common = json!({
        "startup_timeout": drbd.startup_timeout, "resync_rate": drbd.resync_rate, "protocol": drbd.protocol,
        "others": { "algorithm": others.algorithm, "secret": others.secret.as_ref().map(Secret::expose) },
    });
    let mut common = ManagedFile::new(at::DRBD_COMMON, template::render("drbd-global_common.conf", COMMON, common)?).marks(at::MARK_ADJUST);
    if let Some(secret) = &others.secret {
        common = common.mode(0o600).secret(secret);
    }
    let resource = json!({
        "resource": drbd.resource, "device": drbd.device, "minor": drbd.minor(), "nine": is_nine(view), "port": drbd.port,
        "cram_hmac_alg": drbd.cram_hmac_alg, "secret": drbd.secret.expose(), "hosts": hosts,
    });
    Ok(vec![
        ManagedFile::new(at::DRBD_CONF, CONF),
        common,
        ManagedFile::new(at::drbd_resource(view.cluster), template::render("drbd-mfs.res", RESOURCE, resource)?)
            .mode(0o600)
            .secret(&drbd.secret)
            .marks(at::MARK_ADJUST),
    ])
}

/// Whether two masters with these files of the resource would not connect to each other. Each file has the port of both.
pub fn are_apart(one: &str, other: &str) -> bool {
    let shared = |text: &str| -> BTreeSet<String> {
        let lines = text.lines().map(str::trim).filter_map(|line| match line.split_whitespace().next()? {
            "shared-secret" | "cram-hmac-alg" => Some(line),
            "address" => line.rsplit_once(':').map(|(_, port)| port),
            _ => None,
        });
        lines.map(str::to_owned).collect()
    };
    shared(one) != shared(other)
}

/// Node ids that files give the machines of a resource, by address. They stand in the metadata of the volumes, and DRBD 9 attaches none
/// whose id is another one (drbd_nl.c, "ambiguous node id"): a master that is renamed keeps its own.
fn node_ids(text: &str, resource: &str) -> BTreeMap<String, u8> {
    let hosts = block::drbd(text).into_iter().filter(|defined| defined.name == resource).flat_map(|defined| defined.hosts);
    hosts.filter_map(|host| Some((host.address?.0.to_string(), host.node_id?))).collect()
}

/// What to do about volumes that differ. A smaller one would lose its end, where DRBD keeps its metadata.
const MAKE_EQUAL: &str = "extend the smaller one, never shrink the other: `mfsctl grow` does it while both masters are connected; if they \
                          refuse each other, `mfsctl docs volumes differ` has the steps";

/// Both volumes' sizes when both are known and differ.
fn unequal(view: &View) -> Option<Refusal> {
    let sizes: Vec<(&str, u64)> =
        view.cluster.masters().iter().filter_map(|m| Some((m.name.as_str(), facts_of(view.state, &m.name)?.drbd.bytes?))).collect();
    let [(one, a), (other, b)] = sizes[..] else { return None };
    (a != b).then(|| Refusal {
        found: format!("the metadata volumes differ in size: {a} bytes on {one}, {b} bytes on {other}"),
        fix: MAKE_EQUAL.to_owned(),
    })
}
