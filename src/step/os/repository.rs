//! Where packages come from: the MooseFS repository and its key, and ELRepo on Enterprise Linux masters.

use std::cmp::Ordering;
use std::ops::RangeInclusive;
use std::time::Duration;

use crate::fact::release;
use crate::fact::system::Family;
use crate::inventory::layout::storage::{
    APT_KEY, APT_LIST, ELREPO_KEY, ELREPO_REPO, YUM_BASE, YUM_KEY, YUM_OFFICIAL, YUM_REPO, moosefs_mirror,
};
use crate::inventory::model::{Mirror, MooseFsSource, Role, VersionLine};
use crate::inventory::pgp;
use crate::step::config::file::{self, ManagedFile};
use crate::step::{Action, Outcome, Refusal, StepDef, View};

pub const STEPS: &[StepDef] = &[StepDef { name: "repository", about: "Package repositories and their signing keys", plan: step }];

const FETCH: &str = concat!(include_str!("../../../playbooks/files/replace.sh"), include_str!("../../../playbooks/files/fetch.sh"));
/// Reads package lists again; arguments: the only list of sources, apt's options.
const LISTS: &str = concat!(include_str!("../../../playbooks/files/apt-lists.sh"), "sources=$1\nshift\nfresh_lists \"$@\"\n");
/// Last line of a `.repo` file that was fetched: without it, it is somebody else's.
const FETCHED: &str = "# fetched by mfsctl";
const KEY_PATTERN: &str = "BEGIN PGP PUBLIC KEY BLOCK";
const REFRESH: Duration = Duration::from_secs(300);
/// Package lists must be read again.
const APT_MARK: &str = "apt:update";
const YUM_MARK: &str = "yum:refresh";

const OFFICIAL_APT_KEY: &str = "https://repository.moosefs.com/moosefs.key";
const OFFICIAL_YUM_KEY: &str = "https://repository.moosefs.com/RPM-GPG-KEY-MooseFS";
const OFFICIAL_ELREPO_KEY: &str = "https://www.elrepo.org/RPM-GPG-KEY-elrepo.org";
/// What packages for Enterprise Linux 10 are signed with. Its rpm refuses to import the other key, which is of DSA with 1024 bits.
const OFFICIAL_ELREPO_KEY_10: &str = "https://www.elrepo.org/RPM-GPG-KEY-v2-elrepo.org";
/// When that other key was made. A master may have it there already, from an earlier mfsctl or an earlier release of the system.
const REFUSED_ELREPO_KEY: u32 = 0x49be_ffa4;
/// Releases of Enterprise Linux. Others of the family, such as Fedora and Amazon Linux, count otherwise.
const RELEASES: RangeInclusive<u32> = 6..=11;

fn step(view: &View) -> Outcome {
    if let Some(why) = stays(view) {
        return Outcome::Unchanged(why);
    }
    Outcome::planned(actions(view), source(view))
}

/// Why a client's repositories are left alone: nobody publishes the inventory's line for its system, and its older one works with newer
/// masters.
fn stays(view: &View) -> Option<String> {
    let is_client = view.node.roles.iter().all(|role| *role == Role::Client);
    let is_rpm = matches!(family(view), Ok(Family::Yum | Family::Dnf));
    if !is_client || !is_rpm || view.cluster.repositories.moosefs != MooseFsSource::Official {
        return None;
    }
    let nowhere = official_yum(view).err()?;
    let installed = release::upstream(view.facts.packages.version("moosefs-client")?);
    let is_older = release::order(installed, prefix(view.cluster.moosefs.version)) == Ordering::Less;
    is_older.then(|| format!("{}; the client stays on {installed}", nowhere.found))
}

/// What sets the node's repositories up.
pub(in crate::step) fn actions(view: &View) -> Result<Vec<Action>, Refusal> {
    match family(view)? {
        Family::Apt => apt(view),
        family @ (Family::Yum | Family::Dnf) => rpm(view, family),
    }
}

/// What mfsctl's list of apt sources is going to say, when an upgrade changes it: the official repository has one for each line of
/// versions.
pub fn next_list(view: &View) -> Option<String> {
    if view.cluster.repositories.moosefs != MooseFsSource::Official || !matches!(family(view), Ok(Family::Apt)) {
        return None;
    }
    let actions = apt(view).ok()?;
    actions.iter().filter_map(Action::file).find(|file| file.path == APT_LIST).map(|file| file.content.clone())
}

/// How packages are managed on this node.
pub fn family(view: &View) -> Result<Family, Refusal> {
    let os = &view.facts.system.os;
    os.family().ok_or_else(|| Refusal {
        found: format!(
            "{} runs {}, which mfsctl does not support",
            view.node.name,
            if os.pretty.is_empty() { "an unnamed system" } else { &os.pretty }
        ),
        fix: "use Debian, Ubuntu, or a member of the Enterprise Linux family".to_owned(),
    })
}

