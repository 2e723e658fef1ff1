//! `mfsctl export add`: adds an export to the inventory, applies it, and prints how to mount it. The
//! entry point is [`run_export_add`].

use remote::shell::shell_quote;

use super::{is_for_network, password_file_name, plan_access};
use crate::cli::ChangeOptions;
use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::fact::ha_agent::master_client_port;
use crate::inventory::edit::format_yaml_scalar;
use crate::inventory::layout::moosefs::mount_options_path;
use crate::inventory::model::{
    ClientMount, Cluster, DEFAULT_MOUNT_POINT, ExportRule, META_PATH, default_export_options,
};
use crate::inventory::mount_option::{HARD_OPTIONS, META_OPTION, RESTRICTIONS};
use crate::inventory::password::digest_digits;
use crate::inventory::rule::validate_tenant_mount_path;
use crate::report;
use crate::step::config::fstab::FstabEntry;
use crate::step::moosefs::exports::ExportChange;
use crate::workflow::access::{AccessConsent, ensure_nobody_is_locked_out, nodes_with_ports};
use crate::workflow::inventory_copy::store_edited_inventory_copy;
use crate::workflow::inventory_entry::{EntryDraft, NewEntry};
use crate::workflow::inventory_file::clusters_are_equal;
use crate::workflow::operation::Operation;
use crate::workflow::{change, outcome};

/// Admit a machine or a network, and print how to mount there
///
/// The export is appended to the inventory's exports. mfsctl creates a password and
/// stores it beside the inventory in secrets/ (mode 0600); it is never printed.
/// Then it writes the export on both masters, and opens the clients' ports to the
/// network.
///
/// If the inventory has that export already, mfsctl applies it and prints the lines
/// again. This also finishes an interrupted run.
///
/// While the cluster is still more open than the inventory, as after an update from
/// mfsctl 1, only the inventory changes. `mfsctl provision` then closes the cluster.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
/// refused and nothing changed, 4 not finished (run it again), 5 another operator
/// is at work, 130 interrupted.
///
/// Examples:
///   mfsctl export add 10.0.0.77
///   mfsctl export add 10.1.0.0/24 --path /projects --options ro,alldirs
///   mfsctl export add 10.0.0.78 --no-password   # it has MooseFS mounted already
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ExportAddArgs {
    /// Who may mount: an address, a network, from-to, or *
    network: String,
    /// Directory in the file system, or . for the trash
    #[arg(long, value_name = "PATH", default_value = "/")]
    path: String,
    /// Options of the export; default rw,alldirs,maproot=0,disable=seteattr
    #[arg(long, value_name = "OPTIONS")]
    options: Option<String>,
    /// Mount point in the printed lines
    #[arg(long, value_name = "PATH", default_value = DEFAULT_MOUNT_POINT)]
    mount: String,
    /// No password: every user of those machines may mount it
    #[arg(long)]
    no_password: bool,
    #[command(flatten)]
    change: ChangeOptions,
}

impl ExportAddArgs {
    fn inventory_entry(&self) -> NewEntry {
        let defaults = ["/", META_PATH].map(|path| {
            format!("{{path: {path}, options: [{}]}}", default_export_options(path).join(", "))
        });
        let options = self.options.clone();
        let options = options.unwrap_or_else(|| default_export_options(&self.path).join(","));
        let fields = [("network", &self.network), ("path", &self.path), ("options", &options)];

        NewEntry {
            list: "exports",
            defaults: defaults.into(),
            lines: fields
                .map(|(key, value)| format!("{key}: {}", format_yaml_scalar(value)))
                .into(),
            password_file: (!self.no_password)
                .then(|| password_file_name(&self.network, &self.path)),
        }
    }

    fn is_for(&self, export: &ExportRule) -> bool {
        is_for_network(export, &self.network) && export.path == self.path
    }
}

