//! Tests the creation and the deletion of a tenant's directory against a real master.

use moosefs::protocol::files::{DirectorySettings, FileSystemSession, FilesError, SessionKind};

use super::harness::MooseFsSandbox;

/// Runs `work` in a new session, because the master closes one that stays idle.
fn in_session<T>(cluster: &MooseFsSandbox, work: impl FnOnce(&mut FileSystemSession) -> T) -> T {
    let stream = cluster.connect(9421);
    work(&mut FileSystemSession::open(stream, SessionKind::Root, "/test", None).unwrap())
}

fn ensure(cluster: &MooseFsSandbox, settings: &DirectorySettings) -> Result<(), FilesError> {
    in_session(cluster, |session| session.ensure_directory(settings))
}

fn at(path: &str) -> DirectorySettings {
    DirectorySettings { path: path.to_owned(), ..DirectorySettings::default() }
}

#[test]
fn a_directory_gets_its_settings_and_keeps_what_they_omit() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir -m 755 old given; echo x >file");
    let complete = DirectorySettings {
        uid: Some(1000),
        gid: Some(100),
        goal: Some(4),
        trashtime: Some(7200),
        quota: Some(1 << 30),
        ..at("/a/new")
    };

    for settings in
        [&at("/old"), &DirectorySettings { mode: Some(0o750), ..at("/given") }, &complete]
    {
        ensure(&cluster, settings).unwrap();
        let state = in_session(&cluster, |session| session.query_directory(&settings.path));
        assert!(state.unwrap().unwrap().satisfies(settings), "{settings:?}");
    }
    assert_eq!(
        cluster.run_shell("sleep 1.1; stat -c '%a %u:%g' old given a a/new"),
        "755 0:0\n750 0:0\n755 0:0\n770 1000:100\n"
    );
    assert!(cluster.run_shell("mfsgetquota -n a/new").contains("1073741824"));

    assert!(ensure(&cluster, &at("/file")).is_err());
    let error = ensure(&cluster, &DirectorySettings { class: Some("fast".into()), ..at("/old") });
    assert!(error.unwrap_err().to_string().contains("no storage class fast"));
}

#[test]
fn a_deleted_tree_goes_to_the_trash_with_its_snapshots_and_follows_no_link() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell(
        "mkdir -p t/a/b t/.snapshots other; echo x | tee t/a/b/f other/f; ln -s ../other t/link",
    );
    cluster.run_ok(&["snapshot", "create", "/t/a", "--to", "/t/.snapshots/a"]);
    cluster.run_ok(&["eattr", "set", "immutable", "/t/.snapshots", "--recursive"]);

    for _ in 0..2 {
        in_session(&cluster, |session| session.delete_tree("/t")).unwrap();
    }
    assert!(in_session(&cluster, |session| session.delete_tree("/")).is_err());

    assert_eq!(cluster.run_shell("sleep 1.1; find . -mindepth 1"), "./other\n./other/f\n");
    assert!(cluster.run_ok(&["trash", "list"]).contains("/t/a/b/f"));
}