fn source(view: &View) -> String {
    match &view.cluster.repositories.moosefs {
        MooseFsSource::Official => "the official MooseFS repository is set up".to_owned(),
        MooseFsSource::Distribution => "packages come from the distribution".to_owned(),
        MooseFsSource::Mirror(mirror) => format!("{} is set up", shown(&mirror.url)),
    }
}

fn apt(view: &View) -> Result<Vec<Action>, Refusal> {
    let os = &view.facts.system.os;
    let mut actions = Vec::new();
    let line = match &view.cluster.repositories.moosefs {
        MooseFsSource::Distribution => return Ok([APT_LIST, APT_KEY].into_iter().filter_map(|path| remove(view, path)).collect()),
        MooseFsSource::Official => {
            actions.extend(fetch_key(view, APT_KEY, OFFICIAL_APT_KEY));
            format!("deb [signed-by={APT_KEY}] {} {} main\n", official_apt(view)?, os.codename)
        }
        MooseFsSource::Mirror(mirror) => {
            if let Some(key) = given_key(mirror, APT_KEY) {
                actions.extend(file::ensure(view, key.marks(APT_MARK))?);
            }
            let signed = if mirror.key.is_some() { format!("[signed-by={APT_KEY}] ") } else { String::new() };
            let components = if mirror.suite.ends_with('/') { String::new() } else { format!(" {}", mirror.components.join(" ")) };
            format!("deb {signed}{} {}{components}\n", mirror.url, mirror.suite)
        }
    };
    let list = ManagedFile::new(APT_LIST, format!("# written by mfsctl\n{line}")).marks(APT_MARK);
    let list = file::ensure(view, list)?;
    if list.is_some() && has_source(view, &line) && !moosefs_mirror(view.cluster).is_some_and(|mirror| mirror.exclusive) {
        return Ok(remove(view, APT_LIST).into_iter().collect());
    }
    actions.extend(list);
    if !actions.is_empty() || view.pending.contains(APT_MARK) {
        // Only this list: other sources of the host may be out of reach, and are not our business here.
        let options = ["APT::Update::Error-Mode=any", "Acquire::Retries=2", "Acquire::http::Timeout=20"];
        let argv = ["sh", "-s", "--", APT_LIST].into_iter().chain(options.into_iter().flat_map(|o| ["-o", o]));
        let official = "the official MooseFS repository, and its signing key again if that has changed".to_owned();
        let from = moosefs_mirror(view.cluster).map_or(official, |m| shown(&m.url));
        actions.push(Action::run(format!("read the package list of {from}"), argv).input(LISTS).within(REFRESH).clears(APT_MARK));
    }
    Ok(actions)
}

/// Whether a list of the host's own has the source of this line, as after MooseFS's instructions. With one source twice, and two keys for
/// it, apt reads no list any more (apt-pkg/deb/debmetaindex.cc, `SetSignedBy`). Whether by HTTP or HTTPS is the same to it.
fn has_source(view: &View, line: &str) -> bool {
    let bare = |word: &str| shown(word).rsplit("://").next().unwrap_or_default().trim_end_matches('/').to_owned();
    let wanted: Vec<String> = line.split_whitespace().skip(1).filter(|word| !word.starts_with('[')).map(bare).collect();
    let mut enabled = view.facts.packages.sources.values().filter(|words| !words.windows(2).any(|pair| pair == ["Enabled:", "no"]));
    enabled.any(|words| wanted.iter().all(|wanted| words.iter().any(|word| bare(word) == *wanted)))
}

/// Base URL of the official apt repository for this distribution and version line.
fn official_apt(view: &View) -> Result<String, Refusal> {
    let os = &view.facts.system.os;
    if view.cluster.moosefs.version == VersionLine::V2 || !matches!(os.id.as_str(), "debian" | "ubuntu") || os.codename.is_empty() {
        return Err(no_official(view));
    }
    Ok(format!("http://repository.moosefs.com/moosefs-{}/apt/{}/{}", digit(view), os.id, os.codename))
}

fn no_official(view: &View) -> Refusal {
    let (line, system) = (view.cluster.moosefs.version.word(), &view.facts.system.os.pretty);
    Refusal {
        found: format!("there is no official repository of MooseFS {line} for {system}"),
        fix: "choose another moosefs.version, or set repositories.moosefs to distribution or to a mirror".to_owned(),
    }
}

