//! The metadata before a start of mfsmaster.
