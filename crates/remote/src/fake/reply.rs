//! The scripted replies of a fake node to commands. See [`FakeReply`].

use std::sync::Arc;
use std::time::Duration;

use crate::{CommandExit, CommandOutput, CommandRequest};

/// Computes the output of a command from its request.
type OutputFactory = Arc<dyn Fn(&CommandRequest) -> CommandOutput + Send + Sync>;

/// How a fake node reacts to a command.
#[derive(Clone)]
pub struct FakeReply {
    pub(super) kind: FakeReplyKind,
    pub(super) delay: Duration,
}

/// The behaviour of a [`FakeReply`] after its delay.
#[derive(Clone)]
pub(super) enum FakeReplyKind {
    Output(CommandOutput),
    Dynamic(OutputFactory),
    LoseConnection,
    EndlessStream(Vec<(Duration, Vec<u8>)>),
}

impl FakeReply {
    fn new(kind: FakeReplyKind) -> Self {
        Self { kind, delay: Duration::ZERO }
    }

    /// Creates a reply that prints `stdout` and exits with code 0.
    pub fn ok(stdout: impl Into<Vec<u8>>) -> Self {
        Self::new(FakeReplyKind::Output(fake_output(
            CommandExit::Code(0),
            stdout.into(),
            Vec::new(),
        )))
    }

    /// Creates a reply that prints `stderr` and exits with `code`.
    pub fn exit(code: i32, stderr: impl Into<Vec<u8>>) -> Self {
        Self::new(FakeReplyKind::Output(fake_output(
            CommandExit::Code(code),
            Vec::new(),
            stderr.into(),
        )))
    }

    /// Creates a reply in which the command is killed by a signal, named without `SIG`.
    pub fn signal(name: &str) -> Self {
        Self::new(FakeReplyKind::Output(fake_output(
            CommandExit::Signal(name.to_owned()),
            Vec::new(),
            Vec::new(),
        )))
    }

    /// Creates a reply that is computed from the request, for nodes that have state. No lock is
    /// held while `compute_output` runs.
    pub fn from_fn(
        compute_output: impl Fn(&CommandRequest) -> CommandOutput + Send + Sync + 'static,
    ) -> Self {
        Self::new(FakeReplyKind::Dynamic(Arc::new(compute_output)))
    }

    /// Creates a reply that prints each of `pieces` after its pause and then stays silent. The
    /// command ends only when the consumer stops the stream or the request times out.
    pub fn endless_stream<B: Into<Vec<u8>>>(
        pieces: impl IntoIterator<Item = (Duration, B)>,
    ) -> Self {
        Self::new(FakeReplyKind::EndlessStream(
            pieces.into_iter().map(|(pause, piece)| (pause, piece.into())).collect(),
        ))
    }

    /// Creates a reply in which the connection is lost during the command and stays lost. A new
    /// connection works again.
    pub fn lose_connection() -> Self {
        Self::new(FakeReplyKind::LoseConnection)
    }

    /// Delays the reply by `delay` of real time.
    pub fn with_delay(mut self, delay: Duration) -> Self {
        self.delay = delay;
        self
    }
}

/// Builds a [`CommandOutput`] with zero elapsed time.
pub fn fake_output(exit: CommandExit, stdout: Vec<u8>, stderr: Vec<u8>) -> CommandOutput {
    CommandOutput { exit, stdout, stderr, elapsed: Duration::ZERO }
}
