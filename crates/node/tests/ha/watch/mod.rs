//! What the service looks after beside its decisions.

mod alerts;
mod cost;
mod pulse;
mod ready;
mod resource;
mod space;
mod told;
mod trial;
