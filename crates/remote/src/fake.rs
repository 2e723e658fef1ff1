//! Nodes that exist only in memory, for tests of everything above this module.
//!
//! A test says what each node answers and where it breaks, runs the code under
//! test against [`FakeConnector`], and then reads the recorded history:
//!
//! ```
//! use remote::fake::{FakeConnector, Reply};
//! use remote::{Connect, Request, Target};
//!
//! let fake = FakeConnector::new();
//! fake.host("node1").on(|r| r.argv[0] == "hostname", Reply::ok("node1\n"));
//! let mut node = fake.connect(&Target { name: "node1".into(), ..Target::default() })?;
//! assert_eq!(node.run(&Request::new(["hostname"]))?.text(), "node1\n");
//! assert_eq!(fake.host("node1").commands(), ["hostname"]);
//! # Ok::<(), remote::RemoteError>(())
//! ```
//!
//! Every handle is a cheap clone of shared state and may be used from any thread.

mod host;
mod reply;
mod transport;

pub use self::host::{Call, FakeHost};
pub use self::reply::{Reply, output};
pub use self::transport::FakeConnector;
