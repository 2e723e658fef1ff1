//! Connects through jump hosts, by running the target's session inside a channel of the jump host's
//! session. The entry point is [`open_tunnel`].
//!
//! libssh2 requires a socket, so a socket pair sits in between. A thread takes over the jump host's
//! session and relays bytes between the channel and the socket pair.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use ssh2::{BlockDirections, Channel, Session};

use super::error_code::{is_channel_refused, ssh_error_message};
use super::link::{LinkFailure, SshLink};
use super::settings::ResolvedSshSettings;
use super::{settings_error, unreachable_error};
use crate::{ConnectionTarget, RemoteError};

/// The number of bytes that are relayed at once in each direction.
const BUFFER_SIZE: usize = 64 * 1024;

/// Parses `[user@]host[:port]`, optionally prefixed with `ssh://`. An IPv6 address with a port must
/// be in brackets. Returns `None` if the text is invalid.
pub fn parse_destination(text: &str) -> Option<ConnectionTarget> {
    let text = text.strip_prefix("ssh://").unwrap_or(text);
    let (user, host_and_port) = text
        .rsplit_once('@')
        .map_or((None, text), |(user, host_and_port)| (Some(user.to_owned()), host_and_port));
    let (host, port) = match host_and_port.strip_prefix('[').and_then(|p| p.split_once(']')) {
        Some((host, rest)) => (host, rest.strip_prefix(':').or(rest.is_empty().then_some(""))?),
        None if host_and_port.matches(':').count() == 1 => host_and_port.split_once(':')?,
        None => (host_and_port, ""),
    };
    let port = if port.is_empty() { None } else { Some(port.parse().ok().filter(|p| *p != 0)?) };
    if host.is_empty() || user.as_deref() == Some("") {
        return None;
    }
    Some(ConnectionTarget { host: host.to_owned(), port, user, ..ConnectionTarget::default() })
}

/// Returns the last jump host of the chain `a,b,c`, as a target that is reached through the
/// preceding hops. Returns `None` without a jump host.
///
/// The jump host is offered the target's keys, which discloses nothing, but never the target's
/// passwords.
pub(super) fn last_jump_host(
    settings: &ResolvedSshSettings,
    target: &ConnectionTarget,
) -> Result<Option<ConnectionTarget>, RemoteError> {
    let Some(chain) = &settings.jump else { return Ok(None) };
    let (before, last) = chain
        .rsplit_once(',')
        .map_or((None, chain.as_str()), |(before, last)| (Some(before), last));
    let hop = parse_destination(last.trim()).ok_or_else(|| {
        settings_error(settings, format!("`{last}` is not a jump host; write [user@]host[:port]"))
    })?;
    Ok(Some(ConnectionTarget {
        name: format!("{} (jump host {})", strip_jump_host_suffix(&settings.node), hop.host),
        identities: target.identities.clone(),
        jump: before.map(str::to_owned),
        known_hosts: target.known_hosts.clone(),
        netns: target.netns.clone(),
        ..hop
    }))
}

/// Returns a node's name without the ` (jump host …)` suffix.
fn strip_jump_host_suffix(node: &str) -> &str {
    node.split(" (jump host ").next().unwrap_or(node)
}

/// Opens a tunnel from the jump host to the host of `settings`, and returns a local socket that is
/// connected to it. A new thread takes over `jump` and relays the data.
pub(super) fn open_tunnel(
    mut jump: SshLink,
    settings: &ResolvedSshSettings,
    timeout: Duration,
) -> Result<OwnedFd, RemoteError> {
    let opened = jump.retry_until(Instant::now() + timeout, |session| {
        session.channel_direct_tcpip(&settings.host, settings.port, None)
    });
    let jump_host = &jump.node;
    let address = settings.address();
    let channel = opened.map_err(|fault| match fault {
        LinkFailure::Lost(error) => error,
        LinkFailure::TimedOut => {
            unreachable_error(settings, format!("{jump_host} cannot reach {address} in time"))
        }
        LinkFailure::Ssh(e) if ssh_error_message(&e).contains("prohibited") => settings_error(
            settings,
            format!("{jump_host} forbids forwarding (AllowTcpForwarding in its sshd_config)"),
        ),
        LinkFailure::Ssh(e) if is_channel_refused(&e) => {
            unreachable_error(settings, format!("{jump_host} cannot connect to {address}"))
        }
        LinkFailure::Ssh(e) => {
            unreachable_error(settings, format!("{jump_host}: {}", ssh_error_message(&e)))
        }
    })?;

    let failed = |e: io::Error| {
        unreachable_error(settings, format!("cannot create the tunnel through the jump host: {e}"))
    };
    let (near, far) = UnixStream::pair().map_err(failed)?;
    far.set_nonblocking(true).map_err(failed)?;

    let (session, socket) = jump.into_parts();
    let pump = TunnelRelay {
        session,
        socket,
        channel,
        local: far,
        to_target: VecDeque::new(),
        from_target: VecDeque::new(),
    };
    thread::Builder::new().name("jump".to_owned()).spawn(move || pump.run()).map_err(failed)?;
    Ok(near.into())
}

