//! `mfsctl client list` for people and for programs.

use serde_json::{Value, json};

use super::format::{clean, grouped};
use super::status::dash;
use super::table::{Cell, Tone, plain, render_within};
use crate::health::clients::{Row, State};

pub fn render(rows: &[Row], color: bool, width: Option<u16>) -> String {
    let headers = ["node", "mount", "folder", "state", "mounted", "answers", "session", "version", "open", "operations"];
    render_within("Clients", &headers, &rows.iter().map(row).collect::<Vec<_>>(), color, width)
}

fn row(row: &Row) -> Vec<Cell> {
    let yes = |value: Option<bool>| value.map_or_else(dash, |is| plain(if is { "yes" } else { "no" }));
    let tone = match row.state {
        State::Well => Tone::Good,
        State::NotWanted | State::Foreign | State::LeftOver => Tone::Warn,
        _ => Tone::Bad,
    };
    let session = row.session.as_ref();
    let told = |read: &dyn Fn(&crate::protocol::Session) -> String| session.map_or_else(dash, |s| plain(read(s)));
    vec![
        plain(row.who()),
        // Any machine that mounts says these: a line break would look like another row.
        plain(clean(&row.path)),
        plain(clean(row.folder.as_deref().unwrap_or("-"))),
        (row.state.words().to_owned(), tone),
        yes(row.mounted),
        yes(row.answers),
        told(&|s| if s.connections > 0 { s.id.to_string() } else { format!("{}, away, expires in {} s", s.id, s.expires) }),
        told(&|s| s.version.to_string()),
        told(&|s| grouped(u64::from(s.open_files))),
        told(&|s| format!("{} this hour, {} the last", grouped(s.operations.0), grouped(s.operations.1))),
    ]
}

pub fn document(cluster: &str, rows: &[Row]) -> Value {
    json!({ "format": 1, "cluster": cluster, "clients": rows })
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::health::testing::session;

    #[test]
    fn for_people_and_for_programs() {
        let address = Ipv4Addr::new(172, 16, 0, 11);
        let well = Row {
            node: Some("node6".into()),
            address,
            path: "/mnt/mfs".into(),
            folder: Some("/".into()),
            wanted: true,
            mounted: Some(true),
            answers: Some(true),
            session: Some(session(address, 7)),
            state: State::Well,
        };
        let lost = Row {
            mounted: Some(false),
            answers: None,
            session: None,
            state: State::NotMounted,
            path: "/mnt/\u{1b}x\ny".into(),
            ..well.clone()
        };
        let text = render(&[well.clone(), lost], false, Some(160));
        for part in ["node6", "/mnt/mfs", "ok", "120 this hour, 340 the last", "NOT MOUNTED", "/mnt/?x?y"] {
            assert!(text.contains(part), "{part}:\n{text}");
        }
        let document = document("c", &[well]);
        assert_eq!((&document["clients"][0]["state"], &document["clients"][0]["session"]["id"]), (&json!("well"), &json!(7)));
    }
}
