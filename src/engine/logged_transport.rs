//! Writes what passes over a connection to the debug log. [`LoggedTransport`] wraps every
//! connection that the engine opens.
//!
//! Standard input is never logged, and standard output only where the request allows it
//! ([`LogDetail`]). Their sizes always are.

mod protocol;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use remote::{
    CommandExit, CommandOutput, CommandRequest, LogDetail, OutputSink, RemoteError, StreamOutcome,
    Transport, TunnelStream, shell,
};
use tracing::{debug, trace};

use self::protocol::LoggedStream;

use crate::plural::format_count;

/// An argument with more bytes, usually a script, is logged only at the level `trace`.
const ARGUMENT_LIMIT: usize = 400;
/// Longer output is logged by its size. Cutting it before it is masked could separate a secret from
/// the key that identifies it.
const OUTPUT_LIMIT: usize = 64 << 10;

/// Numbers the commands of this process, so that the start and the end of one can be matched.
static NEXT_COMMAND_ID: AtomicU64 = AtomicU64::new(1);

/// A [`Transport`] that logs the commands and TCP connections of the one that it wraps.
pub struct LoggedTransport {
    node: String,
    inner: Box<dyn Transport>,
}

impl LoggedTransport {
    /// Wraps the connection to `node`.
    pub fn new(node: &str, inner: Box<dyn Transport>) -> Self {
        Self { node: node.to_owned(), inner }
    }
}

/// A command whose start has been logged.
struct LoggedCommand<'a> {
    node: &'a str,
    request: &'a CommandRequest,
    id: u64,
    started: Instant,
}

impl<'a> LoggedCommand<'a> {
    fn log_start(node: &'a str, request: &'a CommandRequest) -> Self {
        let id = NEXT_COMMAND_ID.fetch_add(1, Ordering::Relaxed);
        let stdin_bytes = request.stdin.len();
        let timeout_s = request.timeout.as_secs();
        debug!(
            target: "command",
            node,
            id,
            argv = summarize_argv(request),
            stdin_bytes,
            timeout_s,
            "started"
        );
        if request.log_detail != LogDetail::SizesOnly
            && request.argv.iter().any(|argument| argument.len() > ARGUMENT_LIMIT)
        {
            trace!(
                target: "command",
                node,
                id,
                argv = shell::shell_join(&request.argv),
                "full command line"
            );
        }
        Self { node, request, id, started: Instant::now() }
    }

    /// Logs the end of the command. `stdout_bytes` includes what was streamed to the caller and is
    /// not in `output`.
    fn log_exit(&self, output: &CommandOutput, stdout_bytes: usize) {
        let detail = self.request.log_detail;
        debug!(
            target: "command",
            node = self.node,
            id = self.id,
            exit = match &output.exit {
                CommandExit::Code(code) => code.to_string(),
                CommandExit::Signal(name) => format!("SIG{name}"),
            },
            elapsed_ms = output.elapsed.as_millis(),
            stdout_bytes,
            stderr_bytes = output.stderr.len(),
            stdout = loggable_text(&output.stdout).filter(|_| detail == LogDetail::Full),
            stderr = loggable_text(&output.stderr).filter(|_| detail != LogDetail::SizesOnly),
            "finished"
        );
    }

    fn log_error(&self, error: &RemoteError) {
        // The messages of the first two errors quote the command line.
        let error: &dyn std::fmt::Display = match error {
            RemoteError::Timeout { .. } => &"timed out",
            RemoteError::TooMuchOutput { .. } => &"too much output",
            other => other,
        };
        debug!(
            target: "command",
            node = self.node,
            id = self.id,
            elapsed_ms = self.started.elapsed().as_millis(),
            %error,
            "failed"
        );
    }
}

/// Returns the command line as far as it may be logged, with long arguments replaced by their size.
fn summarize_argv(request: &CommandRequest) -> String {
    if request.log_detail == LogDetail::SizesOnly {
        return format!("<{}>", format_count(request.argv.len(), "word"));
    }
    let summarize = |word: &String| {
        if word.len() > ARGUMENT_LIMIT {
            format!("<{} bytes>", word.len())
        } else {
            shell::shell_quote(word)
        }
    };
    request.argv.iter().map(summarize).collect::<Vec<_>>().join(" ")
}

/// Returns output as text, or `None` if it is empty, too long or not UTF-8: masking cannot find
/// secrets in binary data.
fn loggable_text(output: &[u8]) -> Option<&str> {
    Some(output)
        .filter(|bytes| (1..=OUTPUT_LIMIT).contains(&bytes.len()) && !bytes.contains(&0))
        .and_then(|bytes| str::from_utf8(bytes).ok())
}

impl Transport for LoggedTransport {
    fn run(&mut self, request: &CommandRequest) -> Result<CommandOutput, RemoteError> {
        let command = LoggedCommand::log_start(&self.node, request);
        self.inner
            .run(request)
            .inspect(|output| command.log_exit(output, output.stdout.len()))
            .inspect_err(|error| command.log_error(error))
    }

