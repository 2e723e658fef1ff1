//! Where packages come from.

use super::*;

#[derive(Debug, Clone, Serialize)]
pub struct Repositories {
    pub moosefs: MooseFsSource,
    pub elrepo: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base_url: Option<String>,
    pub elrepo_mirror: Option<Mirror>,
    pub fastestmirror: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum MooseFsSource {
    /// The project's official repository for the version line.
    Official,
    Distribution,
    Mirror(Mirror),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Mirror {
    pub url: String,
    pub suite: String,
    pub components: Vec<String>,
    pub key: Option<String>,
    pub exclusive: bool,
}

impl Repositories {
    pub fn read(f: &mut Fields<'_, '_>) -> Self {
        let base_url = "CentOS 7: where the system's own os/, updates/ and extras/ are, e.g. http://vault.centos.org/7.9.2009";
        Self {
            moosefs: moosefs(f),
            elrepo: f.key("elrepo", "use ELRepo for DRBD on Enterprise Linux masters; default true").bool().unwrap_or(true),
            base_url: f.key("base_url", base_url).by(Shape::Text, url),
            elrepo_mirror: f.key("elrepo_mirror", "mirror of ELRepo").section("mirror", Mirror::read),
            fastestmirror: f
                .key("fastestmirror", "install yum-plugin-fastestmirror on Enterprise Linux 7 and older; default false")
                .bool()
                .unwrap_or(false),
        }
    }

    /// Logins in its addresses, `user:password`, for masking.
    pub fn secrets(&self) -> Vec<Secret> {
        let mirror = if let MooseFsSource::Mirror(mirror) = &self.moosefs { Some(mirror) } else { None };
        let mirrors = mirror.into_iter().chain(&self.elrepo_mirror).map(|mirror| &mirror.url);
        let login = |url: &String| Some(url.split_once("://")?.1.split('/').next()?.rsplit_once('@')?.0.to_owned());
        mirrors.chain(&self.base_url).filter_map(login).filter(|login| login.contains(':')).map(Secret::new).collect()
    }
}

fn moosefs(f: &mut Fields<'_, '_>) -> MooseFsSource {
    let about = "official (default): the project's repository; distribution: the distribution's packages; or a mirror";
    let mirror = |f: &mut Fields<'_, '_>| f.must("mirror", "a mirror, e.g. an offline one").section("mirror", Mirror::read);
    match f.key("moosefs", about).word_or_section(&["official", "distribution"], "moosefs-mirror", mirror) {
        (_, Some(mirror)) => MooseFsSource::Mirror(mirror),
        (Some("distribution"), None) => MooseFsSource::Distribution,
        _ => MooseFsSource::Official,
    }
}

impl Mirror {
    fn read(f: &mut Fields<'_, '_>) -> Option<Self> {
        let url = f.must("url", "base URL, e.g. http://10.0.0.1/debian").by(Shape::Text, url);
        let suite = f.key("suite", "apt: suite; default ./ (a flat repository)").text(rule::apt_word).unwrap_or_else(|| "./".to_owned());
        let written = f.key("components", "apt: components; default main, none for a flat repository").texts();
        let mut components = Vec::new();
        for item in written.unwrap_or_default() {
            match rule::apt_word(&item.value) {
                Ok(()) => components.push(item.value),
                Err(rule) => f.r.error(item.at, format!("unsafe component {:?}", item.value), rule),
            }
        }
        let flat = suite.ends_with('/');
        if flat && !components.is_empty() {
            f.r.error(
                f.place("components"),
                format!("a flat suite ({suite}) has no components"),
                "remove `components:`, or name a suite such as bookworm",
            );
        } else if !flat && components.is_empty() {
            components.push("main".to_owned());
        }
        let key = f.key("key", "the signing key itself, ASCII armoured; usually `!file key.asc`").by(Shape::Secret, key);
        if f.get("key").is_none() {
            let message = format!("{} has no signing key: its packages cannot be verified", f.what);
            f.r.findings.warn(f.at, message, "add `key: !file key.asc`");
        }
        let exclusive = f.key("exclusive", "apt: use only this repository, for every package; default false").bool();
        Some(Self { url: url?, suite, components, key, exclusive: exclusive.unwrap_or(false) })
    }
}

/// The URL is not shown: it may carry a login.
fn url(r: &mut Reader<'_>, tree: &Tree, what: &str) -> Option<String> {
    let text = r.text(tree, "url")?;
    match rule::url(&text.value) {
        Ok(()) => Some(text.value.trim_end_matches('/').to_owned()),
        Err(rule) => {
            r.error(text.at, format!("unsafe {what}"), rule);
            None
        }
    }
}

/// A signing key is public: a plain one is no secret in a readable file.
fn key(r: &mut Reader<'_>, tree: &Tree, _: &str) -> Option<String> {
    let plain = r.plain_secrets.len();
    let key = r.secret(tree, "repository key");
    r.plain_secrets.truncate(plain);
    let key = key?;
    let armoured = pgp::created(key.expose()).is_some();
    if r.around.workstation.is_some() && !armoured {
        r.error(
            tree.at,
            "the repository key is not an ASCII armoured public key",
            "export it with `gpg --armor --export KEYID > key.asc` and write `key: !file key.asc`",
        );
        return None;
    }
    Some(key.expose().to_owned())
}
