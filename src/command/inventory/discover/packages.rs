//! Chooses the MooseFS version and the package source of a new inventory from what the machines can
//! install. The entry point is [`choose_packages`].

use std::collections::{BTreeMap, BTreeSet};

use super::host::{AssignedHost, DiscoveredHost};
use crate::context::CommandContext;
use crate::error::Result;
use crate::fact::package_offers::PackageOffers;
use crate::fact::release::upstream_version;
use crate::inventory::model::{MooseFsSource, VersionLine};
use crate::inventory::starter::PackageChoice;
use crate::report;
use crate::step::os::repository::{OfferQuery, package_source_name, version_prefix};
use crate::workflow::new_inventory::examine_machines;
use crate::workflow::package_offers::query_package_offers;

/// The main package of the masters, the chunkservers and the clients.
const ROLE_PACKAGES: [&str; 3] = ["moosefs-master", "moosefs-chunkserver", "moosefs-client"];
/// The choices in the order of preference. The clusters of the tests run the distribution's
/// packages. Of the official ones, only MooseFS 4 still gets fixes.
const CHOICES: [PackageChoice; 4] = [
    PackageChoice { line: VersionLine::V3, source: MooseFsSource::Distribution },
    PackageChoice { line: VersionLine::V4, source: MooseFsSource::Distribution },
    PackageChoice { line: VersionLine::V4, source: MooseFsSource::Official },
    PackageChoice { line: VersionLine::V3, source: MooseFsSource::Official },
];

/// A machine, and the packages of its roles that it lacks.
struct PackageNeeds<'h> {
    host: &'h DiscoveredHost,
    missing: Vec<&'static str>,
}

/// The answer of one source on each machine that lacks a package, by the machine's argument.
type Answers = BTreeMap<String, std::result::Result<PackageOffers, String>>;

/// Returns the first choice that works on all machines, and says which it is. If there is none, it
/// says why and returns the default, for the operator to edit.
pub fn choose_packages(
    context: &CommandContext,
    roles: &[Vec<AssignedHost>; 3],
) -> Result<PackageChoice> {
    let needs = list_needs(roles);
    let mut answers = Answers::new();
    let mut obstacles = Vec::new();

    for choice in CHOICES {
        // The distribution's answer covers both version lines.
        if answers.is_empty() || choice.source == MooseFsSource::Official {
            answers = query_source(context, &needs, &choice)?;
        }

        let source = package_source_name(&choice.source);
        match releases_on_all(&needs, &answers, choice.line) {
            Ok(releases) => {
                let releases = Vec::from_iter(releases).join(" and ");
                report::print_message(&format!("packages: MooseFS {releases} from {source}"));
                return Ok(choice);
            }
            Err(reason) => {
                obstacles
                    .push(format!("  MooseFS {} from {source}: {reason}", choice.line.as_str()));
            }
        }
    }

    report::print_message(&format!(
        "warning: no package source has the same version of MooseFS for all machines\n{}\n\
         set `moosefs.version` and `repositories.moosefs` yourself (`mfsctl docs where packages \
         come from`)",
        obstacles.join("\n")
    ));
    Ok(PackageChoice::default())
}

fn list_needs<'h>(roles: &[Vec<AssignedHost<'h>>; 3]) -> BTreeMap<String, PackageNeeds<'h>> {
    let mut needs = BTreeMap::new();
    for (assigned, package) in roles.iter().zip(ROLE_PACKAGES) {
        for AssignedHost { host, .. } in assigned {
            let entry = needs
                .entry(host.host_arg.clone())
                .or_insert(PackageNeeds { host, missing: Vec::new() });
            if !host.machine.packages.is_installed(package) {
                entry.missing.push(package);
            }
        }
    }
    needs
}

fn query_source(
    context: &CommandContext,
    needs: &BTreeMap<String, PackageNeeds>,
    choice: &PackageChoice,
) -> Result<Answers> {
    let lacking = needs.iter().filter(|(_, needs)| !needs.missing.is_empty());
    let machines = Vec::from_iter(lacking.map(|(host_arg, _)| host_arg.clone()));

    let answers = examine_machines(context, &machines, |host_arg, _, _, transport| {
        let PackageNeeds { host, missing } = &needs[host_arg];
        let query = OfferQuery {
            node: host.name(),
            os: &host.machine.os,
            source: &choice.source,
            line: choice.line,
            packages: missing,
        };
        Ok((host_arg.to_owned(), query_package_offers(transport, query)))
    })?;
    Ok(answers.into_iter().collect())
}

/// Returns the releases of `line` that the machines have or would get, or what keeps the first of
/// them from running that line.
fn releases_on_all<'a>(
    needs: &'a BTreeMap<String, PackageNeeds>,
    answers: &'a Answers,
    line: VersionLine,
) -> std::result::Result<BTreeSet<&'a str>, String> {
    let prefix = version_prefix(line);
    let mut releases = BTreeSet::new();

    for (host_arg, PackageNeeds { host, missing }) in needs {
        let name = host.name();
        for (package, version) in &host.machine.packages.installed {
            let release = upstream_version(version);
            if !release.starts_with(prefix) {
                return Err(format!("{name} has {package} {release} installed"));
            }
            releases.insert(release);
        }

        let Some(answer) = answers.get(host_arg) else { continue };
        let offers = answer.as_ref().map_err(|reason| format!("{name}: {reason}"))?;
        for package in missing {
            let release = offers.release_to_install(package, prefix);
            releases.insert(release.ok_or_else(|| format!("{name} cannot get that {package}"))?);
        }
    }
    Ok(releases)
}
