//! Why an action did not end well.

use std::time::Duration;

use crate::remote::RemoteError;

#[derive(Debug, thiserror::Error)]
pub enum ActError {
    /// The node could not be spoken to; whether the action took effect is unknown.
    #[error("{0}")]
    Remote(#[from] RemoteError),
    #[error("{status}{}", indented(.output))]
    Command { status: String, output: String },
    /// The host is not as planned for; nothing was changed.
    #[error("not done, because this is not true: {because}{}", indented(.found))]
    NotAsPlanned { because: String, found: String },
    #[error("not within {} s{}", .deadline.as_secs(), indented(.output))]
    Waited { deadline: Duration, output: String },
    /// The node cannot have this mfsctl's program; nothing was changed.
    #[error("{0}")]
    NoProgram(String),
    #[error("stopped by the operator")]
    Interrupted,
}

fn indented(text: &str) -> String {
    text.trim().lines().map(|line| format!("\n    {line}")).collect()
}
