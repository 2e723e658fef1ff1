//! Uses up the inode numbers that lost changes may have given to clients. The entry point is
//! [`use_up_lost_inodes`].
//!
//! A client that has survived still holds such numbers, and would write into the next file that gets
//! one. mfsmaster always takes the lowest free number, and only it knows which that is. So it is
//! started once where no client can reach it, and creates and removes that many directories. It then
//! keeps the numbers back like those of any deleted file.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use group_commit::tail::TAIL_CAPACITY;
use moosefs::protocol::files::{FileSystemSession, SessionKind};
use node_files::ha;
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};

use crate::host::isolation::enter_isolated_network;
use crate::host::machine::config;
use crate::host::wait;
use crate::settings::HaSettings;

/// The most inodes or chunks that the changes of one tail can create. No such line is shorter than
/// 32 bytes.
pub const MAX_LOST_IDS: u64 = TAIL_CAPACITY / 32;

const CLIENT_PORT: u16 = 9421;
const DIRECTORY_NAME: &[u8] = b".mfs-ha-lost-inode";
/// The settings that are taken from the node's configuration, because they decide what is deleted.
const INHERITED_KEYS: [&str; 3] = ["BACK_LOGS", "BACK_META_KEEP_PREVIOUS", "SESSION_SUSTAIN_TIME"];
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// Older releases refuse clients in their first seconds.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Why the inodes were not used up.
pub enum InodeError {
    /// mfsmaster has exited while it loaded the metadata, with this output.
    LoadFailed(String),
    Other(String),
}

impl From<io::Error> for InodeError {
    fn from(error: io::Error) -> Self {
        Self::Other(error.to_string())
    }
}

/// Runs mfsmaster on the volume in a network of its own, uses up [`MAX_LOST_IDS`] inodes, and kills
/// it. The changelog must have been prepared for a start, and has to be prepared again afterwards.
pub fn use_up_lost_inodes(settings: &HaSettings) -> Result<(), InodeError> {
    let directory = settings.path_of(ha::LOST_INODES_DIRECTORY);
    prepare_directory(settings, &directory)?;

    let run = || {
        enter_isolated_network(&[]).map_err(InodeError::Other)?;
        let mut master = spawn_master(&directory)?;
        let result = wait_for_load(&mut master, &directory)
            .and_then(|()| use_up_inodes().map_err(|error| InodeError::Other(error.to_string())));
        kill_master(&mut master);
        result
    };
    // Only the new thread, with the processes that it starts, leaves the node's network namespace.
    let result =
        thread::scope(|scope| thread::Builder::new().spawn_scoped(scope, run).ok()?.join().ok());

    let _ = fs::remove_dir_all(&directory);
    result.ok_or_else(|| InodeError::Other("no thread can be started".to_owned()))?
}

/// Creates the directory with the configuration, and with a link under whose name the HA agent does
/// not take this mfsmaster for the serving one.
fn prepare_directory(settings: &HaSettings, directory: &Path) -> io::Result<()> {
    let cfg = &settings.master_cfg;
    let (user, group, _) =
        config::resolve_master_account(cfg, &settings.passwd).map_err(io::Error::other)?;
    let _ = fs::remove_dir_all(directory);
    fs::create_dir(directory)?;
    fs::set_permissions(directory, PermissionsExt::from_mode(0o755))?;

    // The longest delay keeps mfsmaster from freeing lower numbers meanwhile. The changelog is
    // flushed once, afterwards.
    let exports = directory.join("exports");
    let mut text = format!(
        "WORKING_USER = #{user}\n\
         WORKING_GROUP = #{group}\n\
         SYSLOG_IDENT = mfs-lost-inodes\n\
         DATA_PATH = {}\n\
         EXPORTS_FILENAME = {}\n\
         MATOCL_LISTEN_PORT = {CLIENT_PORT}\n\
         INODE_REUSE_DELAY = 3000000\n\
         CHANGELOG_SAVE_MODE = 1\n",
        settings.data_path.display(),
        exports.display()
    );
    for key in INHERITED_KEYS {
        text.extend(config::read_config_value(cfg, key).map(|value| format!("{key} = {value}\n")));
    }

    fs::write(directory.join("cfg"), text)?;
    fs::write(&exports, "* / rw,maproot=0:0\n")?;
    chown(exports, Some(user), Some(group))?;
    symlink(&settings.master_bin, directory.join("mfs-lost-inodes"))
}

fn spawn_master(directory: &Path) -> io::Result<Child> {
    let output = File::create(directory.join("output"))?;
    Command::new(directory.join("mfs-lost-inodes"))
        .arg("-c")
        .arg(directory.join("cfg"))
        .args(["-a", "-f", "start"])
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output)
        .process_group(0)
        .spawn()
}

fn connect() -> io::Result<TcpStream> {
    TcpStream::connect((Ipv4Addr::LOCALHOST, CLIENT_PORT))
}

/// Waits until mfsmaster listens. The HA agent ends a start that makes no progress.
fn wait_for_load(master: &mut Child, directory: &Path) -> Result<(), InodeError> {
    while connect().is_err() {
        if master.try_wait()?.is_some() {
            let output = fs::read(directory.join("output"))?;
            return Err(InodeError::LoadFailed(String::from_utf8_lossy(&output).into_owned()));
        }
        thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

fn use_up_inodes() -> Result<(), Box<dyn std::error::Error>> {
    let open_session = || -> Result<_, Box<dyn std::error::Error>> {
        let stream = connect()?;
        stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
        Ok(FileSystemSession::open(stream, SessionKind::Root, "mfs-ha", None)?)
    };
    let mut session = wait::retry(SESSION_TIMEOUT, POLL_INTERVAL, Result::is_ok, open_session)?;

    let root = session.lookup_path(b"/")?.inode;
    let result = session.use_up_inodes(root, DIRECTORY_NAME, MAX_LOST_IDS);
    session.close();
    Ok(result?)
}

/// Kills mfsmaster with its children, and waits until their locks on the volume are released.
fn kill_master(master: &mut Child) {
    let group = Pid::from_child(master);
    let _ = kill_process_group(group, Signal::KILL);
    let _ = master.wait();
    wait::until(EXIT_TIMEOUT, POLL_INTERVAL, || test_kill_process_group(group).is_err());
}
