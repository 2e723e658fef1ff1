//! /etc/hosts as people have it.

use crate::node::{Cluster, both};

#[test]
fn bytes_of_other_encodings_stay() {
    let hosts = "printf '# \\326\\367\\273\\372 Z\\374rich\\n127.0.0.1 localhost\\n' >/etc/hosts";
    let cluster = Cluster::boot(&[(hosts, ""), (hosts, ""), (hosts, "")], "/dev/sdb");
    cluster.succeed(&["provision", "--only", "names", "--yes"]);
    let head = cluster.on(0, "head -n 1 /etc/hosts | od -An -tx1; grep -c node2 /etc/hosts");
    assert_eq!(head, " 23 20 d6 f7 bb fa 20 5a fc 72 69 63 68 0a\n1\n");
}

/// cloud-init writes the file again from its template at every boot.
#[test]
fn the_names_survive_cloud_init() {
    let boot = "sed \"s/{{fqdn}}/$(hostname).example.com/; s/{{hostname}}/$(hostname)/; /^##/d\" /etc/cloud/templates/hosts.debian.tmpl >/etc/hosts";
    let cloud = format!(
        "mkdir -p /etc/cloud/templates; printf '%s\\n' '## template:jinja' \"# Your system has configured 'manage_etc_hosts' as True.\" \
         '127.0.1.1 {{{{fqdn}}}} {{{{hostname}}}}' '127.0.0.1 localhost' >/etc/cloud/templates/hosts.debian.tmpl\n{boot}"
    );
    let cluster = Cluster::boot(&[(&cloud, ""), (&cloud, ""), (&cloud, "")], "/dev/sdb");
    cluster.succeed(&["provision", "--only", "names", "--yes"]);
    for index in 0..3 {
        cluster.on(index, boot);
        assert!(cluster.on(index, "cat /etc/hosts").contains("172.16.0.47 mfsmaster\n"));
    }
    let again = cluster.succeed(&["provision", "--only", "names", "--yes"]);
    assert!(again.contains("othing to do"), "{again}");
}

#[test]
fn only_masters_need_the_inventorys_name() {
    let full = "hostname $(hostname).example.com";
    let cluster = Cluster::boot(&[("", ""), ("", ""), (full, ""), (full, "")], "/dev/sdb");
    cluster.succeed(&["provision", "--only", "names", "--yes"]);
    let cluster = Cluster::boot(&[("", ""), (full, ""), (full, "")], "/dev/sdb");
    let output = cluster.mfsctl(&["provision", "--only", "names", "--yes"]);
    assert!(!output.status.success() && both(&output).contains("the host name of node2 is node2.example.com"), "{}", both(&output));
}

/// With a list of advertisers, without its last line end, behind a link, and under an owner of its own.
#[test]
fn a_file_is_edited_as_it_is() {
    let hosts = "seq -f '0.0.0.0 ads%g.example.com' 50000 >>/etc/hosts; printf '10.0.0.9 printer' >>/etc/hosts
        mv /etc/hosts /srv/hosts; ln -s /srv/hosts /etc/hosts; chown daemon /srv/hosts; chmod 664 /srv/hosts";
    let cluster = Cluster::boot(&[("", ""), ("", ""), (hosts, "")], "/dev/sdb");
    cluster.succeed(&["provision", "--only", "names", "--yes"]);
    let found = cluster.on(2, "stat -c '%U %a' /srv/hosts; grep -c ads /srv/hosts; tail -n 4 /srv/hosts; readlink /etc/hosts");
    assert_eq!(found, "daemon 664\n50000\n10.0.0.9 printer\n# mfsctl begin\n172.16.0.47 mfsmaster\n# mfsctl end\n/srv/hosts\n");
}
