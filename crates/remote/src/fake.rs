//! In-memory nodes for testing the code that uses this crate. The entry point is [`FakeConnector`].
//!
//! A test defines how each node replies and where it fails, runs the code under test against the
//! connector, and then inspects the recorded history:
//!
//! ```
//! use remote::fake::{FakeConnector, FakeReply};
//! use remote::{CommandRequest, ConnectionTarget, Connector};
//!
//! let fake = FakeConnector::new();
//! fake.host("node1").on(|r| r.argv[0] == "hostname", FakeReply::ok("node1\n"));
//! let target = ConnectionTarget { name: "node1".into(), ..ConnectionTarget::default() };
//! let mut node = fake.connect(&target)?;
//! assert_eq!(node.run(&CommandRequest::new(["hostname"]))?.stdout_text(), "node1\n");
//! assert_eq!(fake.host("node1").commands(), ["hostname"]);
//! # Ok::<(), remote::RemoteError>(())
//! ```
//!
//! Every handle is a cheap clone of shared state and may be used from any thread.

mod host;
mod reply;
mod transport;

pub use self::host::{FakeHost, RecordedCall};
pub use self::reply::{FakeReply, fake_output};
pub use self::transport::FakeConnector;