    fn start_in_background(&mut self, request: &CommandRequest) -> Result<(), RemoteError> {
        let result = self.inner.start_in_background(request);
        debug!(
            target: "command",
            node = self.node,
            argv = summarize_argv(request),
            error = result.as_ref().err().map(display),
            "sent ahead"
        );
        result
    }

    fn stream(
        &mut self,
        request: &CommandRequest,
        take: OutputSink,
    ) -> Result<StreamOutcome, RemoteError> {
        let command = LoggedCommand::log_start(&self.node, request);
        let mut stdout_bytes = 0;
        let result = self.inner.stream(request, &mut |piece| {
            stdout_bytes += piece.len();
            take(piece)
        });
        match &result {
            Ok(StreamOutcome::Ended(output)) => command.log_exit(output, stdout_bytes),
            Ok(StreamOutcome::Stopped) => {
                let elapsed_ms = command.started.elapsed().as_millis();
                debug!(
                    target: "command",
                    node = self.node,
                    id = command.id,
                    elapsed_ms,
                    stdout_bytes,
                    "stopped by mfsctl"
                );
            }
            Err(error) => command.log_error(error),
        }
        result
    }

    fn start_held_command(&mut self, request: &CommandRequest) -> Result<String, RemoteError> {
        let command = LoggedCommand::log_start(&self.node, request);
        let line =
            self.inner.start_held_command(request).inspect_err(|error| command.log_error(error))?;
        let elapsed_ms = command.started.elapsed().as_millis();
        debug!(
            target: "command",
            node = self.node,
            id = command.id,
            elapsed_ms,
            stdout_bytes = line.len(),
            "keeps running"
        );
        Ok(line)
    }

    fn send_line(&mut self, line: &str) -> Result<(), RemoteError> {
        let result = self.inner.send_line(line);
        trace!(
            target: "command",
            node = self.node,
            stdin_bytes = line.len(),
            error = result.as_ref().err().map(display),
            "sent a line"
        );
        result
    }

    fn keep_alive(&mut self) -> Result<(), RemoteError> {
        self.inner.keep_alive().inspect_err(|error| {
            debug!(
                target: "ssh",
                node = self.node,
                %error,
                "connection or held command ended"
            )
        })
    }

    fn attach_terminal(&mut self, command: Option<&str>) -> Result<CommandExit, RemoteError> {
        self.inner.attach_terminal(command)
    }

    fn direct_route(&mut self) -> Option<remote::ssh::DirectRoute> {
        self.inner.direct_route()
    }

    fn needs_reconnect(&self) -> bool {
        self.inner.needs_reconnect()
    }

    fn open_tcp<'a>(
        &'a mut self,
        host: &str,
        port: u16,
        deadline: Duration,
    ) -> Result<Box<dyn TunnelStream + 'a>, RemoteError> {
        let node = self.node.as_str();
        let started = Instant::now();
        let result = self.inner.open_tcp(host, port, deadline);
        log_connection(node, &format!("{host}:{port}"), started, result.as_ref().err());
        Ok(Box::new(LoggedStream::new(node, result?)))
    }

    fn open_tcp_pool<'a>(
        &'a mut self,
        host: &str,
        port: u16,
        timeout: Duration,
        count: usize,
    ) -> Result<Vec<Box<dyn TunnelStream + 'a>>, RemoteError> {
        let node = self.node.as_str();
        let started = Instant::now();
        let result = self.inner.open_tcp_pool(host, port, timeout, count);
        log_connection(node, &format!("{host}:{port}"), started, result.as_ref().err());

        let with_log =
            |stream| -> Box<dyn TunnelStream + 'a> { Box::new(LoggedStream::new(node, stream)) };
        Ok(result?.into_iter().map(with_log).collect())
    }
}

/// Logs the outcome of an attempt to connect from `node` to `address`.
fn log_connection(node: &str, address: &str, started: Instant, error: Option<&RemoteError>) {
    let elapsed_ms = started.elapsed().as_millis();
    match error {
        Some(error) => {
            debug!(target: "protocol", node, address, elapsed_ms, %error, "connection failed")
        }
        None => debug!(target: "protocol", node, address, elapsed_ms, "connected"),
    }
}

impl Drop for LoggedTransport {
    fn drop(&mut self) {
        debug!(target: "ssh", node = self.node, "closing the connection");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_and_confidential_arguments_are_replaced_by_their_size() {
        let request = CommandRequest::new(["sh", "-c", &"x".repeat(500), "a b"]);
        assert_eq!(summarize_argv(&request), "sh -c <500 bytes> 'a b'");
        assert_eq!(summarize_argv(&request.with_log_detail(LogDetail::SizesOnly)), "<4 words>");
    }

    #[test]
    fn only_short_text_is_logged() {
        assert_eq!(loggable_text(b"ok\n"), Some("ok\n"));
        for output in [&b""[..], b"\xff", b"k\0e\0y\0", &[b'x'; OUTPUT_LIMIT + 1]] {
            assert_eq!(loggable_text(output), None);
        }
    }
}