fn rpm(view: &View, family: Family) -> Result<Vec<Action>, Refusal> {
    let mut actions: Vec<Action> = base(view)?.into_iter().collect();
    match &view.cluster.repositories.moosefs {
        MooseFsSource::Distribution => {
            actions.extend(remove_fetched(view));
            actions.extend(remove(view, YUM_REPO));
        }
        MooseFsSource::Official => {
            let url = official_yum(view)?;
            actions.extend(fetched_and_imported(view, YUM_KEY, OFFICIAL_YUM_KEY));
            // That of another line of versions has the same name.
            let another = |text: &str| {
                ["2", "3", "4"].iter().any(|n| *n != digit(view) && text.contains(&format!("/moosefs-{n}/")))
                    || is_of_another_release(view, text, "/yum/")
            };
            let there = view.facts.files.content(YUM_OFFICIAL).is_some_and(|text| text.contains("baseurl") && !another(text));
            if !there {
                actions.push(fetch(format!("fetch {url} to {YUM_OFFICIAL}"), &url, YUM_OFFICIAL, &["^gpgcheck *= *1", FETCHED]));
            }
            actions.extend(remove(view, YUM_REPO));
        }
        MooseFsSource::Mirror(mirror) => {
            actions.extend(remove_fetched(view));
            actions.extend(mirrored(view, mirror, "mfsctl-moosefs", "MooseFS", YUM_REPO, YUM_KEY)?);
        }
    }
    // LINBIT's module comes from a repository of its own.
    if view.node.is(Role::Master) && view.cluster.repositories.elrepo && !view.facts.packages.has("kmod-drbd") {
        actions.extend(elrepo(view, family)?);
    }
    // Lists of a repository that moved must not be served from the cache; a mirror that cannot be reached is told here.
    let ours = actions.iter().filter_map(Action::file).any(|file| file.marks.iter().any(|m| m == YUM_MARK));
    if ours || view.pending.contains(YUM_MARK) {
        let argv = [tool(family), "-q", "--disablerepo=*", "--enablerepo=mfsctl-*", "makecache"];
        actions.push(Action::run("read the package lists of the mirrors", argv).within(REFRESH).clears(YUM_MARK));
    }
    Ok(actions)
}

/// CentOS 7's own repositories, served from where the inventory says: its lists of mirrors are gone.
fn base(view: &View) -> Result<Option<Action>, Refusal> {
    let os = &view.facts.system.os;
    let Some(url) = view.cluster.repositories.base_url.as_ref().filter(|_| os.id == "centos" && os.major() == 7) else { return Ok(None) };
    let part = |name: &str, dir: &str| {
        format!(
            "[{name}]\nname=CentOS-7 - {dir}\nbaseurl={url}/{dir}/$basearch/\nenabled=1\ngpgcheck=1\n\
             gpgkey=file:///etc/pki/rpm-gpg/RPM-GPG-KEY-CentOS-7\n"
        )
    };
    let text = [("base", "os"), ("updates", "updates"), ("extras", "extras")].map(|(name, dir)| part(name, dir)).join("\n");
    file::ensure(view, ManagedFile::new(YUM_BASE, format!("# written by mfsctl\n{text}")))
}

/// What versions of a line begin with.
pub fn prefix(line: VersionLine) -> &'static str {
    match line {
        VersionLine::V2 => "2.",
        VersionLine::V3 => "3.",
        VersionLine::V4 => "4.",
    }
}

/// The number by which official repositories are named after the line of versions.
fn digit(view: &View) -> &'static str {
    prefix(view.cluster.moosefs.version).trim_end_matches('.')
}

/// Name of the package tool.
pub fn tool(family: Family) -> &'static str {
    match family {
        Family::Apt => "apt-get",
        Family::Yum => "yum",
        Family::Dnf => "dnf",
    }
}

/// URL of the official `.repo` file.
fn official_yum(view: &View) -> Result<String, Refusal> {
    let major = view.facts.system.os.major();
    let host = match (view.cluster.moosefs.version, major) {
        (VersionLine::V2, 6 | 7) | (VersionLine::V3, 6) => "http://ppa.moosefs.com",
        (VersionLine::V3 | VersionLine::V4, 7..=9) => "https://repository.moosefs.com",
        _ => return Err(no_official(view)),
    };
    Ok(format!("{host}/MooseFS-{}-el{major}.repo", digit(view)))
}

/// Whether a text names another release of Enterprise Linux, as `el8` behind `before`: the system was upgraded from that one.
fn is_of_another_release(view: &View, text: &str, before: &str) -> bool {
    let major = view.facts.system.os.major();
    RELEASES.contains(&major) && RELEASES.into_iter().any(|n| n != major && text.contains(&format!("{before}el{n}")))
}

