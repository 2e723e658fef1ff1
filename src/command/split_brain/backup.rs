//! Chooses how the discarded side is saved, and checks before the first change that there is space for it.

use crate::engine::fleet::Fleet;
use crate::engine::program::provide;
use crate::error::{Error, Result};
use crate::fact::program;
use crate::fact::side::{self, Side};
use crate::remote::{Request, Transport};
use crate::report::{self, format};
use crate::step::SideBackup;
use crate::step::takeover::split_brain::{IMAGE_DIRECTORY, IMAGE_TIMEOUT};
use crate::workflow::saved_copy::{self, Saved};

/// Files are saved only if they were seen. Every other side is saved as an image, whatever the reason: one that could not be read, or that shows no
/// metadata, may still hold some.
pub fn choose_backup(side: &Side) -> SideBackup {
    let has_files = side.unread.is_none() && !(side.metadata.is_empty() && side.changes.is_empty());
    if has_files { SideBackup::Files } else { SideBackup::Image }
}

/// Refuses if the backup cannot be made, so that no service is stopped for it.
pub fn check_space(fleet: &mut Fleet, side: &Side, backup: SideBackup) -> Result<()> {
    match backup {
        SideBackup::Files => check_space_for_files(side, saved_copy::room()),
        SideBackup::Image => check_space_for_image(fleet, &side.node),
    }
}

fn check_space_for_files(side: &Side, here: Option<u64>) -> Result<()> {
    let Some((need, free)) = side.room else { return Ok(()) };
    let places = [
        (format!("{}:/var/lib/mfs-ha", side.node), Some(free * 1024), "free space there and run it again"),
        ("this machine".to_owned(), here, "free space here, or set XDG_STATE_HOME to a directory with free space, and run it again"),
    ];
    for (place, free, fix) in places {
        if let Some(free) = free.filter(|free| *free < need * 1024) {
            let (free, need) = (format::bytes(free), format::bytes(need * 1024));
            return Err(Error::refused(format!("{place} has {free} free, the copy of {}'s metadata needs {need}", side.node)).hint(fix));
        }
    }
    Ok(())
}

fn check_space_for_image(fleet: &mut Fleet, node: &str) -> Result<()> {
    report::say(&format!("{node}: checking the space for a block image of its volume, which may read the whole volume"));
    let answer = fleet.one(node, |slot| run_image_command(slot.open().ok_or("the connection is lost")?, "image-space"));
    let answer = answer.unwrap_or_else(|| Err("it is not in the inventory".to_owned()));
    let (need, free) = answer.and_then(|text| side::parse_image_space(&text).map_err(|error| error.to_string())).map_err(|why| {
        Error::refused(format!("{node}'s volume cannot be saved: {why}"))
            .hint("solve that and run it again; `mfsctl docs block image` says what to do with a failing disk")
    })?;
    if free >= need {
        return Ok(());
    }
    let (free, need) = (format::bytes(free * 1024), format::bytes(need * 1024));
    Err(Error::refused(format!("{node}:{IMAGE_DIRECTORY} has {free} free, the image of its volume needs {need}"))
        .hint("free space there, or mount a larger file system on that directory, and run it again"))
}

/// Asks a node for the image of its current generation, which the node verifies.
pub fn find_image(transport: &mut dyn Transport) -> std::result::Result<Saved, String> {
    let answer = run_image_command(transport, "saved-image")?;
    saved_copy::parse(&answer).ok_or_else(|| format!("unexpected answer of mfs-ha saved-image: {}", answer.trim()))
}

/// Runs a command with this mfsctl's own program, because the installed one may be a release that knows no images. Returns its output.
fn run_image_command(transport: &mut dyn Transport, command: &str) -> std::result::Result<String, String> {
    provide(transport).map_err(|error| error.to_string())?;
    let request = Request::new(program::on_node(&program::call([command]))).within(IMAGE_TIMEOUT);
    let output = transport.run(&request).map_err(|error| error.to_string())?;
    if output.success() { Ok(output.text()) } else { Err(output.error_text().trim().to_owned()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::side::{Change, Metadata};

    #[test]
    fn a_side_whose_files_were_not_seen_is_saved_as_an_image() {
        let metadata = vec![Metadata { name: "metadata.mfs".to_owned(), version: None, id: None }];
        let readable = Side { metadata, ..Side::default() };
        assert_eq!(choose_backup(&readable), SideBackup::Files);
        let change = Change { time: 1, operation: "CREATE".to_owned(), line: String::new() };
        assert_eq!(choose_backup(&Side { changes: [(7, change)].into(), ..Side::default() }), SideBackup::Files);
        assert_eq!(choose_backup(&Side::default()), SideBackup::Image);
        for reason in [
            "there is no /data/drbd/mfs on the volume",
            "the volume cannot be read: mount did not end within 60 s",
            "the volume cannot be looked into: mount: wrong fs type",
        ] {
            assert_eq!(choose_backup(&Side { unread: Some(reason.to_owned()), ..readable.clone() }), SideBackup::Image, "{reason}");
        }
    }
}