/// Runs `mfsctl export add`: after confirmation, writes a new export to the inventory and applies it.
pub fn run_export_add(context: &CommandContext, args: &ExportAddArgs) -> Result<()> {
    validate_tenant_mount_path(&args.mount)
        .map_err(|rule| Error::input(format!("--mount {:?} is invalid", args.mount)).hint(rule))?;
    let old = context.load_cluster()?;
    let draft = draft_if_new(context, args, &old)?;
    let cluster = draft.as_ref().map_or(&old, |draft| &draft.cluster);
    let export = cluster.exports.iter().find(|export| args.is_for(export));
    let export = export.ok_or_else(|| manual_edit_error(args))?;

    let mut operation = Operation::new(context, cluster)?;
    let hosts = nodes_with_ports(cluster);
    let state = operation.lock_and_observe("export add", args.change.dry_run, &hosts)?;
    let job = plan_access(&mut operation, cluster, state)?;

    // Applying the inventory would cut off the machines that are yet to be added.
    let is_still_open = ExportChange::observe(cluster, &job.state).is_some_and(|change| {
        !change.narrowed(&[]).is_empty() && export.is_covered_by(&change.current)
    });
    if is_still_open {
        return add_to_inventory_only(&mut operation, args, draft.as_ref(), export);
    }

    let plan = &job.plan;
    let consent = AccessConsent::default();
    ensure_nobody_is_locked_out(&mut operation, cluster, &job.state, &[plan], &consent)?;
    draft.iter().for_each(EntryDraft::print_entry);

    let has_changes = draft.is_some() || !plan.is_empty();
    if !has_changes {
        context.record_nothing_to_do();
    }
    if args.change.dry_run {
        return change::report_partial_dry_run(&operation, plan, true);
    }
    change::ensure_no_refusal(&operation, plan)?;
    if has_changes {
        let prompt = change::format_plan_size(plan);
        change::confirm_plan(&mut operation, plan, false, args.change.yes, &prompt)?;
    }

    draft.iter().try_for_each(EntryDraft::write_files)?;
    let results = operation.converge(job)?;
    store_edited_inventory_copy(&mut operation);
    outcome::finish_convergence(&mut operation, &results, "up to date")?;

    print_mount_instructions(&operation, args, export);
    Ok(())
}

/// Drafts the inventory with the new export, or returns `None` if `old` already has it. Fails if the
/// flags contradict the existing one.
fn draft_if_new(
    context: &CommandContext,
    args: &ExportAddArgs,
    old: &Cluster,
) -> Result<Option<EntryDraft>> {
    if let Some(existing) = old.exports.iter().find(|export| args.is_for(export)) {
        let has_other_options =
            args.options.as_ref().is_some_and(|options| *options != existing.options.join(","));
        if has_other_options || (args.no_password && existing.password.is_some()) {
            let message = format!("{} is exported to {} already", args.path, args.network);
            return Err(Error::input(message)
                .nothing_changed()
                .hint("edit that export in the inventory, and run `mfsctl provision`"));
        }
        return Ok(None);
    }

    let draft = EntryDraft::new(context, args.inventory_entry())?;
    let mut rest = draft.cluster.clone();
    rest.exports.retain(|export| !args.is_for(export));
    if !clusters_are_equal(&rest, old) {
        return Err(manual_edit_error(args));
    }
    Ok(Some(draft))
}

fn manual_edit_error(args: &ExportAddArgs) -> Error {
    Error::input(format!("adding {} would change more than that export", args.network))
        .nothing_changed()
        .hint("edit `exports` yourself, and run `mfsctl provision`")
}

/// Writes the inventory, and leaves the cluster as it is, because that admits the network already.
fn add_to_inventory_only(
    operation: &mut Operation,
    args: &ExportAddArgs,
    draft: Option<&EntryDraft>,
    export: &ExportRule,
) -> Result<()> {
    match draft {
        Some(draft) => draft.print_entry(),
        None => operation.context.record_nothing_to_do(),
    }
    if let Some(draft) = draft.filter(|_| !args.change.dry_run) {
        operation.confirm(args.change.yes, "only the inventory changes")?;
        draft.write_files()?;
    }

    report::print_message(&format!(
        "the cluster still admits {} and other machines that the inventory lacks: add those that \
         need access, then run `mfsctl provision`",
        args.network
    ));
    if operation.context.is_json() {
        let cluster = &operation.cluster.name;
        report::print_json(&serde_json::json!({ "cluster": cluster, "applied": false }));
    }
    if !args.change.dry_run {
        print_mount_instructions(operation, args, export);
    }
    Ok(())
}

/// Prints the lines that mount the export. Without JSON, they are the whole standard output.
fn print_mount_instructions(operation: &Operation, args: &ExportAddArgs, export: &ExportRule) {
    let password = match export.password {
        Some(_) => " They ask for the export's password, which the inventory has or refers to.",
        None => "",
    };
    report::print_message(&format!(
        "On {}, install moosefs-client, and run these lines as root.{password}",
        args.network
    ));

    let script = mount_script(operation.cluster, export, &args.mount);
    if operation.context.is_json() {
        report::print_message(&script);
    } else {
        report::print_data(&script);
    }
}

