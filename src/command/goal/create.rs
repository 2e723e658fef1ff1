//! New storage classes.

use serde_json::json;

use crate::context::Context;
use crate::error::{Error, Kind, Result, word};
use crate::files::access::Need;
use crate::health::gate::classes;
use crate::inventory::unit;
use crate::protocol::files::{NewClass, Status};
use crate::protocol::{Archive, Places};
use crate::report;
use crate::workflow::change::acceptable;
use crate::workflow::copies::refuse;
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// Create a storage class
///
/// LABELS has one part for each copy, separated by commas, as in MooseFS' own tools:
///
///   A, AB, A+B    a chunkserver with label A, with both labels, with one of them
///   B[X+Y]        one with B, and with X or Y
///   2A, *         two copies on A; one copy on any chunkserver
///
/// Since MooseFS 4 also:
///
///   A,!A          the second copy on a chunkserver without A
///   2/[RACK]      copies in different racks; /[IP] on different machines
///   EC4+1, EC8+1  erasure coding, only for --archive
///
/// It refuses labels that too few chunkservers have, unless you add --accept
/// storage-classes. Needs an export with the option admin.
///
/// Exit status: 0 created, 1 failed, 2 wrong labels, or not possible in this
/// version, 3 the name exists already, chunkservers with its labels are missing, or
/// no export has the option admin.
///
/// Examples:
///   mfsctl class create two-rooms A,B
///   mfsctl class create fast-first 2H --create 2S
///   mfsctl class create cold 2 --archive EC4+1 --archive-after 30d
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct CreateArgs {
    /// Its name
    name: String,
    /// Where each copy is kept
    labels: String,
    /// Where new chunks are written first; they move to LABELS later
    #[arg(long, value_name = "LABELS")]
    create: Option<String>,
    /// Where files are kept that nobody has changed for some time
    #[arg(long, value_name = "LABELS", requires = "archive_after")]
    archive: Option<String>,
    /// That time: 36h, 30d
    #[arg(long, value_name = "TIME", requires = "archive")]
    archive_after: Option<String>,
    /// A pre-check that may fail: storage-classes, where no chunkserver has its labels (may be repeated)
    #[arg(long, value_name = "CHECK")]
    accept: Vec<String>,
}

pub fn create(context: &Context, args: &CreateArgs) -> Result<()> {
    if args.name.is_empty() || args.name.len() > 255 || args.name.trim() != args.name || args.name.contains(char::is_control) {
        return Err(Error::input(format!("{:?} cannot be the name of a storage class", args.name))
            .hint("1 to 255 bytes without blanks at the ends"));
    }
    let class = new_class(args)?;
    let accepted = acceptable(&args.accept, &[classes::GATE])?;
    let cluster = context.cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let told = files::within(&mut operation, Need::Admin, |files| Ok(files.cluster()?))?;
    refuse(&classes::of_new(&class.clone().into(), &told.chunkservers), &accepted)?;
    operation.begin()?;
    let created = files::within(&mut operation, Need::Admin, |files| {
        files.create_class(&class).map_err(|error| match error.status() {
            Some(Status::CLASSEXISTS) => {
                Error::new(Kind::Refused, format!("there is a storage class {} already", word(&args.name))).nothing_changed()
            }
            Some(Status::EINVAL) if class.archive.as_ref().and_then(|a| a.on.code).is_some_and(|code| code.parity > 1) => {
                Error::input("the master takes only one parity part: more of them need MooseFS Pro").hint("write EC4+1 or EC8+1")
            }
            _ => error.into(),
        })
    });
    files::finish(&mut operation, created)?;
    let servers = told.chunkservers.iter().filter(|s| s.connected).count();
    let copies = class.keep_on.copies();
    if context.json() {
        report::json(&json!({ "cluster": cluster.name, "created": args.name, "copies": copies }));
    } else {
        report::say(&format!("created {}: {copies} copies", word(&args.name)));
    }
    for places in [Some(&class.keep_on), class.archive.as_ref().map(|a| &a.on)].into_iter().flatten().filter(|p| p.needs() > servers) {
        report::say(&format!("warning: {places} needs {} chunkservers, but only {servers} are connected", places.needs()));
    }
    Ok(())
}

/// The class as it was typed.
fn new_class(args: &CreateArgs) -> Result<NewClass> {
    let places = |text: &String| {
        Places::parse(text)
            .map_err(|e| Error::input(e.to_string()).hint("one part for each copy: `A,B`, `2`, `B[X+Y],*` (mfsctl class create --help)"))
    };
    let copies = |text: &String| match places(text)? {
        coded if coded.code.is_some() => {
            Err(Error::input(format!("{text}: only old files can be kept so")).hint("write `2 --archive EC4+1 --archive-after 30d`"))
        }
        copies => Ok(copies),
    };
    let after = |text: &String| {
        let hours = unit::trashtime(text).filter(|seconds| *seconds >= 3600 && seconds.is_multiple_of(3600)).map(|seconds| seconds / 3600);
        hours.ok_or_else(|| Error::input(format!("--archive-after {}: not a time in whole hours", word(text))).hint("write 36h, 30d or 8w"))
    };
    let archive = match (&args.archive, &args.archive_after) {
        (Some(on), Some(time)) => Some(Archive { on: places(on)?, after_hours: after(time)? }),
        _ => None,
    };
    let create_on = args.create.as_ref().map(copies).transpose()?;
    Ok(NewClass { name: args.name.clone(), create_on, keep_on: copies(&args.labels)?, archive })
}
