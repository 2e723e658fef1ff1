//! Whole commands against nodes as people have them, without machines: each node is a set of namespaces with a real sshd and
//! a root that vanishes, up in half a second. Logins, shells, files, names and disks are tried here; daemons and DRBD in the lab.
//!
//! Needs root, overlayfs, and Debian's `openssh-server`, `openssh-client`, `sudo`, `iproute2`, `util-linux`, `e2fsprogs`, `fish`,
//! `tcsh`, `csh`, `zsh`. The machine's files are not touched.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod advice;
mod disks;
mod logins;
mod names;
mod node;
mod virtual_ip;
mod workstation;
