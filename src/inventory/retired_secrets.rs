//! The record of the secrets that `rotate-secrets` has replaced, by which an outdated inventory is
//! recognised. Start with [`record_retired_secrets`] and [`find_retired_secret`].
//!
//! Each line has a salt, and the digest of that salt, a secret and its purpose. The purpose counts
//! because an inventory may use one value for several, of which only one is rotated.

use std::collections::BTreeSet;

use moosefs::metadata::sha256_hex;

use super::model::Cluster;
use super::password::password_digest;

/// The purpose of a secret as the operator knows it, and its value.
type NamedSecret = (&'static str, Vec<u8>);

/// Returns the lines for the secrets of `old` that `new` no longer has.
pub fn record_retired_secrets(old: &Cluster, new: &Cluster, salt: &str) -> Vec<String> {
    let retired = &rotatable_secrets(old) - &rotatable_secrets(new);
    retired.iter().map(|secret| format!("{salt} {}", salted_digest(salt, secret))).collect()
}

/// Returns the purpose of a secret of `cluster` that is in `record`, if there is one.
pub fn find_retired_secret(cluster: &Cluster, record: &str) -> Option<&'static str> {
    let entries = BTreeSet::from_iter(record.lines().filter_map(|line| line.split_once(' ')));
    let salts = BTreeSet::from_iter(entries.iter().map(|(salt, _)| *salt));
    let is_retired = |secret: &NamedSecret| {
        salts.iter().any(|salt| entries.contains(&(*salt, salted_digest(salt, secret).as_str())))
    };
    rotatable_secrets(cluster).into_iter().find(is_retired).map(|(purpose, _)| purpose)
}

fn rotatable_secrets(cluster: &Cluster) -> BTreeSet<NamedSecret> {
    let of_servers = [
        ("moosefs.auth", Some(&cluster.moosefs.auth)),
        ("drbd.secret", Some(&cluster.drbd.secret)),
        ("keepalived.password", cluster.keepalived.password.as_ref()),
        ("ha.witness_secret", Some(&cluster.ha.witness_secret)),
    ];
    let of_servers = of_servers
        .into_iter()
        .filter_map(|(purpose, secret)| Some((purpose, secret?.expose().as_bytes().to_vec())))
        .filter(|(_, value)| !value.is_empty());

    // A password may be written as its text or as its digest.
    let passwords = cluster.exports.iter().filter_map(|export| export.password.as_ref());
    let of_exports = passwords
        .map(|password| ("password of an export or a tenant", password_digest(password).to_vec()));
    of_servers.chain(of_exports).collect()
}

fn salted_digest(salt: &str, (purpose, value): &NamedSecret) -> String {
    sha256_hex(&[salt.as_bytes(), purpose.as_bytes(), value].join(&0))
}