/// Relays bytes between a local socket and a channel of the jump host's session.
struct TunnelRelay {
    // Dropped in this order: the channel before its session.
    channel: Channel,
    session: Session,
    socket: Arc<OwnedFd>,
    local: UnixStream,
    /// The bytes that are waiting to be sent to the target.
    to_target: VecDeque<u8>,
    /// The bytes from the target that are waiting to be written to the local socket.
    from_target: VecDeque<u8>,
}

impl TunnelRelay {
    /// Relays data until either side ends. Both ends then close with this thread, which the
    /// target's session notices.
    fn run(mut self) {
        while let Ok(progress) = self.relay_once() {
            if !progress && self.wait_until_ready().is_err() {
                break;
            }
        }
        let _ = self.channel.close();
    }

    /// Performs one nonblocking read and write in each direction, and returns whether any data
    /// moved. An error, including the end of either stream, ends the tunnel.
    fn relay_once(&mut self) -> io::Result<bool> {
        let mut buffer = vec![0; BUFFER_SIZE];
        let mut progress = false;
        if self.to_target.is_empty()
            && let Some(n) = none_if_would_block(self.local.read(&mut buffer))?
        {
            self.to_target.extend(
                buffer.get(..n).filter(|b| !b.is_empty()).ok_or(io::ErrorKind::UnexpectedEof)?,
            );
            progress = true;
        }

        if !self.to_target.is_empty()
            && let Some(n) =
                none_if_would_block(self.channel.write(self.to_target.make_contiguous()))?
        {
            self.to_target.drain(..n);
            progress |= n > 0;
        }

        if self.from_target.is_empty()
            && let Some(n) = none_if_would_block(self.channel.read(&mut buffer))?
        {
            if n == 0 && self.channel.eof() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.from_target.extend(buffer.get(..n).unwrap_or_default());
            progress |= n > 0;
        }

        if !self.from_target.is_empty()
            && let Some(n) =
                none_if_would_block(self.local.write(self.from_target.make_contiguous()))?
        {
            self.from_target.drain(..n);
            progress |= n > 0;
        }
        Ok(progress)
    }

    /// Waits for at most a second until one of the two sockets is ready for the pending work.
    fn wait_until_ready(&self) -> rustix::io::Result<()> {
        let mut local = PollFlags::empty();
        local.set(PollFlags::IN, self.to_target.is_empty());
        local.set(PollFlags::OUT, !self.from_target.is_empty());
        let mut remote = PollFlags::empty();
        remote.set(PollFlags::IN, self.from_target.is_empty() || !self.to_target.is_empty());
        remote.set(
            PollFlags::OUT,
            matches!(
                self.session.block_directions(),
                BlockDirections::Outbound | BlockDirections::Both
            ),
        );

        let mut fds = [
            PollFd::new(&self.local, local),
            PollFd::from_borrowed_fd(self.socket.as_fd(), remote),
        ];
        match poll(&mut fds, Some(&Timespec { tv_sec: 1, tv_nsec: 0 })) {
            Ok(_) | Err(rustix::io::Errno::INTR) => Ok(()),
            Err(e) => Err(e),
        }
    }
}

/// Converts the result of a nonblocking read or write, and returns `None` if the call would block
/// or was interrupted.
fn none_if_would_block(outcome: io::Result<usize>) -> io::Result<Option<usize>> {
    match outcome {
        Ok(n) => Ok(Some(n)),
        Err(e)
            if e.kind() == io::ErrorKind::WouldBlock || e.kind() == io::ErrorKind::Interrupted =>
        {
            Ok(None)
        }
        Err(e) => Err(e),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ssh::testing::temp_home;

    fn resolve_last_hop(jump: &str) -> Result<ConnectionTarget, RemoteError> {
        let (_home, options) = temp_home(&[]);
        let password = Some("geheim".to_owned());
        let target = ConnectionTarget {
            name: "n1".into(),
            host: "n1".into(),
            jump: Some(jump.into()),
            password,
            ..ConnectionTarget::default()
        };
        last_jump_host(&ResolvedSshSettings::resolve(&target, &options)?, &target)
            .map(Option::unwrap)
    }

    #[test]
    fn jump_host_chains_are_parsed() {
        let parts =
            |jump: &str| resolve_last_hop(jump).map(|t| (t.user, t.host, t.port, t.jump)).unwrap();
        assert_eq!(parts("gate"), (None, "gate".into(), None, None));
        assert_eq!(parts("me@gate:2222"), (Some("me".into()), "gate".into(), Some(2222), None));
        assert_eq!(
            parts("a@b@[fd00::1]:22"),
            (Some("a@b".into()), "fd00::1".into(), Some(22), None)
        );
        assert_eq!(parts("fd00::1"), (None, "fd00::1".into(), None, None));
        assert_eq!(
            parts("fd00::1:22"),
            (None, "fd00::1:22".into(), None, None),
            "a port stands behind brackets"
        );
        assert_eq!(parts("one,two:5"), (None, "two".into(), Some(5), Some("one".into())));
        assert_eq!(resolve_last_hop("gate").unwrap().password, None);

        for wrong in ["@gate", "gate:x", "gate:0", "a,", "[fd00::1]x"] {
            assert!(
                matches!(resolve_last_hop(wrong), Err(RemoteError::Settings { .. })),
                "{wrong}"
            );
        }
    }
}
