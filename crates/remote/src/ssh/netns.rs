//! Opens the TCP connection to a host, inside another network namespace if necessary. The entry
//! point is [`dial_host`].
//!
//! A short-lived thread does this, because setns(2) changes the calling thread permanently, and
//! because an unresponsive name server must not block a worker for longer than the connect timeout.

use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream, ToSocketAddrs};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{self, AddressFamily, SocketFlags, SocketType, sockopt};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::settings::{BindSource, ResolvedSshSettings};
use super::{connect_timeout_error, settings_error, unreachable_error};
use crate::local::LocalTransport;
use crate::{CommandRequest, RemoteError, Transport};

/// The number of bytes that the kernel may queue for sending. A keepalive waits behind all of them,
/// so a larger buffer would make a slow link look dead.
const SEND_BUFFER_SIZE: usize = 256 * 1024;

impl BindSource {
    /// Formats the ssh_config setting that selected this source, for error messages.
    fn config_line(&self) -> String {
        match self {
            Self::Address(name) => format!("BindAddress {name}"),
            Self::Interface(name) => format!("BindInterface {name}"),
        }
    }

    /// Creates a nonblocking socket that is bound to an address of this source, in the address
    /// family of `destination`.
    fn bind_socket(&self, destination: &SocketAddr) -> io::Result<OwnedFd> {
        let addresses: Vec<SocketAddr> = match self {
            Self::Address(name) => (name.as_str(), 0).to_socket_addrs()?.collect(),
            Self::Interface(name) => interface_addresses(name, destination)?,
        };
        let fits = addresses.iter().find(|from| from.is_ipv4() == destination.is_ipv4());
        let from = fits.ok_or_else(|| {
            io::Error::new(
                io::ErrorKind::NotFound,
                format!("no source address for connecting to {}", destination.ip()),
            )
        })?;

        let family = if destination.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let socket = net::socket_with(
            family,
            SocketType::STREAM,
            SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
            None,
        )?;
        net::bind(&socket, from)?;
        Ok(socket)
    }
}

/// Returns the addresses of the interface `name` as source addresses for `destination`. Loopback
/// and link-local addresses come last, as in ssh.
fn interface_addresses(name: &str, destination: &SocketAddr) -> io::Result<Vec<SocketAddr>> {
    // The `ip` process inherits the network namespace of this thread.
    let request = CommandRequest::new(["ip", "-o", "addr", "show", "dev", name])
        .with_timeout(Duration::from_secs(5));
    let output = LocalTransport::new("this machine").run(&request).map_err(io::Error::other)?;
    if !output.success() {
        return Err(io::Error::other(output.stderr_text().trim().to_owned()));
    }

    let mut addresses = parse_ip_addr_output(&output.stdout_text());
    addresses.sort_by_key(|ip| {
        ip.is_loopback() || matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
    });

    // A link-local address is valid only with its scope id, which is copied from the destination.
    let to_source_address = |ip: IpAddr| {
        let mut from = *destination;
        from.set_ip(ip);
        from.set_port(0);
        from
    };
    Ok(addresses.into_iter().map(to_source_address).collect())
}

/// Parses the addresses from the output of `ip -o addr`, which has lines like
/// `2: eth0    inet 10.0.0.1/24 brd …`.
fn parse_ip_addr_output(text: &str) -> Vec<IpAddr> {
    let address = |line: &str| {
        let mut words =
            line.split_ascii_whitespace().skip_while(|word| !["inet", "inet6"].contains(word));
        words.nth(1)?.split('/').next()?.parse().ok()
    };
    text.lines().filter_map(address).collect()
}

/// Connects a socket that is already bound, like [`TcpStream::connect_timeout`], and returns it in
/// blocking mode.
fn connect_bound_socket(
    socket: OwnedFd,
    destination: &SocketAddr,
    timeout: Duration,
) -> io::Result<TcpStream> {
    match net::connect(&socket, destination) {
        Err(Errno::INPROGRESS) => {
            let limit = Timespec::try_from(timeout).ok();
            if retry_on_intr(|| poll(&mut [PollFd::new(&socket, PollFlags::OUT)], limit.as_ref()))?
                == 0
            {
                return Err(io::ErrorKind::TimedOut.into());
            }
            sockopt::socket_error(&socket)??;
        }
        done => done?,
    }
    let stream = TcpStream::from(socket);
    stream.set_nonblocking(false)?;
    Ok(stream)
}

