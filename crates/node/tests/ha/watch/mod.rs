//! What the service looks after beside its decisions.
