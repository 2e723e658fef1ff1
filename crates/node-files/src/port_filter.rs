//! The files of the filter that closes the cluster's ports to other machines.

declare_files! {
    /// Loads the port filter into the kernel.
    SCRIPT = "/usr/local/sbin/mfs-ports", All, Program, WithCluster;
    /// One line for each port: its number, and the networks that it admits.
    CONFIG_FILE = "/etc/mfs-ports.conf", All, Text, WithCluster;
    /// Loads the port filter at boot.
    UNIT_FILE = "/etc/systemd/system/mfs-ports.service", All, Text, WithCluster;
}
