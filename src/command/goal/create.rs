//! `mfsctl class create`: creates a storage class. The entry point is [`run_class_create`].

use moosefs::protocol::files::{MasterStatus, NewStorageClass};
use moosefs::protocol::{ArchiveRule, ChunkPlacement};
use serde_json::json;

use crate::cli::value_args::accept_argument;
use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result, quote_if_needed};
use crate::health::preflight::classes;
use crate::health::replicas::find_shortfall;
use crate::inventory::value::duration::{HOUR, LONG_TERM};
use crate::plural::format_count;
use crate::report;
use crate::workflow::change::parse_accepted_checks;
use crate::workflow::copies::ensure_passed_or_accepted;
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// Create a storage class
///
/// LABELS has one comma-separated part for each replica, as in MooseFS' own tools:
///
///   A, AB, A+B    a chunkserver with label A, with both labels, with one of them
///   B[X+Y]        one with B, and with X or Y
///   2A, *         two replicas on A; one replica on any chunkserver
///
/// Since MooseFS 4 also:
///
///   A,!A          the second replica on a chunkserver without A
///   2/[RACK]      replicas in different racks; /[IP] on different machines
///   EC4+1, EC8+1  erasure coding, only for --archive
///
/// It refuses labels that too few chunkservers have, unless you add --accept
/// storage-classes.
///
/// Exit status: 0 created, 1 failed, 2 wrong labels, or not possible in this
/// version, 3 the name exists already, chunkservers with its labels are missing, or
/// mfsctl has no access to the files.
///
/// Examples:
///   mfsctl class create two-rooms A,B
///   mfsctl class create fast-first 2H --create 2S
///   mfsctl class create cold 2 --archive EC4+1 --archive-after 30d
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[allow(rustdoc::broken_intra_doc_links, reason = "help text, not Markdown")]
pub struct ClassCreateArgs {
    /// Name of the class
    name: String,
    /// Where each replica is kept
    labels: String,
    /// Where new chunks are written first; they move to LABELS later
    #[arg(long, value_name = "LABELS")]
    create: Option<String>,
    /// Where files are kept once they have not changed for --archive-after
    #[arg(long, value_name = "LABELS", requires = "archive_after")]
    archive: Option<String>,
    /// Time without changes before a file is archived: 36h, 30d
    #[arg(long, value_name = "TIME", requires = "archive")]
    archive_after: Option<String>,
    /// A preflight check that may fail: storage-classes, if no chunkserver has the labels (may be
    /// repeated)
    #[arg(long, value_name = "CHECK")]
    accept: Vec<String>,
}

/// Runs `mfsctl class create`: validates the name and labels, checks that chunkservers with these
/// labels exist, and creates the storage class on the master.
pub fn run_class_create(context: &CommandContext, args: &ClassCreateArgs) -> Result<()> {
    if args.name.is_empty()
        || args.name.len() > 255
        || args.name.trim() != args.name
        || args.name.contains(char::is_control)
    {
        return Err(Error::input(format!("{:?} cannot be the name of a storage class", args.name))
            .hint("use 1 to 255 bytes, without leading or trailing spaces"));
    }

    let class = parse_class_definition(args)?;
    let accepted = parse_accepted_checks(&args.accept, &[classes::STORAGE_CLASSES_CHECK])?;
    let cluster = context.load_cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let master_report =
        files::with_operation_session(&mut operation, |files| Ok(files.query_master_report()?))?;
    ensure_passed_or_accepted(
        &classes::check_new_class_labels(&class.clone().into(), &master_report.chunkservers),
        &accepted,
    )?;
    operation.journal_start()?;

    let created = files::with_operation_session(&mut operation, |files| {
        files.create_class(&class).map_err(|error| match error.status() {
            Some(MasterStatus::CLASSEXISTS) => Error::new(
                ErrorKind::Refused,
                format!("storage class {} already exists", quote_if_needed(&args.name)),
            )
            .nothing_changed(),
            Some(MasterStatus::EINVAL)
                if class
                    .archive
                    .as_ref()
                    .and_then(|a| a.placement.erasure_code)
                    .is_some_and(|code| code.parity > 1) =>
            {
                Error::input("the master supports only one parity part: more require MooseFS Pro")
                    .hint("write EC4+1 or EC8+1")
            }
            _ => error.into(),
        })
    });

    files::finish_file_change(&mut operation, created)?;
    let copies = class.keep_on.copies();
    if context.is_json() {
        report::print_json(
            &json!({ "cluster": cluster.name, "created": args.name, "copies": copies }),
        );
    } else {
        report::print_message(&format!(
            "created {}: {}",
            quote_if_needed(&args.name),
            format_count(copies, "replica")
        ));
    }

    if let Some(shortfall) = find_shortfall(&class.into(), &master_report.chunkservers) {
        super::warn_of_shortfall(&cluster, &shortfall);
    }
    Ok(())
}

/// Builds the storage class that the arguments describe. Fails for invalid labels or times, and for
/// erasure coding outside `--archive`.
fn parse_class_definition(args: &ClassCreateArgs) -> Result<NewStorageClass> {
    let parse_labels = |text: &String| {
        ChunkPlacement::parse(text).map_err(|e| {
            Error::input(e.to_string()).hint(
                "write one part for each replica: `A,B`, `2`, `B[X+Y],*` (mfsctl class create \
                 --help)",
            )
        })
    };
    let copies = |text: &String| match parse_labels(text)? {
        coded if coded.erasure_code.is_some() => {
            Err(Error::input(format!("{text}: erasure coding is only possible with --archive"))
                .hint("write `2 --archive EC4+1 --archive-after 30d`"))
        }
        copies => Ok(copies),
    };

    let parse_hours = |text: &String| {
        let rule = LONG_TERM.at_least(HOUR).in_steps_of(HOUR);
        accept_argument("--archive-after", text, |text| rule.parse_seconds(text))
            .map(|seconds| seconds / 3600)
    };

    let archive = match (&args.archive, &args.archive_after) {
        (Some(on), Some(time)) => {
            Some(ArchiveRule { placement: parse_labels(on)?, after_hours: parse_hours(time)? })
        }
        _ => None,
    };
    let create_on = args.create.as_ref().map(copies).transpose()?;
    Ok(NewStorageClass {
        archive_min_bytes: 0,
        name: args.name.clone(),
        create_on,
        keep_on: copies(&args.labels)?,
        archive,
    })
}
