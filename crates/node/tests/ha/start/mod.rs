//! The metadata before a start of mfsmaster.

mod cost;
mod damage;
mod dice;
mod found;
mod histories;
mod holes;
mod metadata;
mod new_chunks;
mod release;
mod replay;
mod sessions;
