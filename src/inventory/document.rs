//! The inventory as written: typed, with places, nothing folded yet.

use super::daemon::Daemon;
use super::diagnostic::{Findings, Placed, Pos};
use super::fields::{self, Fields};
use super::keys::{Section, Shape};
use super::model::{
    Drbd, Export, Group, HaPart, Keepalived, Layer, MooseFsPart, NodePart, Notify, Repositories, Ssh, StoragePart, TenantPart, Topology,
    Vip,
};
use super::reader::Reader;
use super::tree::{Kind, Tree};
use super::{Surroundings, rule};

/// Everything read from the texts.
#[derive(Debug)]
pub struct Document {
    pub name: String,
    pub vip: Option<Placed<Vip>>,
    /// `ssh`, `masters`, `chunkservers`, `clients` and the cluster-wide daemon settings.
    pub shared: Layer,
    pub mount_point: String,
    pub preferred: Option<Placed<String>>,
    pub drbd: Option<Placed<Drbd>>,
    pub moosefs: Option<MooseFsPart>,
    pub keepalived: Keepalived,
    pub ha: HaPart,
    pub ha_at: Pos,
    pub repositories: Repositories,
    pub firewall: bool,
    pub exports: Option<Vec<Placed<Export>>>,
    pub exports_at: Pos,
    pub topology: Vec<Topology>,
    pub tenants: Vec<TenantPart>,
    pub notify: Notify,
    pub groups: Vec<Group>,
    pub nodes: Vec<NodePart>,
    pub nodes_at: Pos,
}

/// Every key an inventory can have.
pub fn keys() -> Section {
    let none = Section { name: "inventory", fields: Vec::new() };
    let (mut findings, around) = (Findings::default(), Surroundings::none());
    Document::read(&mut Reader::new(&mut findings, &none, &[], &around), Err(Pos::default())).1
}

impl Document {
    /// Reads the whole inventory, and tells its keys; every error is recorded in the reader's findings.
    pub fn read<'a>(r: &mut Reader<'a>, tree: Result<&'a Tree, Pos>) -> (Self, Section) {
        fields::read(r, ("inventory", None), "the inventory".to_owned(), tree, Self::whole)
    }

    fn whole(f: &mut Fields<'_, '_>) -> Self {
        let mut shared = Layer::default();
        let name = f.must("name", "name of the cluster, shown in messages, the journal and the operator lock").text(rule::plain_name);
        let vip =
            f.must("vip", "virtual IP of the active master: an address, or a mapping").section_or(("vip", Some("address")), Vip::read);
        shared.ssh = f.key("ssh", "how nodes are reached; unset keys fall back to ~/.ssh/config").section("ssh", Ssh::read);
        let mount_point;
        let preferred;
        (shared.storage, mount_point, preferred) = f.key("masters", "storage of the two masters").section("masters", |f| {
            let storage = StoragePart::read(f);
            let mount_point = f
                .key("mount_point", "where the metadata volume is mounted on the active master; default /data/drbd")
                .text(rule::mount_path);
            let preferred = f.key("preferred", "the master that is active when both could be; default: the first one").placed(|_| Ok(()));
            (storage, mount_point, preferred)
        });
        let drbd = f.must("drbd", "the DRBD resource under the metadata").section("drbd", Drbd::read);
        let moosefs;
        (moosefs, shared.metalogger, shared.chunkserver) =
            f.must("moosefs", "version, secrets and daemon settings of MooseFS").section("moosefs", MooseFsPart::read);
        let keepalived = f.key("keepalived", "VRRP between the masters").section("keepalived", Keepalived::read);
        let ha = f.key("ha", "takeover: deadlines, and the witnesses that vote").section("ha", HaPart::read);
        let repositories = f.key("repositories", "where packages come from").section("repositories", Repositories::read);
        let firewall = f
            .key("firewall", "whether ports are opened in the nodes' firewalls; default true")
            .by(Shape::Either(vec![Shape::Bool, Shape::Word(&["yes", "no"])]), firewall);
        let exports = f
            .key("exports", "lines of mfsexports.cfg; default: `* / rw,alldirs,maproot=0` and `* . rw`")
            .open("every machine may mount everything")
            .list(("export", None), "an export", Export::read);
        let topology = f.key("topology", "lines of mfstopology.cfg").list(("topology", None), "a topology line", Topology::read);
        f.key("chunkservers", "what all chunkservers share").section("chunkservers", |f| {
            let before = f.r.findings.errors();
            shared.disks = f.key("disks", "data directories of each chunkserver").disks();
            shared.disks_broken = f.r.findings.errors() > before;
            let settings = f.key("settings", "further settings of mfschunkserver.cfg on every chunkserver").settings(Daemon::Chunkserver);
            shared.chunkserver.extend(settings);
        });
        shared.mounts = f
            .key("clients", "what all clients share")
            .section("clients", |f| f.key("mounts", "mounts of each client; default /mnt/mfs where no tenant is mounted").mounts());
        let tenants = f.key("tenants", "businesses with a directory, an export and mounts of their own").list(
            ("tenant", None),
            "a tenant",
            TenantPart::read,
        );
        Self {
            name: name.unwrap_or_default(),
            vip,
            shared,
            mount_point: mount_point.unwrap_or_else(|| "/data/drbd".to_owned()),
            preferred,
            drbd,
            moosefs,
            keepalived,
            ha,
            ha_at: f.place("ha"),
            repositories,
            firewall: firewall.unwrap_or(true),
            exports,
            exports_at: f.place("exports"),
            topology: topology.unwrap_or_default(),
            tenants: tenants.unwrap_or_default(),
            notify: f.key("notify", "who gets alerts about takeovers and faults").section("notify", Notify::read),
            groups: f.key("groups", "settings shared by some nodes: stronger than the cluster's, weaker than the node's own").named(
                "group",
                rule::plain_name,
                Group::read,
            ),
            nodes: f.must("nodes", "the machines, by name; a master's name must be what `uname -n` says on it").named(
                "node",
                rule::node_name,
                NodePart::read,
            ),
            nodes_at: f.place("nodes"),
        }
    }
}

fn firewall(r: &mut Reader<'_>, tree: &Tree, what: &str) -> Option<bool> {
    match &tree.kind {
        Kind::Scalar { text, plain: true } if text == "no" || text == "yes" => Some(text == "yes"),
        _ => r.bool(tree, what),
    }
}