/// DRBD for Enterprise Linux, whose kernels come without it.
fn elrepo(view: &View, family: Family) -> Result<Vec<Action>, Refusal> {
    if let Some(mirror) = &view.cluster.repositories.elrepo_mirror {
        return mirrored(view, mirror, "mfsctl-elrepo", "ELRepo", ELREPO_REPO, ELREPO_KEY);
    }
    let major = view.facts.system.os.major();
    if !RELEASES.contains(&major) {
        return Err(Refusal {
            found: format!("ELRepo has no DRBD for {}", view.facts.system.os.pretty),
            fix: "install DRBD there yourself, and set `repositories.elrepo: false`".to_owned(),
        });
    }
    let key = if major >= 10 { OFFICIAL_ELREPO_KEY_10 } else { OFFICIAL_ELREPO_KEY };
    let mut actions = fetched_and_imported(view, ELREPO_KEY, key);
    if view.facts.packages.version("elrepo-release").is_none_or(|version| is_of_another_release(view, version, ".")) {
        let file = format!("elrepo-release-{major}.el{major}.elrepo.noarch.rpm");
        let argv = [tool(family), "-y", "-q", "install", &format!("https://www.elrepo.org/{file}")];
        actions.push(Action::run("install elrepo-release", argv).within(REFRESH));
    }
    Ok(actions)
}

/// Sets a mirror up for yum or dnf. Enterprise Linux 8 and later skip repositories that cannot be reached, silently: not this one.
fn mirrored(view: &View, mirror: &Mirror, id: &str, name: &str, path: &str, key_path: &str) -> Result<Vec<Action>, Refusal> {
    let (url, mut actions) = (&mirror.url, Vec::new());
    let mut text =
        format!("# written by mfsctl\n[{id}]\nname={name} (mirror)\nbaseurl={url}\nenabled=1\ngpgcheck=1\nskip_if_unavailable=0\n");
    if let Some(key) = given_key(mirror, key_path) {
        actions = imported(view, file::ensure(view, key.clone().marks(import_mark(key_path)))?, &key.content, key_path);
        text += &format!("gpgkey=file://{key_path}\n");
    }
    actions.extend(file::ensure(view, ManagedFile::new(path, text).marks(YUM_MARK))?);
    Ok(actions)
}

/// The mirror's key as a file, when the inventory gives one.
fn given_key(mirror: &Mirror, path: &str) -> Option<ManagedFile> {
    mirror.key.as_ref().map(|key| ManagedFile::new(path, format!("{}\n", key.trim_end())))
}

fn fetched_and_imported(view: &View, path: &str, url: &str) -> Vec<Action> {
    imported(view, fetch_key(view, path, url), view.facts.files.content(path).unwrap_or_default(), path)
}

/// What puts a key there, and its import, unless rpm knows the key.
fn imported(view: &View, put: Option<Action>, key: &str, path: &str) -> Vec<Action> {
    let mark = import_mark(path);
    let is_known = !view.pending.contains(&mark) && view.facts.packages.rpm_keys.iter().any(|name| pgp::is_named(key, name));
    let import = || Action::run(format!("import {path} into rpm"), ["rpm", "--import", path]).clears(mark);
    let import = (put.is_some() || !is_known).then(import);
    put.into_iter().chain(import).collect()
}

fn import_mark(path: &str) -> String {
    format!("rpm-import:{}", path.rsplit('/').next().unwrap_or(path))
}

fn fetch_key(view: &View, path: &str, url: &str) -> Option<Action> {
    let is_refused = |created: u32| url == OFFICIAL_ELREPO_KEY_10 && created == REFUSED_ELREPO_KEY;
    let there = view.facts.files.content(path).and_then(pgp::created).is_some_and(|created| !is_refused(created));
    (!there).then(|| fetch(format!("fetch the signing key from {url} to {path}"), url, path, &[KEY_PATTERN]))
}

/// Fetches a file; `rest` is the pattern that must be in it, and a line to add.
fn fetch(title: String, url: &str, path: &str, rest: &[&str]) -> Action {
    let argv = ["sh", "-s", "--", url, path].into_iter().chain(rest.iter().copied());
    Action::run(title, argv).input(FETCH).within(REFRESH)
}

/// Takes the official repository away that mfsctl set up: where it cannot be reached, yum installs nothing from others either.
fn remove_fetched(view: &View) -> Option<Action> {
    let is_ours = view.facts.files.content(YUM_OFFICIAL).is_some_and(|text| text.lines().any(|line| line == FETCHED));
    is_ours.then(|| remove(view, YUM_OFFICIAL)).flatten()
}

/// Takes away what an earlier choice of repository left.
fn remove(view: &View, path: &str) -> Option<Action> {
    view.facts.files.content(path).map(|_| Action::run(format!("remove {path}"), ["rm", "-f", "--", path]))
}

/// A URL without the login it may carry.
pub fn shown(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    format!("{scheme}://{}{path}", host.rsplit('@').next().unwrap_or(host))
}

#[cfg(test)]
#[path = "repository_tests.rs"]
mod tests;
