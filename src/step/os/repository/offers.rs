//! Asks which MooseFS versions the inventory's package source offers to a node, before that source
//! is set up. The entry point is [`list_offers_action`].

use super::apt::{mirror_location, official_apt_url};
use super::rpm::official_repo_file_url;
use super::{DOWNLOAD_TIMEOUT, major_version, package_family, package_tool};
use crate::fact::system::PackageFamily;
use crate::inventory::model::MooseFsSource;
use crate::step::moosefs::daemon::script_command;
use crate::step::{HostAction, StepRefusal, StepView};

const SCRIPT: &str = include_str!("../../../../playbooks/files/offered-versions.sh");

/// Returns the action that prints the offered package versions, one per line, and changes nothing.
/// Refuses a system for which the source does not exist.
pub fn list_offers_action(view: &StepView) -> Result<HostAction, StepRefusal> {
    let family = package_family(view)?;
    let os = &view.facts.system.os;
    let source = match (&view.cluster.repositories.moosefs, family) {
        (MooseFsSource::Distribution, _) => String::new(),
        (MooseFsSource::Mirror(mirror), PackageFamily::Apt) => mirror_location(mirror),
        (MooseFsSource::Mirror(mirror), _) => mirror.url.clone(),
        (MooseFsSource::Official, PackageFamily::Apt) => {
            format!("{} {} main", official_apt_url(view)?, os.codename)
        }
        (MooseFsSource::Official, _) => {
            let file = official_repo_file_url(view)?;
            let host = file.rsplit_once('/').map_or("", |(host, _)| host);
            format!("{host}/moosefs-{}/yum/el{}", major_version(view), os.major())
        }
    };

    // The URL may contain a password, so it is no argument.
    let command = script_command(SCRIPT, &[package_tool(family)]);
    let action = HostAction::run("list the offered versions of MooseFS", command);
    Ok(action.with_stdin(source).with_timeout(DOWNLOAD_TIMEOUT))
}
