//! Installs the node program on the nodes that need it. The entry point is [`ensure_node_program`].

use std::time::Duration;

use moosefs::metadata::sha256_hex;

pub use crate::fact::node_program::{VERSION, embedded_binary};
use crate::inventory::layout::high_availability::HA_PROGRAM;
use crate::inventory::model::NodeRole;
use crate::step::{HostAction, StepRefusal, StepView};

/// Installs standard input as the program `$1`, after checking that its checksum is `$2` and that
/// it runs and reports the version `$3`.
const INSTALL_SCRIPT: &str = concat!(
    include_str!("../../playbooks/files/replace.sh"),
    r#"
umask 022
mkdir -p -- "${1%/*}" && prepare "$1" && cat >"$draft" || exit
trap 'rm -f -- "$draft"' EXIT
[ "$(sha256sum <"$draft")" = "$2  -" ] || { echo "content arrived damaged" >&2; exit 1; }
chmod 0755 "$draft"
said=$("$draft" version 2>&1) && [ "$said" = "$3" ] || { echo "the node program does not run here: $said" >&2; exit 1; }
replace 0755 root:root"#
);

/// Returns the node program that this mfsctl embeds for the node's architecture, or refuses if
/// there is none.
pub fn require_embedded_binary(view: &StepView) -> Result<&'static [u8], StepRefusal> {
    let architecture = &view.facts.node_program.architecture;
    embedded_binary(architecture).ok_or_else(|| StepRefusal {
        found: format!(
            "{} has the CPU architecture {architecture}, for which this mfsctl has no node program",
            view.node.name
        ),
        fix:
            "use a build of mfsctl that includes one: `mfsctl docs install` explains how to build \
             it"
            .to_owned(),
    })
}

/// Returns whether the node has exactly the version of the node program that this mfsctl embeds.
pub fn is_installed(view: &StepView) -> bool {
    view.facts.node_program.version.as_deref() == Some(VERSION)
}

/// Returns the action that uploads and installs the node program, or `None` if this version is
/// installed. Refuses an unsupported architecture.
pub fn ensure_node_program(view: &StepView) -> Result<Option<HostAction>, StepRefusal> {
    if is_installed(view) {
        return Ok(None);
    }
    let program = require_embedded_binary(view)?;
    let install = ["sh", "-c", INSTALL_SCRIPT, "mfsctl", HA_PROGRAM, &sha256_hex(program), VERSION];
    let verb = if view.facts.node_program.version.is_none() { "write" } else { "change" };
    Ok(Some(
        HostAction::run(format!("{verb} {HA_PROGRAM}"), install)
            .with_compressed_stdin(program)
            .with_timeout(Duration::from_secs(300)),
    ))
}

/// Works like [`ensure_node_program`] for a chunkserver or for scheduled jobs, whose node may get the
/// program in an earlier stage. On a master only the HA agent's step may replace it, because that
/// step also restarts the agent.
pub fn ensure_program_for_other_roles(view: &StepView) -> Result<Option<HostAction>, StepRefusal> {
    let version_test = |operator| {
        [
            "sh",
            "-c",
            r#"test "$("$1" version 2>/dev/null)" "$2" "$3""#,
            "mfsctl",
            HA_PROGRAM,
            operator,
            VERSION,
        ]
    };

    Ok(ensure_node_program(view)?.map(|install| {
        if view.node.has_role(NodeRole::Master) {
            HostAction::run("check the version of the node program", ["true"]).require(
                "this mfsctl's node program is installed (`mfsctl provision` installs it)",
                version_test("="),
            )
        } else {
            install.only_if("it is not installed yet", version_test("!="))
        }
    }))
}
