//! A drill's result for people.

use crate::fact::journal::Drill;
use crate::health::gate::Answer;

use super::format::{clean, seconds};
use super::{gate, switchover};

pub fn text(drill: &Drill, checks: &[Answer], color: bool) -> String {
    let mut out = if checks.is_empty() { String::new() } else { gate::answers("Checks", checks, color) };
    drill.moves.iter().for_each(|receipt| out.push_str(&switchover::receipt(receipt, color)));
    let gap = drill.gap_ms.map_or_else(|| "not measured".to_owned(), seconds);
    out.push_str(&format!("Longest gap: {gap}\n"));
    match &drill.client {
        None => out.push_str("No client has a mount to write to\n"),
        Some(client) => {
            let missing = if client.read_back_error.is_some() { "not read back".to_owned() } else { format!("{} missing", client.missing) };
            out.push_str(&format!(
                "{} wrote {} records to {}: longest write {}, {} failed, {missing}\n",
                client.node,
                client.records,
                clean(&client.mount),
                seconds(client.longest_ms),
                client.failed
            ));
            if let Some(note) = &client.note {
                out.push_str(&format!("It stopped writing: {}\n", clean(note)));
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::journal::{Receipt, Writes};

    #[test]
    fn both_moves_and_the_client_are_told() {
        let receipt =
            |from: &str, to: &str, gap| Receipt { from: from.into(), to: to.into(), total_ms: 7000, gap_ms: gap, ..Receipt::default() };
        let client = Writes { node: "cl1".into(), mount: "/mnt/mfs".into(), records: 90, longest_ms: 5200, ..Writes::default() };
        let moves = vec![receipt("m1", "m2", Some(4800)), receipt("m2", "m1", Some(3900))];
        let drill = Drill { crash: false, gap_ms: Some(4800), moves, client: Some(client) };
        let said = text(&drill, &[], false);
        for part in [
            "m2 serves instead of m1",
            "m1 serves instead of m2",
            "Longest gap: 4.8 s",
            "cl1 wrote 90 records to /mnt/mfs: longest write 5.2 s, 0 failed, 0 missing",
        ] {
            assert!(said.contains(part), "{part}:\n{said}");
        }
    }

    #[test]
    fn records_that_were_not_read_back_are_not_reported_as_complete() {
        let client = Writes { records: 90, read_back_error: Some("timeout".into()), ..Writes::default() };
        let report = text(&Drill { client: Some(client), ..Drill::default() }, &[], false);
        assert!(report.contains("0 failed, not read back\n") && !report.contains("missing"), "{report}");
    }
}