/// Opens a TCP connection to the host of `settings` within `timeout`. The connection breaks if data
/// stays unacknowledged for `silence_timeout`.
pub(super) fn dial_host(
    settings: &ResolvedSshSettings,
    timeout: Duration,
    silence_timeout: Duration,
) -> Result<TcpStream, RemoteError> {
    let (send, receive) = mpsc::channel();
    let target = settings.clone();
    let helper = thread::Builder::new().name("dial".to_owned());
    let spawned = helper.spawn(move || send.send(resolve_and_connect(&target, timeout)));
    spawned.map_err(|e| {
        unreachable_error(settings, format!("cannot start the connection thread: {e}"))
    })?;

    // The helper thread enforces the timeout itself, except while the resolver hangs.
    let outcome = receive.recv_timeout(timeout + Duration::from_millis(500));
    let stream = outcome.unwrap_or_else(|_| {
        Err(connect_timeout_error(&settings.node, &settings.address(), timeout))
    })?;
    let millis = u32::try_from(silence_timeout.as_millis()).unwrap_or(u32::MAX);
    let set = sockopt::set_tcp_nodelay(stream.as_fd(), true)
        .and_then(|()| sockopt::set_tcp_user_timeout(stream.as_fd(), millis))
        .and_then(|()| sockopt::set_socket_keepalive(stream.as_fd(), true))
        .and_then(|()| sockopt::set_socket_send_buffer_size(stream.as_fd(), SEND_BUFFER_SIZE));
    set.map_err(|e| unreachable_error(settings, format!("cannot set up the connection: {e}")))?;
    Ok(stream)
}

/// Connects to `address` from the network namespace and the source address of `settings`, and
/// closes the connection.
pub(super) fn connect_once(
    settings: &ResolvedSshSettings,
    address: SocketAddr,
    timeout: Duration,
) -> io::Result<()> {
    let connect = || {
        settings.netns.as_deref().map_or(Ok(()), enter_namespace)?;
        match &settings.bind_source {
            Some(source) => connect_bound_socket(source.bind_socket(&address)?, &address, timeout),
            None => TcpStream::connect_timeout(&address, timeout),
        }
    };

    // A thread stays in the namespace that it has entered.
    let outcome = thread::scope(|scope| {
        let helper = thread::Builder::new().spawn_scoped(scope, connect)?;
        helper.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    outcome.map(drop)
}

fn enter_namespace(path: &std::path::Path) -> io::Result<()> {
    let namespace = File::open(path)?;
    Ok(move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?)
}

/// Moves the calling thread into the configured network namespace, resolves the host, and tries its
/// addresses in turn. The addresses share `timeout`.
fn resolve_and_connect(
    settings: &ResolvedSshSettings,
    timeout: Duration,
) -> Result<TcpStream, RemoteError> {
    let deadline = Instant::now() + timeout;
    if let Some(path) = &settings.netns {
        enter_namespace(path).map_err(|e| {
            settings_error(
                settings,
                format!("cannot enter network namespace {}: {e}", path.display()),
            )
        })?;
    }

    let unknown = |e: io::Error| {
        unreachable_error(settings, format!("cannot find the address of {}: {e}", settings.host))
    };
    let addresses: Vec<_> =
        (settings.host.as_str(), settings.port).to_socket_addrs().map_err(unknown)?.collect();
    let mut failure = unknown(io::Error::new(io::ErrorKind::NotFound, "no address"));
    let mut tried = false;
    for (index, address) in addresses.iter().enumerate() {
        let left = u32::try_from(addresses.len() - index).unwrap_or(1);
        let share = (deadline.saturating_duration_since(Instant::now()) / left)
            .max(Duration::from_millis(1));
        let outcome =
            match settings.bind_source.as_ref().map(|source| (source, source.bind_socket(address)))
            {
                None => TcpStream::connect_timeout(address, share),
                Some((_, Ok(socket))) => connect_bound_socket(socket, address, share),
                Some((source, Err(e))) => {
                    // The error from an actual connection attempt takes precedence.
                    if !tried {
                        failure =
                            settings_error(settings, format!("{}: {e}", source.config_line()));
                    }
                    continue;
                }
            };

        tried = true;
        failure = match outcome {
            Ok(stream) => return Ok(stream),
            Err(e) if e.kind() == io::ErrorKind::ConnectionRefused => {
                RemoteError::Refused { node: settings.node.clone(), address: address.to_string() }
            }
            Err(e) if e.kind() == io::ErrorKind::TimedOut => {
                connect_timeout_error(&settings.node, &address.to_string(), timeout)
            }
            Err(e) => unreachable_error(settings, format!("{address}: {e}")),
        };
    }
    Err(failure)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_from_what_ip_prints() {
        let text = "2: eth0    inet 10.0.0.1/24 brd 10.0.0.255 scope global eth0\\       valid_lft \
                    forever preferred_lft forever\n\
                    2: eth0    inet 10.9.0.1 peer 10.9.0.2/32 scope global eth0\n\
                    2: eth0    inet6 fe80::1/64 scope link \\ valid_lft forever\n";
        let addresses: Vec<IpAddr> =
            ["10.0.0.1", "10.9.0.1", "fe80::1"].iter().map(|ip| ip.parse().unwrap()).collect();
        assert_eq!(parse_ip_addr_output(text), addresses);
    }
}
