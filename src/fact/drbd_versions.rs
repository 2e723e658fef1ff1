//! Which releases of DRBD's module replicate with each other, by what each accepts at the handshake (`drbd_do_features`).

use super::release::{order, upstream};

/// The first and the last of some releases.
pub type Releases = [&'static str; 2];

/// Each of the first refuses each of the second, or is refused by it.
const APART: &[(Releases, Releases)] = &[
    (["8", "8.99"], ["9.1.0", "9.1.7"]),
    (["9.0.0", "9.0.25"], ["9.1.23", "9.1.99"]),
    (["9.0.0", "9.0.25"], ["9.2.12", "99"]),
    (["9.2.0", "9.2.2"], ["9.2.17", "9.2.99"]),
    (["9.2.0", "9.2.2"], ["9.3.1", "99"]),
];

/// What to do about releases that refuse each other.
pub const BRIDGE: &str = "install a release that replicates with the older one, and boot it, the standby first: 9.1.8 or later after 8.4, \
                          9.0.32 after an earlier 9.0, 9.2.16 after 9.2.0 to 9.2.2";

fn is_among(version: &str, [first, last]: Releases) -> bool {
    order(first, upstream(version)).is_le() && order(upstream(version), last).is_le()
}

/// The releases that do not replicate with this one.
pub fn refused_by(version: &str) -> impl Iterator<Item = Releases> {
    APART.iter().flat_map(|&(a, b)| [(a, b), (b, a)]).filter(|(own, _)| is_among(version, *own)).map(|(_, others)| others)
}

pub fn replicate(one: &str, other: &str) -> bool {
    !refused_by(one).any(|releases| is_among(other, releases))
}

/// Two modules that refuse each other, in words. Each master is given with those that it runs or would load.
pub fn apart<'a>(masters: impl IntoIterator<Item = (&'a str, [Option<&'a str>; 2])>) -> Option<String> {
    let all: Vec<_> = masters.into_iter().flat_map(|(name, modules)| modules.into_iter().flatten().map(move |m| (name, m))).collect();
    let mut pairs = all.iter().flat_map(|one| all.iter().map(move |other| (one, other)));
    let ((here, one), (there, other)) = pairs.find(|(one, other)| one.0 != other.0 && !replicate(one.1, other.1))?;
    Some(format!("DRBD {one} on {here} and {other} on {there} do not replicate with each other"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_that_refuse_each_other() {
        for (one, other, well) in [
            ("8.4.11", "8.4.7", true),
            ("8.4.11", "9.0.32-1", true),
            ("9.1.7", "8.4.11", false),
            ("8.4.11", "9.1.8", true),
            ("8.4.11", "9.3.3", true),
            ("9.0.25-1", "9.1.22", true),
            ("9.1.23", "9.0.25-1", false),
            ("9.0.26-1", "9.1.23", true),
            ("9.0.25", "9.2.11", true),
            ("9.0.25", "9.2.12", false),
            ("9.0.25", "9.3.0", false),
            ("9.2.16", "9.3.3", true),
            ("9.2.2", "9.2.16", true),
            ("9.2.2", "9.2.17", false),
            ("9.2.0", "9.3.0", true),
            ("9.2.0", "9.3.1", false),
            ("9.2.3", "9.3.3", true),
            ("9.1.23", "9.3.3", true),
        ] {
            assert_eq!((replicate(one, other), replicate(other, one)), (well, well), "{one} and {other}");
        }
    }
}
