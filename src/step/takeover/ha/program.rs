//! The program of masters and witnesses, put in its place.

use std::time::Duration;

use crate::inventory::layout::takeover::HA_PROGRAM;
use crate::metadata::checksum;
use crate::step::moosefs::daemon::script;
use crate::step::{Action, Refusal, View};

pub use crate::fact::program::{VERSION, of};

/// `$1` is the file, `$2` the checksum of its content, `$3` what it says when it runs here.
const INSTALL: &str = concat!(
    include_str!("../../../../playbooks/files/replace.sh"),
    r#"
umask 022
mkdir -p -- "${1%/*}" && prepare "$1" && cat >"$draft" || exit
trap 'rm -f -- "$draft"' EXIT
[ "$(sha256sum <"$draft")" = "$2  -" ] || { echo "content arrived damaged" >&2; exit 1; }
chmod 0755 "$draft"
said=$("$draft" version 2>&1) && [ "$said" = "$3" ] || { echo "it does not run here: $said" >&2; exit 1; }
replace 0755 root:root"#
);

/// This mfsctl's program for that node.
pub fn carried(view: &View) -> Result<&'static [u8], Refusal> {
    let machine = &view.facts.program.machine;
    of(machine).ok_or_else(|| Refusal {
        found: format!("{} is a machine of the type {machine}, and this mfsctl has no program for that type", view.node.name),
        fix: "use an mfsctl that has one: `mfsctl docs install` says how it is built".to_owned(),
    })
}

pub fn is_installed(view: &View) -> bool {
    view.facts.program.version.as_deref() == Some(VERSION)
}

pub fn plan(view: &View) -> Result<Option<Action>, Refusal> {
    if is_installed(view) {
        return Ok(None);
    }
    let program = carried(view)?;
    let install = script(INSTALL, &[HA_PROGRAM, &checksum(program), VERSION]);
    let verb = if view.facts.program.version.is_none() { "write" } else { "change" };
    Ok(Some(Action::run(format!("{verb} {HA_PROGRAM}"), install).input(program).within(Duration::from_secs(300))))
}
