//! Tests the SSH transport against a real OpenSSH server, with each pitfall of ssh, sudo and
//! `known_hosts`. The fixture is [`server::SshdSandbox`].
//!
//! Needs root and Debian's `openssh-server`, `openssh-client`, `sudo`, `iproute2` and `util-linux`.
//! Every server runs in its own mount and PID namespaces with its own users, so the machine's files
//! are not touched.

mod backup;
mod commands;
mod debug_log;
mod exec;
mod faults;
mod hostkeys;
mod login;
mod routes;
mod server;
mod sudo;
