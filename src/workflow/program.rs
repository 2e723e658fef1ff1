//! Gives a node this mfsctl's program before its work on metadata. The node may have none, or an older one that its takeover still uses.

use std::time::Duration;

use crate::fact::program::{self, command, command_with};
use crate::remote::{Request, Transport};

const WITHIN: Duration = Duration::from_secs(300);

/// Sends it where it is not there yet. Nothing else is changed.
///
/// # Errors
/// Why the node cannot have it, with the way out.
pub fn provide(transport: &mut dyn Transport) -> Result<(), String> {
    let mut run = |request: Request| {
        let output = transport.run(&request.within(WITHIN)).map_err(|e| e.to_string())?;
        if output.success() { Ok(output.text()) } else { Err(output.error_text().trim().to_owned()) }
    };
    let lacks = run(Request::new(command(&["--lacks"])))?;
    let Some(machine) = lacks.lines().next() else { return Ok(()) };
    let program = program::of(machine).ok_or_else(|| {
        format!(
            "it is a machine of the type {machine}, and this mfsctl has no program that reads metadata there: use an mfsctl that has one; \
             `mfsctl docs install` says how it is built"
        )
    })?;
    run(Request { stdin: program.to_vec(), ..Request::new(command_with(program, &[])) }).map(drop)
}
