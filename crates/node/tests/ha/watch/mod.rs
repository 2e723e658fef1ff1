//! What the service looks after beside its decisions.

mod alerts;
mod corruption;
mod cost;
mod pulse;
mod ready;
mod resource;
mod space;
pub mod told;
mod trial;
