//! What the service looks after beside the core's decisions.

mod around;
pub mod ballots;
mod elected;
pub mod ready;
pub mod resource;
pub mod transitions;

pub use around::Around;
