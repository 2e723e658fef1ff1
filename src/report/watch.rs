//! The live dashboard of `mfsctl status --watch`, in three independent parts. Start with
//! [`update_dashboard`].
//!
//! - `model`: plain values for what is known about each node, and for the operator's selection.
//! - `update`: applies a message (a key, a node's observation, the clock) to the model and returns
//!   the effect for the caller. It does no I/O.
//! - `view`: draws the model into a frame, and changes nothing else.
//!
//! Threads, the terminal and signals belong to the command (`command/status/watch.rs`).

mod detail;
pub mod grid;
mod keys;
mod model;
mod panes;
mod update;
mod view;

pub use keys::map_key_event;
pub use model::{DashboardModel, DashboardPane, NodePollResult};
pub use update::{DashboardEffect, DashboardMessage, KeyAction, update_dashboard};
pub use view::draw_dashboard;

#[cfg(test)]
mod tests {
    //! Tests of the dashboard's model, key handling and rendering, against an in-memory terminal.

    use std::sync::Arc;

    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
    use ratatui::style::{Color, Modifier};

    use super::*;
    use crate::fact::drbd_status::{self, DrbdResource};
    use crate::health::testing::{drbd_resource, healthy_report};
    use crate::health::{ClusterReport, MasterQueryResult, Severity};
    use crate::step::testing::reference_cluster_with_jobs;

    /// The time at which all tests start, in seconds since the Unix epoch.
    const NOW: f64 = 1_795_346_900.0;

    fn new_model() -> DashboardModel {
        DashboardModel::new(
            Arc::new(reference_cluster_with_jobs("{external_backups: true}")),
            3,
            NOW,
        )
    }

    /// Splits a report into one observation for each node.
    fn observations_from(report: &ClusterReport, at: f64) -> Vec<NodePollResult> {
        let observe = |view: &crate::health::NodeView| {
            let master_reply = match &report.master {
                MasterQueryResult::Answered { through, address, report }
                    if *through == view.name =>
                {
                    Some(Ok((*address, report.clone())))
                }
                MasterQueryResult::Silent { reason } if view.vip_present == Some(true) => {
                    Some(Err(reason.clone()))
                }
                _ => None,
            };

            let result = if view.reachable {
                Ok(view.clone())
            } else {
                Err(view.unreachable_reason.clone().unwrap())
            };
            NodePollResult { node: view.name.clone(), at, view: result, master_reply }
        };
        report.nodes.iter().map(observe).collect()
    }

    /// Feeds the model one round of polls that yields `report` at the time `at`.
    fn feed_report(model: &mut DashboardModel, report: &ClusterReport, at: f64) {
        for observation in observations_from(report, at) {
            update_dashboard(
                model,
                DashboardMessage::PollStarted(observation.node.clone(), at - 0.2),
            );
            assert_eq!(
                update_dashboard(model, DashboardMessage::PollFinished(Box::new(observation))),
                DashboardEffect::None
            );
        }
        update_dashboard(model, DashboardMessage::Clock(at));
    }

    /// Returns the model after `rounds` polls during which the clients are active.
    fn model_after_rounds(report: &ClusterReport, rounds: u32) -> DashboardModel {
        let mut model = new_model();
        let mut report = report.clone();
        for round in 0..rounds {
            if report.master_report().is_some() {
                for session in &mut report.master_report_mut().sessions {
                    session.operations.0 += u64::from(round % 5) * u64::from(session.id) * 30;
                }
            }
            feed_report(&mut model, &report, NOW + 3.0 * f64::from(round));
        }
        model
    }

