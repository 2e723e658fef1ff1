//! Steps that set up the operating system: host names, package repositories, packages, the port
//! filter and the firewall. Each module lists its steps in `STEPS`; start with [`package::STEPS`].

pub mod firewall;
pub mod host_names;
pub mod package;
pub mod port_filter;
pub mod repository;
pub mod selinux;
