//! `mfsctl logs --follow`: streams new lines from each node, merges them in a short reordering
//! window, and reconnects to nodes that go away. The entry point is [`follow_logs`].

use std::collections::{BTreeSet, HashSet};
use std::ops::ControlFlow;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use remote::semaphore::Semaphore;
use remote::{
    CommandRequest, Connector, RemoteError, STREAM_POLL_INTERVAL, StreamOutcome, threads,
};

use super::window::ReorderWindow;
use super::{FetchedLog, LogSelection};
use crate::engine::fleet::{ConnectionSlot, Fleet, strip_node_prefix};
use crate::engine::interrupt::InterruptFlag;
use crate::error::{Error, Result};
use crate::fact::log::{self, FollowStart, LogStreamParser, NodeLogLine};
use crate::inventory::model::{Cluster, Node};
use crate::report;
use crate::report::logs::LogFormatter;

/// How long a line is held back, so that older lines from other nodes can be printed before it.
const REORDER_DELAY: Duration = Duration::from_millis(1200);
/// Maximum lifetime of the streaming command on a node, after which a new one is started. It ends
/// commands left behind when the operator's machine disappears.
const MAX_STREAM_DURATION: Duration = Duration::from_secs(3600);
/// Time between two attempts to reach a node.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(5);
/// Number of lines buffered for a reader that has paused, such as a pager. Later lines wait on the
/// nodes.
const MAX_QUEUED_LINES: usize = 4096;

/// A message from a node's thread to the printing thread: a log line with the node's name, or a
/// note for the operator.
enum StreamMessage {
    Line(String, NodeLogLine),
    Note(String),
}

/// Prints new log lines of the selected nodes until the operator interrupts or the reader closes
/// the pipe.
pub fn follow_logs(
    cluster: &Cluster,
    selection: &LogSelection,
    node_logs: &[FetchedLog],
    fleet: &mut Fleet,
    style: &LogFormatter,
) -> Result<()> {
    let interrupt = InterruptFlag::listen().map_err(|e| Error::failed(format!("signals: {e}")))?;
    stream_logs(cluster, selection, node_logs, fleet, &interrupt, &mut |entry| {
        report::stream_text(&style.format_line(&entry.0, &entry.1))
    });
    Ok(())
}

/// Streams new log lines from all selected nodes and passes them to `on_line` in chronological
/// order, until `interrupt` is requested or `on_line` returns false.
///
/// `node_logs` are the lines fetched earlier, which are not delivered again.
pub(super) fn stream_logs(
    cluster: &Cluster,
    selection: &LogSelection,
    node_logs: &[FetchedLog],
    fleet: &mut Fleet,
    interrupt: &InterruptFlag,
    on_line: &mut (dyn FnMut((String, NodeLogLine)) -> bool + Send),
) {
    let (sender, receiver) = sync_channel(MAX_QUEUED_LINES);
    let names: BTreeSet<String> = selection.nodes.iter().cloned().collect();
    let connector = fleet.connector();
    thread::scope(|scope| {
        let printer = threads::spawn_scoped(scope, move || {
            deliver_in_order(&receiver, &selection.nodes, interrupt, on_line)
        });
        fleet.for_each_host(&names, |node, slot, connect_limit| {
            let log =
                node_logs.iter().find(|a| a.node == node.name).and_then(|a| a.log.as_ref().ok());
            let printed_cursors = log
                .map(|l| l.lines.iter().filter_map(|l| l.cursor.clone()).collect())
                .unwrap_or_default();
            let start_time =
                log.map_or_else(|| jiff::Timestamp::now().as_second(), |l| l.clock.0 as i64);
            let node_stream = NodeLogStream {
                cluster,
                choice: selection,
                node,
                connector,
                connect_limit,
                interrupt,
                sender: sender.clone(),
            };
            node_stream.stream_with_reconnect(slot, start_time, printed_cursors);
        });
        drop(sender);
        if let Err(panic) = printer.join() {
            std::panic::resume_unwind(panic);
        }
    });
}

