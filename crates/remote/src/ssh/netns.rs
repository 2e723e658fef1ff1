//! Opening the TCP connection, if need be inside another network namespace.
//!
//! A short-lived thread does it: setns(2) changes the calling thread for good, and a name
//! server that does not answer must not hold a worker longer than the connect timeout.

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

use super::settings::{Settings, Source};
use super::{no_answer, unreachable, wrong};
use crate::local::LocalTransport;
use crate::{RemoteError, Request, Transport};

/// Bytes the kernel may queue for sending. A keepalive waits behind all of them, so more would make a slow line look dead.
const SEND_BUFFER: usize = 256 * 1024;

impl Source {
    /// The setting that chose it.
    fn setting(&self) -> String {
        match self {
            Self::Address(name) => format!("BindAddress {name}"),
            Self::Interface(name) => format!("BindInterface {name}"),
        }
    }

    /// A socket on the way to `to` that comes from here.
    fn socket(&self, to: &SocketAddr) -> io::Result<OwnedFd> {
        let addresses: Vec<SocketAddr> = match self {
            Self::Address(name) => (name.as_str(), 0).to_socket_addrs()?.collect(),
            Self::Interface(name) => interface_addresses(name, to)?,
        };
        let fits = addresses.iter().find(|from| from.is_ipv4() == to.is_ipv4());
        let from = fits.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("no address for the way to {}", to.ip())))?;
        let family = if to.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
        let socket = net::socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None)?;
        net::bind(&socket, from)?;
        Ok(socket)
    }
}

/// The addresses of an interface, those that are good only on this machine or its link last, as ssh has them.
fn interface_addresses(name: &str, to: &SocketAddr) -> io::Result<Vec<SocketAddr>> {
    // The program enters the namespace that this thread is in.
    let asks = Request::new(["ip", "-o", "addr", "show", "dev", name]).within(Duration::from_secs(5));
    let output = LocalTransport::new("this machine").run(&asks).map_err(io::Error::other)?;
    if !output.success() {
        return Err(io::Error::other(output.error_text().trim().to_owned()));
    }
    let mut found = listed(&output.text());
    found.sort_by_key(|ip| ip.is_loopback() || matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()));
    // An address of the link is one only together with the link, which `to` names.
    let beside = |ip: IpAddr| {
        let mut from = *to;
        from.set_ip(ip);
        from.set_port(0);
        from
    };
    Ok(found.into_iter().map(beside).collect())
}

/// Lines like `2: eth0    inet 10.0.0.1/24 brd …`.
fn listed(text: &str) -> Vec<IpAddr> {
    let address = |line: &str| {
        let mut words = line.split_ascii_whitespace().skip_while(|word| !["inet", "inet6"].contains(word));
        words.nth(1)?.split('/').next()?.parse().ok()
    };
    text.lines().filter_map(address).collect()
}

/// What [`TcpStream::connect_timeout`] does, for a socket that has its own address already.
fn reach(socket: OwnedFd, to: &SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    match net::connect(&socket, to) {
        Err(Errno::INPROGRESS) => {
            let limit = Timespec::try_from(timeout).ok();
            if retry_on_intr(|| poll(&mut [PollFd::new(&socket, PollFlags::OUT)], limit.as_ref()))? == 0 {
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

/// Connects to the target. Data that stays unacknowledged for `silence` breaks the connection.
pub(super) fn dial(settings: &Settings, timeout: Duration, silence: Duration) -> Result<TcpStream, RemoteError> {
    let (send, receive) = mpsc::channel();
    let target = settings.clone();
    let helper = thread::Builder::new().name("dial".to_owned());
    let spawned = helper.spawn(move || send.send(connect(&target, timeout)));
    spawned.map_err(|e| unreachable(settings, format!("no thread to connect with: {e}")))?;
    // The helper keeps the timeout itself, except while the resolver is silent.
    let outcome = receive.recv_timeout(timeout + Duration::from_millis(500));
    let stream = outcome.unwrap_or_else(|_| Err(no_answer(&settings.node, &settings.address(), timeout)))?;
    let millis = u32::try_from(silence.as_millis()).unwrap_or(u32::MAX);
    let set = sockopt::set_tcp_nodelay(stream.as_fd(), true)
        .and_then(|()| sockopt::set_tcp_user_timeout(stream.as_fd(), millis))
        .and_then(|()| sockopt::set_socket_keepalive(stream.as_fd(), true))
        .and_then(|()| sockopt::set_socket_send_buffer_size(stream.as_fd(), SEND_BUFFER));
    set.map_err(|e| unreachable(settings, format!("cannot set up the connection: {e}")))?;
    Ok(stream)
}

fn connect(settings: &Settings, timeout: Duration) -> Result<TcpStream, RemoteError> {
    let end = Instant::now() + timeout;
    if let Some(path) = &settings.netns {
        let enter = || -> io::Result<()> {
            let namespace = File::open(path)?;
            Ok(move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?)
        };
        enter().map_err(|e| wrong(settings, format!("cannot enter network namespace {}: {e}", path.display())))?;
    }
    let unknown = |e: io::Error| unreachable(settings, format!("cannot find the address of {}: {e}", settings.host));
    let addresses: Vec<_> = (settings.host.as_str(), settings.port).to_socket_addrs().map_err(unknown)?.collect();
    let mut failure = unknown(io::Error::new(io::ErrorKind::NotFound, "no address"));
    let mut tried = false;
    for (index, address) in addresses.iter().enumerate() {
        let left = u32::try_from(addresses.len() - index).unwrap_or(1);
        let share = (end.saturating_duration_since(Instant::now()) / left).max(Duration::from_millis(1));
        let outcome = match settings.source.as_ref().map(|source| (source, source.socket(address))) {
            None => TcpStream::connect_timeout(address, share),
            Some((_, Ok(socket))) => reach(socket, address, share),
            Some((source, Err(e))) => {
                // What an address that can be tried says counts more.
                if !tried {
                    failure = wrong(settings, format!("{}: {e}", source.setting()));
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
            Err(e) if e.kind() == io::ErrorKind::TimedOut => no_answer(&settings.node, &address.to_string(), timeout),
            Err(e) => unreachable(settings, format!("{address}: {e}")),
        };
    }
    Err(failure)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_read_from_what_ip_prints() {
        let text = "2: eth0    inet 10.0.0.1/24 brd 10.0.0.255 scope global eth0\\       valid_lft forever preferred_lft forever\n\
            2: eth0    inet 10.9.0.1 peer 10.9.0.2/32 scope global eth0\n2: eth0    inet6 fe80::1/64 scope link \\ valid_lft forever\n";
        let found: Vec<IpAddr> = ["10.0.0.1", "10.9.0.1", "fe80::1"].iter().map(|ip| ip.parse().unwrap()).collect();
        assert_eq!(listed(text), found);
    }
}
