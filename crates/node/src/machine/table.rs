//! The kernel's tables of mounts and of routes. To make one is the dearest part of a look, so the service keeps its text while the kernel tells of no
//! change.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{PROC_SUPER_MAGIC, statfs};
use rustix::io::Errno;
use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType, bind, recv, socket_with};
use takeover::Ms;

/// Then it is read again whatever the kernel tells.
const TRUSTED: Ms = 60_000;
/// The kernel tells of an address before its table of routes has changed: for so long after any news nothing is kept.
const UNSETTLED: Ms = 5_000;
/// `RTMGRP_LINK`, `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV4_ROUTE`.
const GROUPS: u32 = 0x1 | 0x10 | 0x40;

enum News {
    Mounts(File),
    Routes(OwnedFd),
}

impl News {
    /// Since the last question. An error counts as some.
    fn any(&self) -> bool {
        match self {
            Self::Mounts(file) => poll(&mut [PollFd::new(file, PollFlags::PRI)], Some(&Timespec::default())) != Ok(0),
            // What is left of a flood counts the next time.
            Self::Routes(socket) => {
                (0..256).take_while(|_| recv(socket, &mut [0; 16], RecvFlags::DONTWAIT).err() != Some(Errno::AGAIN)).count() > 0
            }
        }
    }
}

/// Where nobody tells of changes it keeps nothing.
#[derive(Default)]
pub struct Table {
    news: Option<News>,
    settled_at: Ms,
    /// When it was read, and its text.
    kept: Option<(Ms, String)>,
}

fn is_the_kernels(file: &Path) -> bool {
    statfs(file).is_ok_and(|system| system.f_type == PROC_SUPER_MAGIC)
}

impl Table {
    pub fn of_mounts(file: &Path, now: Ms) -> Self {
        Self::told_by(File::open(file).ok().filter(|_| is_the_kernels(file)).map(News::Mounts), now)
    }

    pub fn of_routes(file: &Path, now: Ms) -> Self {
        let socket = socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None).ok();
        let hears = |socket: &OwnedFd| is_the_kernels(file) && bind(socket, &SocketAddrNetlink::new(0, GROUPS)).is_ok();
        Self::told_by(socket.filter(hears).map(News::Routes), now)
    }

    fn told_by(news: Option<News>, now: Ms) -> Self {
        Self { news, settled_at: now + UNSETTLED, kept: None }
    }

    pub fn forget(&mut self) {
        self.kept = None;
    }

    /// An empty text is one that could not be read.
    pub fn text(&mut self, now: Ms, read: impl FnOnce() -> String) -> &str {
        // Before it is read: what changes meanwhile is news the next time.
        if self.news.as_ref().is_none_or(News::any) {
            self.settled_at = now + UNSETTLED;
        }
        self.kept.take_if(|(at, text)| *at < self.settled_at || now >= *at + TRUSTED || text.is_empty());
        &self.kept.get_or_insert_with(|| (now, read())).1
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixDatagram;

    use super::*;

    fn is_read(table: &mut Table, second: Ms) -> bool {
        let mut read = false;
        table.text(second * 1000, || {
            read = true;
            "text".to_owned()
        });
        read
    }

    #[test]
    fn it_is_read_after_news_until_it_has_settled_and_each_minute() {
        let (kernel, socket) = UnixDatagram::pair().unwrap();
        let mut table = Table::told_by(Some(News::Routes(socket.into())), 0);
        let read_at = |second: &Ms| {
            match second {
                10 => assert_eq!(kernel.send(&[1; 100]).unwrap(), 100),
                80 => table.forget(),
                _ => {}
            }
            is_read(&mut table, *second)
        };
        assert_eq!((0..100).filter(read_at).collect::<Vec<_>>(), [0, 1, 2, 3, 4, 5, 10, 11, 12, 13, 14, 15, 75, 80]);
    }

    #[test]
    fn only_the_kernel_tells_of_changes() {
        let other = tempfile::NamedTempFile::new().unwrap();
        for mut table in [Table::default(), Table::of_mounts(other.path(), 0), Table::of_routes(other.path(), 0)] {
            assert!((0..20).all(|second| is_read(&mut table, second)));
        }
        assert!(Table::of_mounts(Path::new("/proc/mounts"), 0).news.is_some());
        assert!(Table::of_routes(Path::new("/proc/net/fib_trie"), 0).news.is_some());
    }
}