/// Receives lines from the nodes' threads, reorders them by time, and passes them to `on_line`
/// until the channel is closed. Requests `interrupt` once `on_line` returns false.
fn deliver_in_order(
    receiver: &Receiver<StreamMessage>,
    nodes: &[String],
    interrupt: &InterruptFlag,
    on_line: &mut (dyn FnMut((String, NodeLogLine)) -> bool + Send),
) {
    let mut window = ReorderWindow::new(REORDER_DELAY);
    let mut is_output_open = true;
    loop {
        let received = receiver.recv_timeout(STREAM_POLL_INTERVAL / 2);
        let is_closed = matches!(received, Err(RecvTimeoutError::Disconnected));
        match received {
            Ok(StreamMessage::Line(node, line)) => {
                let rank = nodes.iter().position(|n| *n == node).unwrap_or(0);
                window.push_line(rank, &node, line, Instant::now());
            }
            Ok(StreamMessage::Note(note)) => report::print_message(&note),
            Err(_) => {}
        }

        // When all streams have ended, flush the remaining lines without delay.
        let ready = window.take_due_lines(
            Instant::now() + if is_closed { REORDER_DELAY } else { Duration::ZERO },
        );
        is_output_open = is_output_open && ready.into_iter().all(&mut *on_line);
        if !is_output_open {
            interrupt.request();
        }
        if is_closed {
            return;
        }
    }
}

/// The state that one thread needs to stream the log of one node.
struct NodeLogStream<'a> {
    cluster: &'a Cluster,
    choice: &'a LogSelection,
    node: &'a Node,
    connector: &'a dyn Connector,
    connect_limit: &'a Semaphore,
    interrupt: &'a InterruptFlag,
    sender: SyncSender<StreamMessage>,
}

impl NodeLogStream<'_> {
    /// Sends a note about this node to the printing thread.
    fn send_note(&self, message: &str) {
        let _ = self.sender.send(StreamMessage::Note(format!("{}: {message}", self.node.name)));
    }

    /// Streams the node's log from `start_time` until interrupted. After a failure it reconnects
    /// and resumes behind the last line.
    ///
    /// `printed_cursors` are the journal cursors of lines that were already printed, which are
    /// skipped.
    fn stream_with_reconnect(
        &self,
        slot: &mut ConnectionSlot,
        start_time: i64,
        mut printed_cursors: HashSet<String>,
    ) {
        let sources = self.choice.sources_for_node(self.cluster, self.node);
        if sources.is_empty() {
            return;
        }

        let mut from = FollowStart::Time(start_time);
        let mut is_disconnected = slot.transport().is_none();
        while !self.interrupt.is_requested() {
            // Only connecting takes a permit, because a stream would hold it forever.
            let connected = self
                .connect_limit
                .with_permit(|| slot.connect(self.connector, self.node).map(|_| ()));
            let Some(transport) = slot.transport().filter(|_| connected.is_ok()) else {
                if let (false, Err(error)) = (is_disconnected, &connected) {
                    self.send_note(&format!(
                        "not reached: {}; trying again",
                        strip_node_prefix(self.node, &error.to_string())
                    ));
                }
                is_disconnected = true;
                self.wait_before_retry();
                continue;
            };

            if is_disconnected {
                self.send_note("reconnected; following its log again");
                is_disconnected = false;
            }

            let mut follower = LogStreamParser::new(&sources);
            let request = CommandRequest::new(log::follow_command(&sources, &from))
                .with_timeout(MAX_STREAM_DURATION);
            let stream_result = transport.stream(&request, &mut |bytes| {
                for line in follower.feed(bytes) {
                    if let Some(cursor) = &line.cursor {
                        if printed_cursors.remove(cursor) {
                            continue;
                        }
                        from = FollowStart::Cursor(cursor.clone());
                    }
                    if self.choice.matches_pattern(&line) {
                        let _ = self.sender.send(StreamMessage::Line(self.node.name.clone(), line));
                    }
                }

                if self.interrupt.is_requested() {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            });

            match stream_result {
                Ok(StreamOutcome::Stopped) => return,
                // The command has reached its maximum lifetime. The next one resumes behind the
                // last line.
                Err(RemoteError::Timeout { timeout, .. }) if timeout == MAX_STREAM_DURATION => {}
                Ok(StreamOutcome::Ended(output)) => {
                    let stderr = output.stderr_text();
                    self.send_note(&format!(
                        "its log ended ({:?}) {}; trying again",
                        output.exit,
                        stderr.lines().last().unwrap_or_default()
                    ));
                    self.wait_before_retry();
                }
                Err(error) => {
                    self.send_note(&format!(
                        "{}; trying again",
                        strip_node_prefix(self.node, &error.to_string())
                    ));
                    slot.close();
                    is_disconnected = true;
                    self.wait_before_retry();
                }
            }
        }
    }

    /// Sleeps for [`RECONNECT_INTERVAL`], or until an interrupt is requested.
    fn wait_before_retry(&self) {
        let deadline = Instant::now() + RECONNECT_INTERVAL;
        while Instant::now() < deadline && !self.interrupt.is_requested() {
            thread::sleep(STREAM_POLL_INTERVAL);
        }
    }
}
