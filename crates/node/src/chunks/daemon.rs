//! A master or a chunkserver, at its port for clients.

use std::fmt;
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use moosefs::protocol::ProtocolError;

use crate::start::trial::resolved;

const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub struct Daemon {
    /// A name or an address.
    pub host: String,
    pub port: u16,
}

impl Daemon {
    /// Each question has a connection of its own: another master may serve by then.
    pub fn ask<T>(&self, question: impl FnOnce(&mut TcpStream) -> Result<T, ProtocolError>) -> Result<T, String> {
        let address = self.host.parse::<IpAddr>().ok().or_else(|| resolved(&self.host)?.parse().ok());
        let address = address.ok_or_else(|| format!("the name {} is not known", self.host))?;
        let connect = || {
            let stream = TcpStream::connect_timeout(&SocketAddr::new(address, self.port), PATIENCE)?;
            stream.set_read_timeout(Some(PATIENCE)).map(|()| stream)
        };
        question(&mut connect().map_err(|error| error.to_string())?).map_err(|error| error.to_string())
    }
}

impl fmt::Display for Daemon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}
