//! Releases the chunk locks that a wait for a quorum has orphaned. The entry point is
//! [`release_orphaned_locks`].
//!
//! Every client has lost its connection during the wait, and with it any reply that granted a lock.
//! Its write would hang until that lock expires after two minutes. This does for a running
//! mfsmaster what [`crate::data::metadata::locks`] does before a start.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use super::context::StepContext;
use crate::data::metadata::locks::list_chunks_locked_at;
use crate::data::own_access::open_session;
use crate::host::machine::unix_time;

/// How long mfsmaster may take to answer. Locks that expire sooner are left alone, because their
/// chunks could be deleted meanwhile.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Releases the write locks. The caller has held clients back since it added the virtual IP at the
/// Unix time `vip_added_at`, so that none has got a new one. A failure is only logged.
pub fn release_orphaned_locks(context: &StepContext, vip_added_at: u64) {
    match try_release(context, vip_added_at) {
        Ok(0) => {}
        Ok(count) => {
            context.log(&format!("{count} writes were in progress: their locks are released"))
        }
        Err(error) => context.log(&format!(
            "the locks of interrupted writes cannot be released, and expire within two minutes: \
             {error}"
        )),
    }
}

fn try_release(context: &StepContext, vip_added_at: u64) -> Result<usize, Box<dyn Error>> {
    let mut session = open_session(&context.settings, TIMEOUT)?;

    let at = unix_time().cast_unsigned() + TIMEOUT.as_secs();
    let result = list_chunks_locked_at(&context.settings.data_path, at).and_then(|locks| {
        let chunks = select_orphaned(locks, &context.machine().read_mount_table(), vip_added_at);
        session.unlock_chunks(&chunks).map(|()| chunks.len()).map_err(|error| error.to_string())
    });

    session.close();
    Ok(result?)
}

/// Returns the chunks of those `locks` that no client can be using.
///
/// A mount on this machine is not held back. With one in `mount_table`, a lock that was granted
/// after the virtual IP's return may be in use, and is left to expire.
fn select_orphaned(locks: BTreeMap<u64, u64>, mount_table: &str, vip_added_at: u64) -> Vec<u64> {
    let is_moosefs = |line: &str| match Vec::from_iter(line.split(' '))[..] {
        [source, _, kind, ..] => kind.starts_with("fuse.mfs") || source.starts_with("mfs#"),
        _ => false,
    };
    let has_local_client = mount_table.lines().any(is_moosefs);

    let orphaned = locks.into_iter().filter(|(_, at)| !has_local_client || *at < vip_added_at);
    orphaned.map(|(chunk, _)| chunk).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_client_keeps_the_locks_that_it_may_have_got_after_the_wait() {
        let locks = || BTreeMap::from([(1, 99), (2, 100), (3, 101)]);
        let volume = "/dev/drbd0 /data/drbd xfs rw 0 0\n";
        assert_eq!(select_orphaned(locks(), volume, 100), [1, 2, 3]);

        for mount in ["mfs#mfsmaster:9421 /mnt fuse rw 0 0", "mfsmaster:9421 /mnt fuse.mfs rw 0 0"]
        {
            assert_eq!(select_orphaned(locks(), &format!("{volume}{mount}\n"), 100), [1]);
        }
    }
}
