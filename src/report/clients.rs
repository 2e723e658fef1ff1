//! Output of `mfsctl client list`. See [`render_client_list`] and [`client_list_json`].

use serde_json::{Value, json};

use super::format::{format_number, sanitize_line};
use super::status::dash_cell;
use super::table::{CellTone, TableCell, plain_cell, render_table_within};
use crate::health::clients::{ClientMountState, ClientMountStatus};

/// Renders a table with one row for each client mount.
pub fn render_client_list(rows: &[ClientMountStatus], color: bool, width: Option<u16>) -> String {
    let headers = [
        "node",
        "mount",
        "directory",
        "state",
        "mounted",
        "answers",
        "session",
        "version",
        "open",
        "operations",
    ];

    render_table_within(
        "Clients",
        &headers,
        &rows.iter().map(client_cells).collect::<Vec<_>>(),
        color,
        width,
    )
}

/// Returns the table cells of one mount.
fn client_cells(row: &ClientMountStatus) -> Vec<TableCell> {
    let yes_no_cell = |value: Option<bool>| {
        value.map_or_else(dash_cell, |is| plain_cell(if is { "yes" } else { "no" }))
    };
    let tone = match row.state {
        ClientMountState::Healthy => CellTone::Good,
        ClientMountState::Unexpected
        | ClientMountState::Foreign
        | ClientMountState::StaleSession => CellTone::Warn,
        _ => CellTone::Bad,
    };

    let session = row.session.as_ref();
    let session_cell = |read: &dyn Fn(&moosefs::protocol::ClientSession) -> String| {
        session.map_or_else(dash_cell, |s| plain_cell(read(s)))
    };
    vec![
        plain_cell(row.host_label()),
        // Any machine that mounts chooses these two values, and a line break in them would look
        // like another row.
        plain_cell(sanitize_line(&row.path)),
        plain_cell(sanitize_line(row.directory.as_deref().unwrap_or("-"))),
        (row.state.label().to_owned(), tone),
        yes_no_cell(row.mounted),
        yes_no_cell(row.responds),
        session_cell(&|s| {
            if s.connections > 0 {
                s.id.to_string()
            } else {
                format!("{}, disconnected, expires in {} s", s.id, s.expires)
            }
        }),
        session_cell(&|s| s.version.to_string()),
        session_cell(&|s| format_number(u64::from(s.open_files))),
        session_cell(&|s| {
            format!(
                "{} this hour, {} last hour",
                format_number(s.operations.0),
                format_number(s.operations.1)
            )
        }),
    ]
}

/// Builds the JSON document of `mfsctl client list`.
pub fn client_list_json(cluster: &str, rows: &[ClientMountStatus]) -> Value {
    json!({ "format": 1, "cluster": cluster, "clients": rows })
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::health::testing::client_session;

    #[test]
    fn client_list_renders_as_table_and_json() {
        let address = Ipv4Addr::new(172, 16, 0, 11);
        let healthy = ClientMountStatus {
            node: Some("node6".into()),
            address,
            path: "/mnt/mfs".into(),
            directory: Some("/".into()),
            expected: true,
            mounted: Some(true),
            responds: Some(true),
            session: Some(client_session(address, 7)),
            state: ClientMountState::Healthy,
        };

        let lost = ClientMountStatus {
            mounted: Some(false),
            responds: None,
            session: None,
            state: ClientMountState::NotMounted,
            path: "/mnt/\u{1b}x\ny".into(),
            ..healthy.clone()
        };
        let text = render_client_list(&[healthy.clone(), lost], false, Some(160));

        for part in
            ["node6", "/mnt/mfs", "ok", "120 this hour, 340 last hour", "NOT MOUNTED", "/mnt/?x?y"]
        {
            assert!(text.contains(part), "{part}:\n{text}");
        }

        let document = client_list_json("c", &[healthy]);
        assert_eq!(
            (&document["clients"][0]["state"], &document["clients"][0]["session"]["id"]),
            (&json!("well"), &json!(7))
        );
    }
}
