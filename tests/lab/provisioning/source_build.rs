//! Installs a MooseFS that was built from source, and checks that an adoption has replaced it. Start
//! with [`install_source_build`].

use crate::harness::LabWorld;

/// The environment variable that names a gzipped tar archive of `make install DESTDIR=DIR`.
pub const SOURCE_BUILD_ENV_VAR: &str = "MFSCTL_TEST_SOURCE_BUILD";
/// The packages that the programs need in order to run.
pub const RUNTIME_PACKAGES: &str = "fuse3";

/// Unpacks the archive, and writes the build's directories and user to `/root/build.env`.
const INSTALL_SCRIPT: &str = r#"set -e
tar -C / -xzv --keep-directory-symlink --no-overwrite-dir >/root/installed
directory_of() { dirname "$(sed -n "s,^\.\(.*/$1\)$,\1,p" /root/installed | head -n 1)"; }
etc=$(directory_of mfsmaster.cfg.sample) data=$(directory_of metadata.mfs.empty)
user=$(sed -n 's/^# WORKING_USER = //p' "$etc/mfsmaster.cfg.sample")
id "$user" || useradd --system --user-group "$user"
chown -R "$user:" "$data"
printf 'etc=%s data=%s user=%s\n' "$etc" "$data" "$user" >/root/build.env
systemctl daemon-reload"#;

pub fn install_source_build(w: &LabWorld, node: &str) {
    let archive = std::fs::read(std::env::var(SOURCE_BUILD_ENV_VAR).unwrap()).unwrap();
    let (code, output) = w.try_sh_with_input(node, INSTALL_SCRIPT, &archive, 120);
    assert_eq!(code, 0, "{node}: {output}");
}

/// Returns what a dry run must say about the release of the source build on `node`.
pub fn expected_release_note(w: &LabWorld, node: &str) -> String {
    let built = w.sh(node, "mfsmaster -v | grep -oE '[0-9]+[.][0-9]+[.][0-9]+' | head -n 1");
    let offered = w.sh(node, "apt-cache madison moosefs-master | grep -oE '[0-9.]+-' | head -n 1");

    let (built, offered) = (built.trim(), offered.trim().trim_end_matches('-'));
    if built == offered {
        return format!("MooseFS stays at {built}");
    }
    format!("MooseFS changes from {built} to {offered}")
}

/// Asserts that each daemon on `nodes` runs its package's program, which is also the one in PATH.
pub fn assert_daemons_are_packaged(w: &LabWorld, nodes: &[&str]) {
    const CHECK: &str = r#"pids=$(pidof mfsmaster mfsmetalogger mfschunkserver) || exit
        for pid in $pids; do
          name=$(cat /proc/$pid/comm) || continue
          [ /proc/$pid/exe -ef /usr/sbin/$name ] && [ $(command -v $name) -ef /usr/sbin/$name ] || exit
          ! dpkg --verify moosefs-${name#mfs} | grep sbin/ || exit
        done"#;
    nodes.iter().for_each(|node| drop(w.sh(node, CHECK)));
}
