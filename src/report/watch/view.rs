//! Draws the dashboard's model into a frame. Whatever colour conveys is also conveyed by text or
//! symbols. The entry point is [`draw_dashboard`].

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, BorderType, Clear, Paragraph, Sparkline};

use super::grid::{self, TextGrid, pad_or_truncate};
use super::model::{DashboardModel, DashboardPane, OpenDetail};
use super::{detail, panes};
use crate::health::{self, NodeView, drbd};
use crate::inventory::model::NodeRole;
use crate::plural::format_count;
use crate::report::format::{
    format_bytes, format_duration, format_number, format_percent, sanitize_line, wrap_paragraph,
};
use crate::report::status::{self, health_headline, optional_stats, pair, storage};
use crate::report::table::{CellTone, TableCell};

const MIN_TERMINAL_SIZE: (u16, u16) = (60, 20);
/// Pane width from which its table has additional columns.
const WIDE_PANE_MIN_WIDTH: u16 = 62;
/// Height of the master pair's pane: nine rows, a header and two borders.
const PAIR_PANE_HEIGHT: u16 = 12;

const HELP: &str = "\
Tab, Shift-Tab   next, previous pane
arrows           the pane in that direction
j, k             row down, row up (in the pair: the other master)
g, G             first, last row
s                change the pane's sort order
Enter            open the node of the row; cluster-wide rows open the cluster
Esc              close the details or the help
p                pause: no node is queried until p is pressed again
r                refresh all nodes now
?                this help
q, Ctrl-C        quit

While a node is open j and k scroll, Tab opens the next node.
If a node does not answer, its last state is shown with its age;
findings always show the current state.";

/// Draws the parts of the dashboard for one model.
struct DashboardView<'a> {
    model: &'a DashboardModel,
    color: bool,
}

/// Draws the whole dashboard, or only a notice if the terminal is too small.
pub fn draw_dashboard(frame: &mut Frame, model: &DashboardModel, color: bool) {
    let area = frame.area();
    if area.width < MIN_TERMINAL_SIZE.0 || area.height < MIN_TERMINAL_SIZE.1 {
        let message = format!(
            "The terminal is {}×{}: make it at least {}×{} (80×24 is good), or press q.",
            area.width, area.height, MIN_TERMINAL_SIZE.0, MIN_TERMINAL_SIZE.1
        );
        let text = wrap_paragraph("", &message, usize::from(area.width));
        frame.render_widget(Paragraph::new(text), area);
        return;
    }

    let view = DashboardView { model, color };
    let [head, body, foot] =
        Layout::vertical([Constraint::Length(1), Constraint::Min(0), Constraint::Length(1)])
            .areas(area);
    view.draw_header(frame, head);
    view.draw_footer(frame, foot);
    match &model.detail {
        Some(open) => view.draw_detail_view(frame, body, open),
        None => view.draw_panes(frame, body),
    }
    if model.help_open {
        view.draw_help(frame, body);
    }
}

