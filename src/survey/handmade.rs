//! A machine of a cluster that was built by hand, looked at in two round trips; nothing is changed.

use super::{DEADLINE, ask, text};
use crate::fact::handmade::{self, Machine};
use crate::fact::{FactError, block, disk, file, mount, network, package, place, system, unit};
use crate::inventory::model::Node;
use crate::remote::Transport;

/// Looks at a machine; how it was named is left to the caller.
pub fn look(node: &Node, transport: &mut dyn Transport) -> Result<Machine, String> {
    let fact = |e: FactError| format!("{}: {e}", node.name);
    let names = |all: &[&str]| all.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    let (units, packages) = (unit::ask(&names(&handmade::UNITS)), package::ask(&names(&handmade::PACKAGES)));
    let daemons = [handmade::ask(), handmade::ask_replication(), units, packages];
    let questions = [[system::ask(&[]), disk::ask(), mount::ask(&[], &[]), network::ask(), place::ask()].as_slice(), &daemons].concat();
    let answers = ask(node, transport, &questions, DEADLINE)?;
    let running = handmade::parse(text(&answers, "handmade")).map_err(fact)?;
    let disks = disk::parse(text(&answers, "disks")).map_err(fact)?;
    let paths: Vec<String> = disks.iter().map(|d| d.path.clone()).collect();
    let more = [file::ask(&running.paths), block::ask_and_inspect(&paths, &[], true)];
    let later = ask(node, transport, &more, DEADLINE)?;
    Ok(Machine {
        system: system::parse(text(&answers, "system")).map_err(fact)?,
        network: network::parse(text(&answers, "network")).map_err(fact)?,
        place: place::parse(text(&answers, "place")).map_err(fact)?,
        mounts: mount::parse(text(&answers, "mounts")).map_err(fact)?,
        units: unit::parse(text(&answers, "units")).map_err(fact)?,
        packages: package::parse(text(&answers, "packages")).map_err(fact)?,
        files: file::parse(&running.paths, text(&later, "files")).map_err(fact)?,
        blocks: block::parse(text(&later, "block")).map_err(fact)?,
        drbd: handmade::parse_replication(text(&answers, handmade::REPLICATION)).map_err(fact)?,
        disks,
        running,
        ..Machine::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::model::Ssh;
    use crate::remote::local::LocalTransport;
    use crate::survey::discover::bare_node;

    #[test]
    fn this_machine_has_no_cluster() {
        let machine = look(&bare_node("here", Ssh::default()), &mut LocalTransport::new("here")).unwrap();
        assert!(!machine.name().is_empty() && machine.text("/etc/hosts").contains("localhost"));
        assert!(handmade::draft::draft(&[machine], "x", &mut Default::default()).unwrap_err().contains("mfsmaster runs on none"));
    }
}
