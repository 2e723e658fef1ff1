//! Tests on machines and networks that differ from a fresh Debian installation.

pub mod cgroup_v1;
pub mod debian_11;
pub mod lived_in;
pub mod official_repository;
pub mod routed_vip;
pub mod selinux;
pub mod servers;
pub mod test_hosts;
pub mod ubuntu_tools;