impl DashboardView<'_> {
    /// Returns the terminal style of a tone, without colour if that is disabled.
    fn tone_style(&self, tone: CellTone) -> Style {
        let plain = Style::new();
        let (colour, style) = match tone {
            CellTone::Plain => return plain,
            CellTone::Good => (Color::Green, plain),
            CellTone::Warn => (Color::Yellow, plain),
            CellTone::Bad => (Color::Red, plain.add_modifier(Modifier::BOLD)),
            CellTone::Dim => return plain.add_modifier(Modifier::DIM),
        };
        if self.color { style.fg(colour) } else { style }
    }

    /// Returns the style of a cell. A good value is dimmed if it is `stale`, because its node has
    /// stopped responding since.
    fn cell_style(&self, tone: CellTone, stale: bool) -> Style {
        self.tone_style(if stale && tone == CellTone::Good { CellTone::Dim } else { tone })
    }

    /// Draws the top line: the cluster's name and health, the polling state and the clock.
    fn draw_header(&self, frame: &mut Frame, area: Rect) {
        let model = self.model;
        let (text, tone) = if model.evaluated {
            let tone = match model.findings.first().map(|f| f.severity) {
                Some(severity) if severity > health::Severity::Notice => {
                    status::severity_tone(severity)
                }
                _ => CellTone::Good,
            };
            (health_headline(&model.findings), tone)
        } else {
            (format!("querying {}", format_count(model.cluster.nodes.len(), "node")), CellTone::Dim)
        };

        // `as` saturates
        let clock = jiff::Timestamp::from_second(model.now as i64)
            .map_or_else(|_| String::new(), |t| t.strftime("%H:%M:%S UTC").to_string());
        let right = if model.paused {
            format!("PAUSED · {clock}")
        } else {
            let answering = model
                .cluster
                .nodes
                .iter()
                .filter(|n| model.unresponsive_reason(&n.name).is_none())
                .count();
            format!(
                "{answering}/{} · every {} s · {clock}",
                format_count(model.cluster.nodes.len(), "node"),
                model.interval
            )
        };

        let name = format!("{}: ", sanitize_line(&model.displayed.cluster));
        let free_width = usize::from(area.width)
            .saturating_sub(grid::display_width(&name) + grid::display_width(&right) + 1);
        let line = Line::from(vec![
            Span::styled(name, Style::new().add_modifier(Modifier::BOLD)),
            Span::styled(
                pad_or_truncate(&text, free_width),
                self.tone_style(tone).add_modifier(Modifier::BOLD),
            ),
            Span::raw(" "),
            Span::raw(right),
        ]);
        frame.render_widget(Paragraph::new(line), area);
    }

    /// Draws the bottom line, with the keys that apply to the current view.
    fn draw_footer(&self, frame: &mut Frame, area: Rect) {
        let text = match (&self.model.detail, self.model.help_open) {
            (_, true) => " Esc close  q quit",
            (Some(_), false) => {
                " j/k scroll  Tab next node  Esc back  p pause  r refresh  ? help  q quit"
            }
            (None, false) => {
                " Tab pane  j/k row  s sort  Enter open  p pause  r refresh  ? help  q quit"
            }
        };
        frame.render_widget(
            Paragraph::new(Span::styled(text, self.tone_style(CellTone::Dim))),
            area,
        );
    }

    /// Lays out all panes in two columns and draws them.
    fn draw_panes(&self, frame: &mut Frame, area: Rect) {
        let [left, right] =
            Layout::horizontal([Constraint::Percentage(52), Constraint::Percentage(48)])
                .areas(area);
        let rows = |pane: DashboardPane| {
            u16::try_from(panes::pane_row_nodes(self.model, pane).len()).unwrap_or(u16::MAX)
        };
        let tall = area.height >= 30;
        let beside = left.height.saturating_sub(PAIR_PANE_HEIGHT);
        let loggers =
            rows(DashboardPane::Metaloggers).saturating_add(3).clamp(5, (beside / 2).max(5));
        let [pair, logger, clients] = Layout::vertical([
            Constraint::Length(PAIR_PANE_HEIGHT),
            Constraint::Length(loggers),
            Constraint::Min(3),
        ])
        .areas(left);

        let (first, second) = if tall { (7, 10) } else { (5, 5) };
        let beside = right.height.saturating_sub(first + second);
        let servers =
            rows(DashboardPane::Chunkservers).saturating_add(3).clamp(5, (beside / 2).max(6));
        let [replication, chunks, server, findings] = Layout::vertical([
            Constraint::Length(first),
            Constraint::Length(second),
            Constraint::Length(servers),
            Constraint::Min(3),
        ])
        .areas(right);

        self.draw_pair_pane(frame, pair);
        self.draw_table_pane(frame, logger, DashboardPane::Metaloggers, &self.metaloggers_title());
        self.draw_table_pane(frame, clients, DashboardPane::Clients, "Clients");
        self.draw_replication_pane(frame, replication);
        self.draw_chunks_pane(frame, chunks);
        self.draw_table_pane(frame, server, DashboardPane::Chunkservers, "Chunkservers");
        self.draw_findings_pane(frame, findings);
    }

    /// Returns the title of the metalogger pane, with the master's MooseFS version and metadata
    /// version if they are known.
    fn metaloggers_title(&self) -> String {
        match self.model.displayed.master_report() {
            Some(master) => format!(
                "Metaloggers of {}, at {}",
                master.version,
                format_number(master.info.metadata_version)
            ),
            None => "Metaloggers".to_owned(),
        }
    }

    /// Draws a pane's border and title, and returns the area inside.
    ///
    /// The focused pane has a thick border and a marker. Panes that depend on the master's report
    /// show its age if it is stale.
    fn draw_pane_border(
        &self,
        frame: &mut Frame,
        area: Rect,
        pane: DashboardPane,
        title: &str,
    ) -> Rect {
        let focused = self.model.focus == pane && self.model.detail.is_none();
        let sort = self.model.sort[pane.index()];
        let sorted = pane
            .sort_orders()
            .get(sort)
            .filter(|_| sort > 0)
            .map_or_else(String::new, |s| format!(", by {s}"));
        let staleness = match (pane, self.model.stale_master_age()) {
            (DashboardPane::Pair | DashboardPane::Replication | DashboardPane::Findings, _)
            | (_, None) => String::new(),
            (_, Some(age)) => format!(", {} OLD", format_duration(age)),
        };
        let marker = if focused { "► " } else { "" };
        let style = if focused { self.accent_style() } else { self.tone_style(CellTone::Dim) };
        let text = Span::styled(
            format!(" {marker}{title}{sorted}{staleness} "),
            if focused { style } else { Style::new() },
        );
        let border = if focused { BorderType::Thick } else { BorderType::Rounded };
        let block = Block::bordered().border_type(border).border_style(style).title(text);
        let inner = block.inner(area);
        frame.render_widget(block, area);
        inner
    }

    /// Returns the style that highlights the focused pane and overlays.
    fn accent_style(&self) -> Style {
        let bold = Style::new().add_modifier(Modifier::BOLD);
        if self.color { bold.fg(Color::Cyan) } else { bold }
    }

    /// Draws a pane that consists of a table.
    fn draw_table_pane(&self, frame: &mut Frame, area: Rect, pane: DashboardPane, title: &str) {
        let inner = self.draw_pane_border(frame, area, pane, title);
        let grid = panes::pane_grid(self.model, pane, area.width >= WIDE_PANE_MIN_WIDTH);
        if grid.rows.is_empty() {
            frame.render_widget(
                Paragraph::new(Span::styled("none", self.tone_style(CellTone::Dim))),
                inner,
            );
            return;
        }
        frame.render_widget(Paragraph::new(self.visible_table_lines(&grid, pane, inner)), inner);
    }

    /// Returns the header and the rows that fit into `inner`, scrolled to the cursor. The selected
    /// row of the focused pane is highlighted.
    fn visible_table_lines(
        &self,
        grid: &TextGrid,
        pane: DashboardPane,
        inner: Rect,
    ) -> Vec<Line<'static>> {
        let widths = grid::fit_column_widths(grid, usize::from(inner.width).saturating_sub(1));
        let line = |mark: &'static str, cells: Vec<(&str, Style)>| {
            let before = std::iter::once(mark).chain(std::iter::repeat(" ")).map(Span::raw);
            let cells = cells
                .into_iter()
                .zip(&widths)
                .map(|((text, style), width)| Span::styled(pad_or_truncate(text, *width), style));
            before.zip(cells).flat_map(|(before, cell)| [before, cell]).collect::<Line<'static>>()
        };

        let mut lines = vec![line(
            " ",
            grid.headers.iter().map(|header| (*header, self.tone_style(CellTone::Dim))).collect(),
        )];
        let height = usize::from(inner.height).saturating_sub(1);
        let selected = self.model.cursor[pane.index()];
        let first = grid::first_visible_row(selected, grid.rows.len(), height);
        for (at, row) in grid.rows.iter().enumerate().skip(first).take(height) {
            let focused = self.model.focus == pane && at == selected;
            let cells = row
                .cells
                .iter()
                .map(|(text, tone)| (text.as_str(), self.cell_style(*tone, row.stale)));
            let line = line(if focused { ">" } else { " " }, cells.collect());
            lines.push(if focused {
                line.patch_style(Style::new().add_modifier(Modifier::REVERSED))
            } else {
                line
            });
        }
        lines
    }

    /// Draws the pane with both masters side by side.
    fn draw_pair_pane(&self, frame: &mut Frame, area: Rect) {
        let inner = self.draw_pane_border(frame, area, DashboardPane::Pair, "HA pair");
        let masters: Vec<_> = self.model.displayed.with_role(NodeRole::Master).collect();
        let rows = pair::master_pair_rows(&self.model.displayed, &masters);
        let wide = area.width >= WIDE_PANE_MIN_WIDTH;
        let first = if wide { 16 } else { 11 };
        let width = (usize::from(inner.width).saturating_sub(first + 1) / masters.len().max(1))
            .saturating_sub(1);
        let selected = self.model.cursor[DashboardPane::Pair.index()];
        let mut names = vec![Span::raw(" ".repeat(first + 1))];

        for (at, node) in masters.iter().enumerate() {
            let focused = self.model.focus == DashboardPane::Pair && at == selected;
            let (text, tone) = panes::node_label_cell(self.model, &node.name);
            let text = if focused { format!(">{text}") } else { text };
            let style = self.tone_style(tone).add_modifier(if focused {
                Modifier::BOLD | Modifier::REVERSED
            } else {
                Modifier::BOLD
            });
            names.push(Span::styled(pad_or_truncate(&text, width), style));
            names.push(Span::raw(" "));
        }

        let mut lines = vec![Line::from(names)];
        for row in rows {
            let mut cells = row.into_iter();
            let name = cells.next().map(|(text, _)| text).unwrap_or_default();
            // In a narrow pane the last word is enough, as in "DRBD connection" or "metadata
            // volume".
            let name =
                if wide { name } else { name.rsplit(' ').next().unwrap_or_default().to_owned() };
            let mut spans = vec![
                Span::styled(pad_or_truncate(&name, first), self.tone_style(CellTone::Dim)),
                Span::raw(" "),
            ];

            for (node, (text, tone)) in masters.iter().zip(cells) {
                let stale = self.model.unresponsive_reason(&node.name).is_some();
                spans.push(Span::styled(
                    pad_or_truncate(&text, width),
                    self.cell_style(tone, stale),
                ));
                spans.push(Span::raw(" "));
            }
            lines.push(Line::from(spans));
        }
        frame.render_widget(Paragraph::new(lines), inner);
    }

    /// Draws the progress and speed of a running resync, or otherwise the DRBD connection state of
    /// both masters.
    fn draw_replication_pane(&self, frame: &mut Frame, area: Rect) {
        let inner = self.draw_pane_border(frame, area, DashboardPane::Replication, "Replication");
        let width = usize::from(inner.width);
        let mut lines = Vec::new();
        let displayed = &self.model.displayed;
        if let Some((node, drbd, sync)) = pair::find_running_sync(displayed) {
            let arrow = if matches!(drbd.connection.as_str(), "SyncTarget" | "PausedSyncT") {
                "←"
            } else {
                "→"
            };
            let peer = displayed
                .with_role(NodeRole::Master)
                .find(|n| n.name != node.name)
                .map_or("peer", |n| n.name.as_str());
            lines.push(self.styled_line(
                &format!("{} {arrow} {peer} {} {:.1} %", node.name, drbd.connection, sync.percent),
                CellTone::Warn,
                width,
            ));
            if inner.height > 3 {
                // `as` saturates
                lines.push(self.styled_line(
                    &storage::render_usage_bar((sync.percent * 10.0) as u64, 1000, width),
                    CellTone::Good,
                    width,
                ));
            }

            let speed = sync.speed_kib_s.map_or_else(
                || "speed ?".to_owned(),
                |s| format!("{}/s", format_bytes(s.saturating_mul(1024))),
            );
            let left = sync.left_kib.map_or_else(String::new, |l| {
                format!(" · {} left", format_bytes(l.saturating_mul(1024)))
            });
            let eta = sync.finish_seconds.map_or_else(
                || " · ETA ?".to_owned(),
                |s| format!(" · ETA {}", format_duration(s)),
            );
            lines.push(self.styled_line(&format!("{speed}{left}{eta}"), CellTone::Plain, width));
        } else {
            // Use the current state: the last known state of an unresponsive node says nothing
            // about the link.
            let state = |n: &NodeView| match (&n.drbd, n.reachable) {
                (Some(drbd), _) => format!("{} {}", n.name, drbd.connection),
                (None, true) => format!("{} not up", n.name),
                (None, false) => format!("{} SILENT", n.name),
            };
            let masters: Vec<&NodeView> = self.model.report.with_role(NodeRole::Master).collect();
            let states: Vec<String> = masters.iter().map(|n| state(n)).collect();
            let resources = masters.iter().filter_map(|n| n.drbd.as_ref());
            let worst = resources
                .map(|d| drbd::explain_connection_state(&d.connection))
                .max_by_key(|e| e.severity);
            lines.push(self.styled_line(
                &states.join(" · "),
                worst.as_ref().map_or(CellTone::Bad, |worst| status::severity_tone(worst.severity)),
                width,
            ));
            if let Some(worst) = worst {
                let free_lines = usize::from(inner.height).saturating_sub(1);
                lines.extend(
                    wrap_paragraph("", worst.meaning, width)
                        .lines()
                        .take(free_lines)
                        .map(|l| self.styled_line(l, CellTone::Plain, width)),
                );
            }
        }

        let rest = area_below(inner, lines.len());
        frame.render_widget(Paragraph::new(lines), inner);
        if self.model.resync_samples.iter().flatten().any(|speed| *speed > 0) && rest.height > 0 {
            self.draw_sparkline(frame, rest, &self.model.resync_samples);
        }
    }

    /// Draws the chunk counts and the used space and, if they fit, the goal matrix and a sparkline
    /// of client operations.
    fn draw_chunks_pane(&self, frame: &mut Frame, area: Rect) {
        let inner = self.draw_pane_border(frame, area, DashboardPane::Chunks, "Chunks and space");
        let width = usize::from(inner.width);
        let Some(master) = self.model.displayed.master_report() else {
            frame.render_widget(
                Paragraph::new(self.styled_line(
                    "the master does not answer",
                    CellTone::Bad,
                    width,
                )),
                inner,
            );
            return;
        };

        let sum = &master.chunks.all;
        let counted = |name: &str, count: u64, tone: CellTone| {
            Span::styled(
                format!("{name} {} ", format_number(count)),
                if count > 0 { self.tone_style(tone) } else { Style::new() },
            )
        };
        let mut lines = vec![Line::from(vec![
            counted("missing", sum.missing, CellTone::Bad),
            counted("endangered", sum.endangered, CellTone::Warn),
            counted("under goal", sum.undergoal, CellTone::Warn),
        ])];

        if sum.missing > 0 {
            // The command comes first, because a long path is truncated.
            let files = match master.optional_stats.missing_files.first() {
                Some(file) => format!("mfsctl file check: {file}"),
                None if master.optional_stats.missing.as_ref().is_some_and(|m| m.listed > 0) => {
                    "mfsctl file check names the files".to_owned()
                }
                None => "mfsctl file check / finds the files".to_owned(),
            };
            lines.push(self.styled_line(&files, CellTone::Bad, width));
        }

        let info = &master.info;
        let used = info.total_space.saturating_sub(info.free_bytes());
        let space = format!(
            "{} {} of {}",
            storage::render_usage_bar(used, info.total_space, 10),
            format_percent(used, info.total_space),
            format_bytes(info.total_space)
        );
        lines.push(self.styled_line(
            &format!("space {space}"),
            storage::usage_tone(used, info.total_space),
            width,
        ));
        if inner.height > 4 {
            let settled = if master.chunks.progress.is_settled() {
                "counting finished"
            } else {
                "STILL COUNTING"
            };
            let text = format!(
                "chunks {} · over goal {} · {settled}",
                format_number(sum.live_chunks()),
                format_number(sum.overgoal)
            );
            lines.insert(1, self.styled_line(&text, CellTone::Plain, width));

            let (headers, rows) = optional_stats::goal_matrix_table(&master.chunks);
            let free_lines = usize::from(inner.height).saturating_sub(lines.len() + 2);
            if free_lines > 1 && !rows.is_empty() {
                let matrix = std::iter::once(
                    headers.into_iter().map(|h| (h, CellTone::Dim)).collect::<Vec<TableCell>>(),
                )
                .chain(rows);
                lines.extend(matrix.take(free_lines).map(|cells| self.fixed_width_line(&cells, 7)));
            }
        }

        let rest = area_below(inner, lines.len());
        frame.render_widget(Paragraph::new(lines), inner);
        if rest.height > 0 {
            let text = format!("ops/s {:<6}", format_number(self.model.total_operation_rate()));
            let first = u16::try_from(grid::display_width(&text)).unwrap_or(0).min(rest.width);
            frame.render_widget(Paragraph::new(Span::raw(text)), rest);
            self.draw_sparkline(
                frame,
                Rect { x: rest.x + first, width: rest.width - first, ..rest },
                &self.model.operation_samples,
            );
        }
    }

    /// Draws the table of findings, or a notice that there are none.
    fn draw_findings_pane(&self, frame: &mut Frame, area: Rect) {
        if self.model.evaluated && self.model.findings.is_empty() {
            let inner = self.draw_pane_border(frame, area, DashboardPane::Findings, "Findings");
            frame.render_widget(
                Paragraph::new(Span::styled(
                    "none: everything is fine",
                    self.tone_style(CellTone::Good),
                )),
                inner,
            );
            return;
        }

        self.draw_table_pane(
            frame,
            area,
            DashboardPane::Findings,
            &format!("Findings: {}", self.model.findings.len()),
        );
    }

    /// Returns a line in which every cell is `width` characters wide.
    fn fixed_width_line(&self, cells: &[TableCell], width: usize) -> Line<'static> {
        Line::from(
            cells
                .iter()
                .map(|(text, tone)| {
                    Span::styled(pad_or_truncate(text, width) + " ", self.tone_style(*tone))
                })
                .collect::<Vec<_>>(),
        )
    }

    /// Returns `text` as a line of exactly `width` characters in the style of `tone`.
    fn styled_line(&self, text: &str, tone: CellTone, width: usize) -> Line<'static> {
        Line::from(Span::styled(pad_or_truncate(text, width), self.tone_style(tone)))
    }

    /// Draws a sparkline of the most recent samples that fit, with the newest on the right.
    fn draw_sparkline(
        &self,
        frame: &mut Frame,
        area: Rect,
        samples: &std::collections::VecDeque<Option<u64>>,
    ) {
        let first = samples.len().saturating_sub(usize::from(area.width));
        let data: Vec<Option<u64>> = samples.iter().skip(first).copied().collect();
        let style = if self.color { Style::new().fg(Color::Cyan) } else { Style::new() };
        frame.render_widget(
            Sparkline::default().data(data).style(style).absent_value_symbol("·"),
            area,
        );
    }

    /// Returns the border of the views that cover the panes: the details and the help.
    fn overlay_block(&self) -> Block<'static> {
        Block::bordered().border_type(BorderType::Thick).border_style(self.accent_style())
    }

    /// Draws the visible part of the detail view of a node or the cluster.
    fn draw_detail_view(&self, frame: &mut Frame, area: Rect, open: &OpenDetail) {
        let (name, tone) = panes::node_label_cell(self.model, &open.node);
        let lines = detail::render_detail_lines(self.model, &open.node);
        let height = usize::from(area.height).saturating_sub(2);
        let from = open.scroll.min(lines.len().saturating_sub(height));
        let title = format!(
            " {name} · {}–{} of {} ",
            from + 1,
            (from + height).min(lines.len()),
            lines.len()
        );

        let block = self
            .overlay_block()
            .title(Span::styled(title, self.tone_style(tone).add_modifier(Modifier::BOLD)));
        let shown = lines.into_iter().skip(from).take(height);
        let text: Vec<Line> = shown
            .map(|(text, tone)| Line::from(Span::styled(text, self.tone_style(tone))))
            .collect();
        frame.render_widget(Paragraph::new(text).block(block), area);
    }

    /// Draws the help as a popup in the centre of `area`.
    fn draw_help(&self, frame: &mut Frame, area: Rect) {
        let lines: Vec<Line> = HELP.lines().map(Line::raw).collect();
        let width = HELP.lines().map(grid::display_width).max().unwrap_or(0);
        let width = u16::try_from(width + 4).unwrap_or(area.width).min(area.width);
        let height = u16::try_from(lines.len() + 2).unwrap_or(area.height).min(area.height);
        let popup = Rect {
            x: area.x + (area.width - width) / 2,
            y: area.y + (area.height - height) / 2,
            width,
            height,
        };
        frame.render_widget(Clear, popup);
        frame.render_widget(
            Paragraph::new(lines).block(self.overlay_block().title(" Help ")),
            popup,
        );
    }
}

/// Returns the part of `area` that remains below its first `lines` lines.
fn area_below(area: Rect, lines: usize) -> Rect {
    let used = u16::try_from(lines).unwrap_or(u16::MAX).min(area.height);
    Rect { y: area.y + used, height: area.height - used, ..area }
}
