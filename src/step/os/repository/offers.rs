//! Asks which MooseFS versions a package source offers to a node, before that source is set up. The
//! entry point is [`OfferQuery::to_action`].

use super::apt::{mirror_location, official_apt_url};
use super::rpm::official_rpm_base_url;
use super::{DOWNLOAD_TIMEOUT, package_tool, supported_family};
use crate::fact::system::{OsRelease, PackageFamily};
use crate::inventory::model::{MooseFsSource, VersionLine};
use crate::step::moosefs::daemon::script_command;
use crate::step::{HostAction, StepRefusal, StepView};

const SCRIPT: &str = include_str!("../../../../playbooks/files/offered-versions.sh");

/// A question to a package source about the versions of some packages.
#[derive(Debug, Clone, Copy)]
pub struct OfferQuery<'a> {
    pub node: &'a str,
    pub os: &'a OsRelease,
    pub source: &'a MooseFsSource,
    /// The version line, which selects one of the official repositories.
    pub line: VersionLine,
    pub packages: &'a [&'a str],
}

impl<'a> OfferQuery<'a> {
    /// Creates the query to the inventory's source.
    pub fn from_view(view: &'a StepView, packages: &'a [&'a str]) -> Self {
        Self {
            node: &view.node.name,
            os: &view.facts.system.os,
            source: &view.cluster.repositories.moosefs,
            line: view.cluster.moosefs.version,
            packages,
        }
    }

    /// Returns the action that prints the offers, and changes nothing. Refuses a system for which
    /// the source does not exist.
    pub fn to_action(self) -> Result<HostAction, StepRefusal> {
        let Self { node, os, source, line, packages } = self;
        let family = supported_family(node, os)?;
        let location = match (source, family) {
            (MooseFsSource::Distribution, _) => String::new(),
            (MooseFsSource::Mirror(mirror), PackageFamily::Apt) => mirror_location(mirror),
            (MooseFsSource::Mirror(mirror), _) => mirror.url.clone(),
            (MooseFsSource::Official, PackageFamily::Apt) => {
                format!("{} {} main", official_apt_url(os, line)?, os.codename)
            }
            (MooseFsSource::Official, _) => official_rpm_base_url(os, line)?,
        };

        let is_exclusive = matches!(source, MooseFsSource::Mirror(mirror) if mirror.exclusive);
        let usage = if is_exclusive { "exclusive" } else { "additional" };
        let command = script_command(SCRIPT, &[&[package_tool(family), usage], packages].concat());

        // The URL may contain a password, so it is no argument.
        let action = HostAction::run("list the offered versions of MooseFS", command);
        Ok(action.with_stdin(location).with_timeout(DOWNLOAD_TIMEOUT))
    }
}