/// Returns the shell commands that mount `export` at `mount_point`, now and at every boot. They are
/// one subshell, so that `read` does not take the next pasted line for the password.
fn mount_script(cluster: &Cluster, export: &ExportRule, mount_point: &str) -> String {
    let mut lines = vec![
        "set -e".to_owned(),
        format!("mkdir -p {}", shell_quote(mount_point)),
        format!("chattr +i {} 2>/dev/null || :", shell_quote(mount_point)),
    ];
    let mut options = vec![
        format!("mfsmaster={}", cluster.vip.address),
        format!("mfsport={}", master_client_port(cluster)),
        match export.path.as_str() {
            META_PATH => META_OPTION.to_owned(),
            path => format!("mfssubfolder={path}"),
        },
    ];

    if let Some(password) = &export.password {
        let file = mount_options_path(&ClientMount::with_defaults(mount_point.to_owned()));
        let key = if digest_digits(password).is_some() { "mfsmd5pass" } else { "mfspassword" };
        lines.push(format!(
            "printf 'password: '; stty -echo 2>/dev/null || :\n  \
             read -r password; stty echo 2>/dev/null || :; echo\n  \
             file={}; install -D -m 600 /dev/null \"$file\"\n  \
             echo \"{key}=${{password#md5 }}\" >\"$file\";",
            shell_quote(&file)
        ));
        options.push(format!("mfscfgfile={file}"));
    }

    let restrictions = RESTRICTIONS.map(|(restriction, _)| restriction);
    let fixed = ["_netdev"].into_iter().chain(restrictions).chain(HARD_OPTIONS);
    options.extend(fixed.map(str::to_owned));
    let entry = FstabEntry {
        source: "mfsmount".to_owned(),
        target: mount_point.to_owned(),
        fs: "fuse".to_owned(),
        options: options.join(","),
    };
    lines.push(format!(
        "line={}\n  \
         grep -qxF \"$line\" /etc/fstab || printf '%s\\n' \"$line\" >>/etc/fstab\n  \
         mount {}",
        shell_quote(&entry.to_line()),
        shell_quote(mount_point)
    ));
    format!("(\n  {}\n)\n", lines.join("\n  "))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use clap::Parser;

    use super::*;
    use crate::cli::GlobalOptions;
    use crate::inventory::export::allows_mount;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        global: GlobalOptions,
        #[command(flatten)]
        args: ExportAddArgs,
    }

    const INVENTORY: &str = "name: a\n\
         vip: 10.0.0.9\n\
         masters: {disk: /dev/sdb}\n\
         drbd: {secret: drbd-secret}\n\
         moosefs: {auth: auth-code}\n\
         ha: {witness_secret: witness-secret}\n\
         nodes:\n  m1: {address: 10.0.0.1, roles: [master]}\n  m2: {address: 10.0.0.2, roles: \
         [master]}\n  c: {address: 10.0.0.3, roles: [chunkserver], disks: [/mnt/mfs1]}\n";

    /// Adds an export to the inventory in `dir`. Returns whether it was new, and the cluster.
    fn add(dir: &tempfile::TempDir, arguments: &str) -> Result<(bool, Cluster)> {
        let path = dir.path().join("i.yaml");
        if !path.exists() {
            fs::write(&path, INVENTORY).unwrap();
        }
        let argv = ["add", "-i", path.to_str().unwrap()].into_iter().chain(arguments.split(' '));
        let CommandLine { global, args } = CommandLine::parse_from(argv);
        let context = CommandContext::new(global);

        let draft = draft_if_new(&context, &args, &context.load_cluster()?)?;
        draft.iter().try_for_each(EntryDraft::write_files)?;
        Ok((draft.is_some(), context.load_cluster()?))
    }

    #[test]
    fn a_first_export_has_a_password_and_keeps_the_default_exports() {
        let dir = tempfile::tempdir().unwrap();
        let (_, cluster) = add(&dir, "10.1.0.7").unwrap();

        for path in ["/", "."] {
            assert!(cluster.exports.iter().any(|e| allows_mount(e, [10, 0, 0, 3].into(), path)));
        }
        let export = cluster.exports.last().unwrap();
        let password = export.password.as_ref().unwrap().expose();
        assert!(!fs::read_to_string(dir.path().join("i.yaml")).unwrap().contains(password));
        assert!(!mount_script(&cluster, export, "/mnt/mfs").contains(password));
    }

    #[test]
    fn the_same_export_is_added_once_and_never_changed() {
        let dir = tempfile::tempdir().unwrap();
        assert!(add(&dir, "10.1.0.0/24 --options ro").unwrap().0);

        assert!(!add(&dir, "10.1.0.0-10.1.0.255 --options ro").unwrap().0);
        assert!(add(&dir, "10.1.0.0/24 --options rw").is_err());
        assert!(add(&dir, "10.1.0.0/24 --no-password").is_err());
        assert!(add(&dir, "10.1.0.0/24 --path /a").unwrap().0);
    }

    #[test]
    fn a_wrong_value_is_reported_with_its_argument() {
        let dir = tempfile::tempdir().unwrap();
        for (arguments, named) in [("laptop", "network laptop"), ("10.1.0.7 --path a", "--path a")]
        {
            let error = add(&dir, arguments).err().unwrap();
            assert!(error.message().starts_with(named), "{error}");
        }
    }
}
