//! The `repositories` section of the inventory. See [`RepositoryConfig`].

use super::*;

/// The repositories from which the nodes install packages.
#[derive(Debug, Clone, Serialize)]
pub struct RepositoryConfig {
    pub moosefs: MooseFsSource,
    pub elrepo: bool,
    pub base_url: Option<String>,
    pub elrepo_mirror: Option<PackageMirror>,
    pub fastestmirror: bool,
}

/// The source of the MooseFS packages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum MooseFsSource {
    /// The project's official repository for the version line.
    Official,
    Distribution,
    Mirror(PackageMirror),
}

/// A package repository at a custom URL.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PackageMirror {
    pub url: String,
    pub suite: String,
    pub components: Vec<String>,
    pub key: Option<String>,
    pub exclusive: bool,
}

impl RepositoryConfig {
    /// Reads the `repositories` section.
    pub fn read(f: &mut FieldReader<'_, '_>) -> Self {
        let base_url = "CentOS 7: base URL of the os/, updates/ and extras/ repositories, e.g. \
                        http://vault.centos.org/7.9.2009";
        Self {
            moosefs: read_moosefs_source(f),
            elrepo: f
                .key("elrepo", "use ELRepo for DRBD on Enterprise Linux masters; default true")
                .bool()
                .unwrap_or(true),
            base_url: f.key("base_url", base_url).read_with(ValueShape::Text, read_repository_url),
            elrepo_mirror: f
                .key("elrepo_mirror", "mirror of ELRepo")
                .section("mirror", PackageMirror::read),
            fastestmirror: f
                .key(
                    "fastestmirror",
                    "install yum-plugin-fastestmirror on Enterprise Linux 7 and older; default \
                     false",
                )
                .bool()
                .unwrap_or(false),
        }
    }

    /// Returns the `user:password` credentials in the repository URLs, for masking them in output.
    pub fn secrets(&self) -> Vec<Secret> {
        let mirror =
            if let MooseFsSource::Mirror(mirror) = &self.moosefs { Some(mirror) } else { None };
        let mirrors = mirror.into_iter().chain(&self.elrepo_mirror).map(|mirror| &mirror.url);
        let login = |url: &String| {
            Some(url.split_once("://")?.1.split('/').next()?.rsplit_once('@')?.0.to_owned())
        };
        mirrors
            .chain(&self.base_url)
            .filter_map(login)
            .filter(|login| login.contains(':'))
            .map(Secret::new)
            .collect()
    }
}

/// Reads the `moosefs` key, which is `official`, `distribution` or a mirror.
fn read_moosefs_source(f: &mut FieldReader<'_, '_>) -> MooseFsSource {
    let about = "official (default): the project's repository; distribution: the distribution's \
                 packages; or a mirror";
    let mirror = |f: &mut FieldReader<'_, '_>| {
        f.required_key("mirror", "a mirror, e.g. an offline one")
            .section("mirror", PackageMirror::read)
    };
    match f.key("moosefs", about).choice_or_section(
        &["official", "distribution"],
        "moosefs-mirror",
        mirror,
    ) {
        (_, Some(mirror)) => MooseFsSource::Mirror(mirror),
        (Some("distribution"), None) => MooseFsSource::Distribution,
        _ => MooseFsSource::Official,
    }
}

impl PackageMirror {
    /// Reads a mirror, and warns if it has no signing key. Returns `None` if the URL is missing or
    /// invalid.
    fn read(f: &mut FieldReader<'_, '_>) -> Option<Self> {
        let url = f
            .required_key("url", "base URL, e.g. http://10.0.0.1/debian")
            .read_with(ValueShape::Text, read_repository_url);
        let suite = f
            .key("suite", "apt: suite; default ./ (a flat repository)")
            .text(rule::validate_apt_name)
            .unwrap_or_else(|| "./".to_owned());
        let written = f
            .key("components", "apt: components; default main, none for a flat repository")
            .text_list();
        let mut components = Vec::new();

        for item in written.unwrap_or_default() {
            match rule::validate_apt_name(&item.value) {
                Ok(()) => components.push(item.value),
                Err(rule) => {
                    f.reader.error(item.at, format!("unsafe component {:?}", item.value), rule)
                }
            }
        }

        let flat = suite.ends_with('/');
        if flat && !components.is_empty() {
            f.reader.error(
                f.position_of("components"),
                format!("a flat suite ({suite}) has no components"),
                "remove `components:`, or name a suite such as bookworm",
            );
        } else if !flat && components.is_empty() {
            components.push("main".to_owned());
        }

        let key = f
            .key("key", "the signing key itself, ASCII armoured; usually `!file key.asc`")
            .read_with(ValueShape::Secret, read_signing_key);
        if f.get("key").is_none() {
            let message =
                format!("{} has no signing key: its packages cannot be verified", f.label);
            f.reader.diagnostics.warn(f.at, message, "add `key: !file key.asc`");
        }

        let exclusive = f
            .key("exclusive", "apt: use only this repository, for every package; default false")
            .bool();
        Some(Self { url: url?, suite, components, key, exclusive: exclusive.unwrap_or(false) })
    }
}

/// Reads a repository URL and removes trailing slashes. Errors do not show the URL, because it may
/// contain credentials.
fn read_repository_url(
    reader: &mut ValueReader<'_>,
    tree: &YamlNode,
    label: &str,
) -> Option<String> {
    let text = reader.read_text(tree, "url")?;
    match rule::validate_repository_url(&text.value) {
        Ok(()) => Some(text.value.trim_end_matches('/').to_owned()),
        Err(rule) => {
            reader.error(text.at, format!("unsafe {label}"), rule);
            None
        }
    }
}

/// Reads an ASCII-armoured signing key with the syntax of a secret. The key is public, so an inline
/// key does not count as a plain-text secret.
fn read_signing_key(reader: &mut ValueReader<'_>, tree: &YamlNode, _: &str) -> Option<String> {
    let plain = reader.plain_secrets.len();
    let key = reader.read_secret(tree, "repository key");
    reader.plain_secrets.truncate(plain);
    let key = key?;
    let armoured = pgp::key_creation_time(key.expose()).is_some();
    if reader.environment.secret_resolver.is_some() && !armoured {
        reader.error(
            tree.at,
            "the repository key is not an ASCII armoured public key",
            "export it with `gpg --armor --export KEYID > key.asc` and write `key: !file key.asc`",
        );
        return None;
    }
    Some(key.expose().to_owned())
}