    fn draw_to_backend(
        model: &DashboardModel,
        width: u16,
        height: u16,
        color: bool,
    ) -> TestBackend {
        let mut model = model.clone();
        update_dashboard(&mut model, DashboardMessage::Resized(width, height));
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| draw_dashboard(frame, &model, color)).unwrap();
        terminal.backend().clone()
    }

    fn screen_text(model: &DashboardModel, width: u16, height: u16) -> String {
        draw_to_backend(model, width, height, false).to_string()
    }

    /// Renders the screen as SVG. Each run of equally styled cells has an explicit position and
    /// length, so that the layout does not depend on the font.
    fn screen_svg(model: &DashboardModel, width: u16, height: u16) -> String {
        let cell = 8.4;
        let line = 18;
        let wide = cell * f64::from(width) + 20.0;
        let high = line * height + 20;
        let mut svg = format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {wide:.0} {high}\" \
             font-family=\"monospace\" font-size=\"14\">\n\
             <rect width=\"100%\" height=\"100%\" rx=\"6\" fill=\"#1e1e1e\"/>\n"
        );
        let screen = draw_to_backend(model, width, height, true);

        for (row, cells) in screen.buffer().content.chunks(usize::from(width)).enumerate() {
            let mut at = 0;
            let top = 10 + usize::from(line) * row;
            for run in cells.chunk_by(|one, next| one.style() == next.style()) {
                let x = 10.0 + cell * at as f64;
                let length = cell * run.len() as f64;
                at += run.len();
                let modifier = run[0].modifier;
                let mut fill = match run[0].fg {
                    Color::Green => "#98c379",
                    Color::Yellow => "#e5c07b",
                    Color::Red => "#e06c75",
                    Color::Cyan => "#56b6c2",
                    _ => "#dcdcdc",
                };

                if modifier.contains(Modifier::REVERSED) {
                    svg += &format!(
                        "<rect x=\"{x:.1}\" y=\"{top}\" width=\"{length:.1}\" height=\"{line}\" \
                         fill=\"{fill}\"/>\n"
                    );
                    fill = "#1e1e1e";
                }

                let text: String = run.iter().map(ratatui::buffer::Cell::symbol).collect();
                if text.trim().is_empty() {
                    continue;
                }

                let text = text.replace('&', "&amp;").replace('<', "&lt;");
                let bold =
                    if modifier.contains(Modifier::BOLD) { " font-weight=\"bold\"" } else { "" };
                let dim = if modifier.contains(Modifier::DIM) { " opacity=\"0.6\"" } else { "" };
                svg += &format!(
                    "<text x=\"{x:.1}\" y=\"{}\" textLength=\"{length:.1}\" \
                     fill=\"{fill}\"{bold}{dim} xml:space=\"preserve\">{text}</text>\n",
                    top + 14
                );
            }
        }
        svg + "</svg>\n"
    }

    /// Presses the keys in order, and returns the effect of the last one.
    fn press_keys(model: &mut DashboardModel, keys: &[KeyAction]) -> DashboardEffect {
        keys.iter().map(|key| update_dashboard(model, DashboardMessage::Key(*key))).last().unwrap()
    }

    fn captured_drbd_resource(name: &str) -> DrbdResource {
        let path = format!("{}/tests/fixtures/drbd/proc/{name}.txt", env!("CARGO_MANIFEST_DIR"));
        drbd_status::parse_drbd_status(&std::fs::read_to_string(path).unwrap(), "")
            .unwrap()
            .resources
            .remove(0)
    }

    fn resyncing_report() -> ClusterReport {
        let mut report = healthy_report();
        report.node_mut("node1").drbd =
            Some(captured_drbd_resource("connected-primary-secondary.node1"));
        report.node_mut("node1").drbd.as_mut().unwrap().connection =
            drbd_status::DrbdConnectionState::SyncSource;
        report.node_mut("node2").drbd = Some(captured_drbd_resource("initial-sync.node2"));
        report
    }

    fn model_with_nodes_down() -> DashboardModel {
        let mut model = model_after_rounds(&healthy_report(), 10);
        let mut report = healthy_report();
        report.make_unreachable("node5");
        report.make_unreachable("node2");
        report.node_mut("node1").drbd =
            Some(drbd_resource("cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----"));
        let server = &mut report.master_report_mut().chunkservers[2];
        server.connected = false;
        server.version = None;
        report.master_report_mut().chunks.all.endangered = 7;
        report.master_report_mut().chunks.table[2][1] = 7;
        feed_report(&mut model, &report, NOW + 60.0);
        model
    }

    fn finding_rules(model: &DashboardModel) -> Vec<&str> {
        model.findings.iter().map(|finding| finding.rule).collect()
    }

    fn model_with_split_brain() -> DashboardModel {
        let mut report = healthy_report();
        report.node_mut("node1").drbd = Some(captured_drbd_resource("splitbrain-standalone.node1"));
        report.node_mut("node2").drbd = Some(captured_drbd_resource("splitbrain-standalone.node2"));
        for node in ["node1", "node2"] {
            let view = report.node_mut(node);
            view.vip_present = Some(true);
            view.volume_mounted = Some(true);
            view.master_running = Some(true);
            view.drbd.as_mut().unwrap().role = drbd_status::DrbdResourceRole::Primary;
        }
        model_after_rounds(&report, 10)
    }

    #[test]
    fn healthy_at_80_by_24_and_140_by_40() {
        let model = model_after_rounds(&healthy_report(), 30);
        assert!(model.evaluated);
        assert_eq!(finding_rules(&model), ["security-fixes"]);
        insta::assert_snapshot!("healthy_80x24", screen_text(&model, 80, 24));
        insta::assert_snapshot!("healthy_140x40", screen_text(&model, 140, 40));
    }

    #[test]
    fn resync_is_shown_with_speed_and_eta() {
        let model = model_after_rounds(&resyncing_report(), 12);
        let speeds: Vec<u64> = model.resync_samples.iter().flatten().copied().collect();
        assert!(speeds.len() >= 10 && speeds.iter().all(|s| *s > 0), "{speeds:?}");
        insta::assert_snapshot!("syncing_80x24", screen_text(&model, 80, 24));
        insta::assert_snapshot!("syncing_140x40", screen_text(&model, 140, 40));
    }

    #[test]
    fn a_dead_node_keeps_its_last_view_with_its_age() {
        let model = model_with_nodes_down();
        assert_eq!(
            (model.stale_view_age("node5"), model.stale_view_age("node1")),
            (Some(33), None)
        );

        let of = |rule: &str, subject: &str| {
            model
                .findings
                .iter()
                .any(|f| f.rule == rule && f.subject == subject && f.severity > Severity::Notice)
        };
        assert!(
            of("node-reachable", "node5")
                && of("node-reachable", "node2")
                && of("chunkserver-connected", "node5")
        );

        // The health checks use the current state, whereas the display keeps the last known one.
        assert!(model.report.nodes[4].disks.is_none() && model.displayed.nodes[4].disks.is_some());
        insta::assert_snapshot!("node_down_80x24", screen_text(&model, 80, 24));
        insta::assert_snapshot!("node_down_140x40", screen_text(&model, 140, 40));
    }

    #[test]
    fn missing_chunks_name_a_file_and_the_command_that_shows_all() {
        let mut report = healthy_report();
        report.master_report_mut().chunks.all.missing = 3;
        let text = |report: &ClusterReport| screen_text(&model_after_rounds(report, 2), 80, 24);
        assert!(text(&report).contains("mfsctl file check / finds the files"), "{}", text(&report));
        report.master_report_mut().optional_stats.missing =
            Some(moosefs::protocol::MissingChunks { listed: 1, first: Vec::new() });
        assert!(
            text(&report).contains("mfsctl file check names the files"),
            "they are in the trash: {}",
            text(&report)
        );
        report.master_report_mut().optional_stats.missing_files =
            vec![format!("/business1/{}", "long/".repeat(40))];
        assert!(text(&report).contains("mfsctl file check: /business1/lo"), "{}", text(&report));
    }

    #[test]
    fn a_split_brain_is_seen_at_once() {
        let model = model_with_split_brain();
        insta::assert_snapshot!("split_brain_80x24", screen_text(&model, 80, 24));
        insta::assert_snapshot!("split_brain_140x40", screen_text(&model, 140, 40));
    }

    #[test]
    fn hanging_node_counts_as_unreachable_after_ten_seconds() {
        let mut model = model_after_rounds(&healthy_report(), 3);
        let last = NOW + 6.0;
        update_dashboard(&mut model, DashboardMessage::PollStarted("node3".to_owned(), last));
        update_dashboard(&mut model, DashboardMessage::Clock(last + 9.0));
        assert_eq!(model.unresponsive_reason("node3"), None);
        update_dashboard(&mut model, DashboardMessage::Clock(last + 11.0));
        assert_eq!(
            (model.unresponsive_reason("node3").as_deref(), model.stale_view_age("node3")),
            (Some("no answer for 11 s"), Some(11))
        );
        assert!(model.findings.iter().any(|f| f.rule == "node-reachable" && f.subject == "node3"));
        // The node responds again, and the finding disappears.
        feed_report(&mut model, &healthy_report(), last + 12.0);
        assert_eq!(model.unresponsive_reason("node3"), None);
        assert_eq!(finding_rules(&model), ["security-fixes"]);
    }

    #[test]
    fn no_findings_during_the_startup_grace_period() {
        let mut model = new_model();
        assert!(!model.evaluated && model.findings.is_empty());
        assert!(screen_text(&model, 80, 24).contains("querying 8 nodes"));
        update_dashboard(&mut model, DashboardMessage::Clock(NOW + 4.0));
        assert!(model.evaluated && model.findings.iter().any(|f| f.rule == "node-reachable"));
    }

    #[test]
    fn silent_master_leaves_its_last_report_marked_as_old() {
        let mut model = model_after_rounds(&healthy_report(), 3);
        let mut report = healthy_report();
        report.master = MasterQueryResult::silent("connection refused");
        feed_report(&mut model, &report, NOW + 70.0);
        assert_eq!(model.stale_master_age(), Some(64));
        let text = screen_text(&model, 80, 24);
        assert!(text.contains("Chunkservers, 1 min 4 s OLD"), "{text}");
        assert!(model.findings.iter().any(|f| f.rule == "master-answers"));
        assert_eq!(model.operation_samples.back(), Some(&None));
    }

    #[test]
    fn operation_rates_come_from_two_master_reports() {
        let mut model = new_model();
        let mut report = healthy_report();
        feed_report(&mut model, &report, NOW + 3.0);
        assert_eq!((model.total_operation_rate(), model.session_rates.len()), (0, 0));
        report.master_report_mut().sessions[0].operations.0 += 90;
        report.master_report_mut().sessions[2].operations.0 += 30;
        feed_report(&mut model, &report, NOW + 6.0);
        assert_eq!(
            (model.total_operation_rate(), model.operation_samples.back()),
            (40, Some(&Some(40)))
        );
        assert_eq!(model.session_rates[&1], 30.0);
    }

    #[test]
    fn tab_cycles_through_panes_and_arrows_move_between_them() {
        let mut model = model_after_rounds(&healthy_report(), 2);
        let mut round = vec![model.focus];
        for _ in 0..DashboardPane::ALL.len() {
            press_keys(&mut model, &[KeyAction::Next]);
            round.push(model.focus);
        }

        assert_eq!((round[0], round[7]), (DashboardPane::Pair, DashboardPane::Pair));
        assert!(DashboardPane::ALL.iter().all(|p| round.contains(p)));
        press_keys(&mut model, &[KeyAction::Previous]);
        assert_eq!(model.focus, DashboardPane::Findings);

        for (key, pane) in [
            (KeyAction::Down, DashboardPane::Findings),
            (KeyAction::Up, DashboardPane::Chunkservers),
            (KeyAction::Left, DashboardPane::Clients),
            (KeyAction::Left, DashboardPane::Clients),
            (KeyAction::Up, DashboardPane::Metaloggers),
            (KeyAction::Right, DashboardPane::Chunks),
            (KeyAction::Up, DashboardPane::Replication),
            (KeyAction::Left, DashboardPane::Pair),
            (KeyAction::Up, DashboardPane::Pair),
        ] {
            press_keys(&mut model, &[key]);
            assert_eq!(model.focus, pane, "{key:?}");
        }
    }

    #[test]
    fn rows_are_moved_sorted_and_opened() {
        let mut report = healthy_report();
        report.master_report_mut().chunkservers[2].used = 600_000_000;
        let mut model = model_after_rounds(&report, 2);
        model.focus = DashboardPane::Chunkservers;
        press_keys(
            &mut model,
            &[KeyAction::RowDown, KeyAction::RowDown, KeyAction::RowDown, KeyAction::RowDown],
        );
        assert_eq!(model.cursor[DashboardPane::Chunkservers.index()], 2);

        press_keys(&mut model, &[KeyAction::Top, KeyAction::Sort]);
        assert_eq!(
            panes::pane_row_nodes(&model, DashboardPane::Chunkservers),
            ["node5", "node3", "node4"]
        );
        assert!(screen_text(&model, 80, 24).contains("Chunkservers, by used"));

        press_keys(&mut model, &[KeyAction::Open]);
        assert_eq!(model.detail.as_ref().map(|o| o.node.as_str()), Some("node5"));
        insta::assert_snapshot!("open_node5_80x24", screen_text(&model, 80, 24));
        press_keys(&mut model, &[KeyAction::Bottom]);

        let scroll = model.detail.as_ref().unwrap().scroll;
        assert!(
            scroll > 10 && detail::render_detail_lines(&model, "node5").len() == scroll + 1,
            "{scroll}"
        );

        press_keys(&mut model, &[KeyAction::Next]);
        assert_eq!(model.detail.as_ref().map(|o| (o.node.as_str(), o.scroll)), Some(("node6", 0)));
        press_keys(&mut model, &[KeyAction::Back]);
        assert_eq!((model.detail.is_none(), model.focus), (true, DashboardPane::Chunkservers));

        press_keys(&mut model, &[KeyAction::Sort, KeyAction::Sort, KeyAction::Sort]);
        assert_eq!(model.sort[DashboardPane::Chunkservers.index()], 0);
    }

    #[test]
    fn cluster_wide_pane_opens_the_cluster_details() {
        let mut model = model_after_rounds(&healthy_report(), 2);
        model.focus = DashboardPane::Chunks;
        press_keys(&mut model, &[KeyAction::Open]);
        assert_eq!(model.detail.as_ref().map(|o| o.node.as_str()), Some("cluster"));
        assert!(screen_text(&model, 140, 40).contains("Chunks by goal"));
        press_keys(&mut model, &[KeyAction::Bottom]);
        assert!(screen_text(&model, 140, 40).contains("metadata_version"));
    }

    #[test]
    fn cursor_is_clamped_when_rows_disappear() {
        let mut model = model_with_nodes_down();
        model.focus = DashboardPane::Findings;
        press_keys(&mut model, &[KeyAction::Bottom]);
        assert!(model.cursor[DashboardPane::Findings.index()] > 2);
        feed_report(&mut model, &healthy_report(), NOW + 70.0);
        assert_eq!(finding_rules(&model), ["security-fixes"]);
        assert_eq!(model.cursor[DashboardPane::Findings.index()], 0);

        model.findings.clear();
        assert_eq!(press_keys(&mut model, &[KeyAction::Open]), DashboardEffect::None);
        assert!(
            model.detail.is_none()
                && screen_text(&model, 80, 24).contains("none: everything is fine")
        );
    }

    #[test]
    fn keys_return_effects_and_pause_stops_sampling() {
        let mut model = model_after_rounds(&healthy_report(), 2);
        assert_eq!(press_keys(&mut model, &[KeyAction::Refresh]), DashboardEffect::Refresh);
        assert_eq!(press_keys(&mut model, &[KeyAction::Quit]), DashboardEffect::Quit);
        assert_eq!(press_keys(&mut model, &[KeyAction::Pause]), DashboardEffect::Pause(true));

        let samples = model.operation_samples.len();
        update_dashboard(&mut model, DashboardMessage::Clock(NOW + 50.0));
        assert_eq!(model.operation_samples.len(), samples);
        assert!(screen_text(&model, 80, 24).contains("PAUSED"));
        assert_eq!(press_keys(&mut model, &[KeyAction::Pause]), DashboardEffect::Pause(false));

        press_keys(&mut model, &[KeyAction::Help]);
        assert!(screen_text(&model, 80, 24).contains("Shift-Tab"));
        // While the help is open, navigation keys are ignored, but quitting still works.
        press_keys(&mut model, &[KeyAction::Next, KeyAction::Open]);
        assert_eq!((model.focus, model.detail.is_none()), (DashboardPane::Pair, true));
        assert_eq!(press_keys(&mut model, &[KeyAction::Quit]), DashboardEffect::Quit);

        press_keys(&mut model, &[KeyAction::Back]);
        assert!(!model.help_open);
    }

    #[test]
    fn a_clock_set_back_does_not_stop_the_samples() {
        let mut model = model_after_rounds(&healthy_report(), 4);
        let samples = model.operation_samples.len();
        for step in 0..8 {
            update_dashboard(&mut model, DashboardMessage::Clock(NOW - 3600.0 + f64::from(step)));
        }
        assert!(model.operation_samples.len() > samples);
    }

    #[test]
    fn a_clock_set_back_does_not_freeze_the_rates() {
        let mut model = new_model();
        let mut report = healthy_report();
        feed_report(&mut model, &report, NOW + 3.0);
        feed_report(&mut model, &report, NOW - 3600.0);
        report.master_report_mut().sessions[0].operations.0 += 60;
        feed_report(&mut model, &report, NOW - 3597.0);
        assert_eq!(model.total_operation_rate(), 20);
    }

    #[test]
    fn every_size_can_be_drawn_in_every_state() {
        let models = [
            new_model(),
            model_after_rounds(&healthy_report(), 3),
            model_after_rounds(&resyncing_report(), 3),
            model_with_nodes_down(),
            model_with_split_brain(),
        ];
        let fits = |model: &DashboardModel| {
            for (width, height) in [
                (1, 1),
                (20, 5),
                (59, 24),
                (60, 20),
                (80, 24),
                (81, 25),
                (100, 60),
                (140, 40),
                (250, 70),
            ] {
                assert_eq!(screen_text(model, width, height).lines().count(), usize::from(height));
            }
        };

        for model in &models {
            fits(model);
            for pane in DashboardPane::ALL {
                let mut model = DashboardModel { focus: pane, ..model.clone() };
                for keys in
                    [[KeyAction::Bottom, KeyAction::Sort], [KeyAction::Open, KeyAction::Bottom]]
                {
                    press_keys(&mut model, &keys);
                    fits(&model);
                }
            }
        }
        assert!(screen_text(&models[1], 59, 24).contains("The terminal is 59×24"));
    }

    #[test]
    fn no_colour_is_used_when_colour_is_disabled() {
        let model = model_with_split_brain();
        for color in [false, true] {
            assert_eq!(
                draw_to_backend(&model, 80, 24, color)
                    .buffer()
                    .content
                    .iter()
                    .any(|c| c.fg != Color::Reset),
                color
            );
        }
    }

    #[test]
    fn text_from_nodes_cannot_inject_escape_sequences() {
        let mut report = healthy_report();
        report.node_mut("node1").agent.as_mut().unwrap().summary = "\u{1b}]0;x\u{7}".to_owned();
        report.node_mut("node6").mounts[0].path = "/a\u{1b}[2J".to_owned();
        report.node_mut("node3").disks.as_mut().unwrap()[0].path = "/b\u{9b}2J".to_owned();
        let mut model = model_after_rounds(&report, 2);
        model.detail = Some(super::model::OpenDetail { node: "node3".to_owned(), scroll: 0 });
        for model in [model_after_rounds(&report, 2), model] {
            assert!(!screen_text(&model, 140, 40).chars().any(|c| c.is_control() && c != '\n'));
        }
    }

    #[test]
    fn terminal_keys_map_to_actions() {
        let plain = |code| map_key_event(KeyEvent::new(code, KeyModifiers::NONE));
        for (code, meaning) in [
            (KeyCode::Tab, KeyAction::Next),
            (KeyCode::BackTab, KeyAction::Previous),
            (KeyCode::Up, KeyAction::Up),
            (KeyCode::Char('j'), KeyAction::RowDown),
            (KeyCode::Char('k'), KeyAction::RowUp),
            (KeyCode::Enter, KeyAction::Open),
            (KeyCode::Esc, KeyAction::Back),
            (KeyCode::Char('s'), KeyAction::Sort),
            (KeyCode::Char('p'), KeyAction::Pause),
            (KeyCode::Char('r'), KeyAction::Refresh),
            (KeyCode::Char('?'), KeyAction::Help),
            (KeyCode::Char('q'), KeyAction::Quit),
        ] {
            assert_eq!(plain(code), Some(meaning), "{code:?}");
        }

        assert_eq!(
            map_key_event(KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL)),
            Some(KeyAction::Quit)
        );
        assert_eq!(map_key_event(KeyEvent::new(KeyCode::Char('q'), KeyModifiers::CONTROL)), None);
        assert_eq!(plain(KeyCode::Char('x')), None);
    }

    #[test]
    fn documentation_screenshot_is_current() {
        let path = "docs/images/status.svg";
        let now = screen_svg(&model_with_nodes_down(), 140, 36);
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(path, &now).unwrap();
        }
        assert!(
            std::fs::read_to_string(path).unwrap() == now,
            "{path} is not current: run this test with UPDATE_DOCS=1"
        );
    }
}
