//! Tests host names, and the editing of `/etc/hosts` in the forms that real servers have it.

use crate::nodes::node::{NamespaceCluster, combined_output};

#[test]
fn bytes_of_other_encodings_are_preserved() {
    let hosts = "printf '# \\326\\367\\273\\372 Z\\374rich\\n127.0.0.1 localhost\\n' >/etc/hosts";
    let cluster = NamespaceCluster::boot(&[(hosts, ""), (hosts, ""), (hosts, "")], "/dev/sdb");
    cluster.run_ok(&["provision", "--only", "names", "--yes"]);
    let head =
        cluster.run_on_node(0, "head -n 1 /etc/hosts | od -An -tx1; grep -c node2 /etc/hosts");
    assert_eq!(head, " 23 20 d6 f7 bb fa 20 5a fc 72 69 63 68 0a\n1\n");
}

/// cloud-init rewrites the file from its template at every boot.
#[test]
fn the_names_survive_cloud_init() {
    let boot = "sed \"s/{{fqdn}}/$(hostname).example.com/; s/{{hostname}}/$(hostname)/; /^##/d\" \
                /etc/cloud/templates/hosts.debian.tmpl >/etc/hosts";
    let cloud = format!(
        "mkdir -p /etc/cloud/templates; printf '%s\\n' '## template:jinja' \"# Your system has \
         configured 'manage_etc_hosts' as True.\" '127.0.1.1 {{{{fqdn}}}} {{{{hostname}}}}' \
         '127.0.0.1 localhost' >/etc/cloud/templates/hosts.debian.tmpl\n\
         {boot}"
    );
    let cluster = NamespaceCluster::boot(&[(&cloud, ""), (&cloud, ""), (&cloud, "")], "/dev/sdb");
    cluster.run_ok(&["provision", "--only", "names", "--yes"]);
    for index in 0..3 {
        cluster.run_on_node(index, boot);
        assert!(cluster.run_on_node(index, "cat /etc/hosts").contains("172.16.0.47 mfsmaster\n"));
    }

    let again = cluster.run_ok(&["provision", "--only", "names", "--yes"]);
    assert!(again.contains("othing to do"), "{again}");
}

#[test]
fn only_masters_need_the_host_name_of_the_inventory() {
    let full = "hostname $(hostname).example.com";
    let cluster = NamespaceCluster::boot(&[("", ""), ("", ""), (full, ""), (full, "")], "/dev/sdb");
    cluster.run_ok(&["provision", "--only", "names", "--yes"]);
    let cluster = NamespaceCluster::boot(&[("", ""), (full, ""), (full, "")], "/dev/sdb");
    let output = cluster.run_mfsctl(&["provision", "--only", "names", "--yes"]);
    assert!(
        !output.status.success()
            && combined_output(&output).contains("the host name of node2 is node2.example.com"),
        "{}",
        combined_output(&output)
    );
}

/// The file has a long ad-blocking list, lacks its final newline, is behind a symbolic link, and
/// has another owner than root.
#[test]
fn editing_the_hosts_file_preserves_its_content_owner_and_symlink() {
    let hosts = "seq -f '0.0.0.0 ads%g.example.com' 50000 >>/etc/hosts; printf '10.0.0.9 printer' >>/etc/hosts
        mv /etc/hosts /srv/hosts; ln -s /srv/hosts /etc/hosts; chown daemon /srv/hosts; chmod 664 /srv/hosts";
    let cluster = NamespaceCluster::boot(&[("", ""), ("", ""), (hosts, "")], "/dev/sdb");
    cluster.run_ok(&["provision", "--only", "names", "--yes"]);

    let output = cluster.run_on_node(
        2,
        "stat -c '%U %a' /srv/hosts; grep -c ads /srv/hosts; tail -n 4 /srv/hosts; readlink \
         /etc/hosts",
    );
    assert_eq!(
        output,
        "daemon 664\n\
         50000\n\
         10.0.0.9 printer\n\
         # mfsctl begin\n\
         172.16.0.47 mfsmaster\n\
         # mfsctl end\n\
         /srv/hosts\n"
    );
}
