//! Output of `mfsctl tenant list`. See [`render_tenant_list`] and [`tenant_list_json`].

use serde_json::{Value, json};

use super::format::format_bytes;
use super::table::{CellTone, TableCell, plain_cell, render_table_within};
use crate::health::clients::ClientMountState;
use crate::health::tenants::TenantStatus;

/// Renders a table that compares each tenant's directory, settings, export and mounts with the
/// inventory.
pub fn render_tenant_list(tenants: &[TenantStatus], color: bool, width: Option<u16>) -> String {
    let headers = ["tenant", "path", "directory", "goal", "trash", "quota", "export", "mounts"];
    render_table_within(
        "Tenants",
        &headers,
        &tenants.iter().map(tenant_cells).collect::<Vec<_>>(),
        color,
        width,
    )
}

/// Returns the table cells of one tenant.
fn tenant_cells(status: &TenantStatus) -> Vec<TableCell> {
    let flag_cell = |value: Option<bool>, yes: &str, no: &str| match value {
        Some(true) => (yes.to_owned(), CellTone::Good),
        Some(false) => (no.to_owned(), CellTone::Bad),
        None => ("not known".to_owned(), CellTone::Dim),
    };
    let export = match (status.exported, status.requires_password) {
        (Some(true), Some(false)) => (
            "without a password".to_owned(),
            if status.expects_password { CellTone::Bad } else { CellTone::Warn },
        ),
        (exported, _) => flag_cell(exported, "with a password", "MISSING"),
    };

    let mounts: Vec<String> =
        status.mounts.iter().map(|m| format!("{}: {}", m.host_label(), m.state.label())).collect();
    let tone = if status.mounts.iter().all(|m| m.state == ClientMountState::Healthy) {
        CellTone::Plain
    } else {
        CellTone::Bad
    };
    vec![
        plain_cell(&status.tenant.name),
        plain_cell(&status.tenant.folder),
        flag_cell(status.directory_exists, "there", "MISSING"),
        goal_or_class_cell(status),
        setting_cell(status.tenant.trashtime, status.trashtime, &|t| format!("{t} s")),
        setting_cell(status.tenant.quota, status.quota, &|q| {
            if q == 0 { "none".to_owned() } else { format_bytes(q) }
        }),
        export,
        (if mounts.is_empty() { "-".to_owned() } else { mounts.join("\n") }, tone),
    ]
}

/// Returns the cell for a tenant's storage class or goal, marked as bad if it differs from the
/// inventory.
fn goal_or_class_cell(status: &TenantStatus) -> TableCell {
    let expected =
        status.tenant.class.clone().or_else(|| status.tenant.goal.map(|g| g.to_string()));
    let actual =
        if status.tenant.class.is_some() { None } else { status.goal.map(|g| g.to_string()) }
            .or_else(|| status.class.clone());
    setting_cell(expected.as_deref(), actual.as_deref(), &|text| text.to_owned())
}

/// Returns the cell for one setting: the expected value, `ACTUAL instead of EXPECTED` if they
/// differ, or `-` if the inventory does not set it.
fn setting_cell<T: Copy + PartialEq>(
    expected: Option<T>,
    actual: Option<T>,
    format: &dyn Fn(T) -> String,
) -> TableCell {
    match (expected, actual) {
        (None, _) => ("-".to_owned(), CellTone::Dim),
        (Some(expected), Some(actual)) if expected != actual => {
            (format!("{} instead of {}", format(actual), format(expected)), CellTone::Bad)
        }
        (Some(expected), _) => plain_cell(format(expected)),
    }
}

/// Builds the JSON document of `mfsctl tenant list`.
pub fn tenant_list_json(cluster: &str, tenants: &[TenantStatus]) -> Value {
    json!({ "format": 1, "cluster": cluster, "tenants": tenants })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::model::Tenant;

    #[test]
    fn tenant_list_shows_deviations_from_the_inventory() {
        let tenant = Tenant {
            name: "t".into(),
            folder: "/t".into(),
            goal: Some(2),
            quota: Some(1 << 30),
            ..Tenant::default()
        };
        let status = TenantStatus {
            tenant: &tenant,
            obstacles: Vec::new(),
            directory_exists: Some(true),
            goal: Some(1),
            class: Some("1".into()),
            trashtime: None,
            quota: Some(1 << 30),
            exported: Some(false),
            requires_password: None,
            expects_password: false,
            mounts: Vec::new(),
        };

        let text = render_tenant_list(std::slice::from_ref(&status), false, Some(140));
        for part in ["there", "1 instead of 2", "1 GiB", "MISSING"] {
            assert!(text.contains(part), "{part}:\n{text}");
        }

        let without = render_tenant_list(
            &[TenantStatus { quota: Some(0), ..status.clone() }],
            false,
            Some(140),
        );
        assert!(without.contains("none instead of"), "{without}");
        assert_eq!(tenant_list_json("c", &[status])["tenants"][0]["tenant"]["folder"], "/t");
    }
}
