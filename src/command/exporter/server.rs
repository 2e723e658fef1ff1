//! A minimal HTTP server with one request per connection, a bounded number of connections, and a deadline for each. The entry point is
//! [`serve_http`].
//!
//! `httparse` parses the requests; this module limits the time and memory that a socket can consume.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use remote::semaphore::Semaphore;

/// Maximum number of connections served at once. Further connections wait.
const MAX_CONNECTIONS: usize = 32;
/// Maximum size of a request, including its headers.
const MAX_REQUEST_BYTES: usize = 8 << 10;
/// Maximum number of headers in a request.
const MAX_HEADERS: usize = 64;
/// Time for a client to send its complete request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for a client to receive the complete response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time spent discarding what a client still sends, so that it can read the response before the socket is closed.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(300);
/// Interval at which the server checks for new connections and for the request to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The status, content type and body of an HTTP response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpResponse {
    pub status: u16,
    content_type: &'static str,
    pub body: String,
}

impl HttpResponse {
    /// Creates a response with status 200 and metrics in the Prometheus text format.
    pub fn metrics(body: String) -> Self {
        Self { status: 200, content_type: "text/plain; version=0.0.4; charset=utf-8", body }
    }

    /// Creates a plain-text response.
    pub fn text(status: u16, body: &str) -> Self {
        Self { status, content_type: "text/plain; charset=utf-8", body: body.to_owned() }
    }

    /// Renders the status line and the headers, including the blank line that ends them.
    fn render_head(&self) -> String {
        let reason = match self.status {
            200 => "OK",
            400 => "Bad Request",
            404 => "Not Found",
            405 => "Method Not Allowed",
            408 => "Request Timeout",
            431 => "Request Header Fields Too Large",
            _ => "Service Unavailable",
        };
        let allow_header = if self.status == 405 { "Allow: GET, HEAD\r\n" } else { "" };
        format!(
            "HTTP/1.1 {} {reason}\r\nContent-Type: {}\r\nContent-Length: {}\r\nCache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n{allow_header}Connection: close\r\n\r\n",
            self.status,
            self.content_type,
            self.body.len()
        )
    }
}

/// A function that returns the response for a request path, or `None` if there is no such page.
pub type HttpRouter<'a> = &'a (dyn Fn(&str) -> Option<HttpResponse> + Sync);

/// Serves HTTP requests, each on its own thread, until `should_stop` returns true. Open requests are completed before it returns.
pub fn serve_http(listener: &TcpListener, router: HttpRouter, should_stop: &dyn Fn() -> bool) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let connection_limit = &Semaphore::new(MAX_CONNECTIONS);
    thread::scope(|scope| {
        while !should_stop() {
            // No client is waiting, a client has already left, or the file descriptors are exhausted. None of these is fatal.
            let Ok((stream, _)) = listener.accept() else {
                thread::sleep(POLL_INTERVAL);
                continue;
            };
            let Ok(permit) = connection_limit.acquire(|| if should_stop() { Err(()) } else { Ok(()) }) else { break };
            scope.spawn(move || {
                // A client that disconnects is not an error of the server.
                let _ = handle_connection(&stream, router);
                drop(permit);
            });
        }
    });
    Ok(())
}

/// Reads one request from `stream`, sends the response, and shuts the connection down.
fn handle_connection(stream: &TcpStream, router: HttpRouter) -> io::Result<()> {
    stream.set_nonblocking(false)?;
    let request_line = read_request(stream, Instant::now() + REQUEST_TIMEOUT)?;
    let response = match &request_line {
        Ok((method, path)) if method == "GET" || method == "HEAD" => {
            router(path).unwrap_or_else(|| HttpResponse::text(404, "see /metrics and /healthz\n"))
        }
        Ok(_) => HttpResponse::text(405, "only GET and HEAD\n"),
        Err(status) => HttpResponse::text(*status, "not a valid request\n"),
    };
    let body = if request_line.is_ok_and(|(method, _)| method == "HEAD") { "" } else { response.body.as_str() };
    let text = format!("{}{body}", response.render_head());
    write_before_deadline(stream, text.as_bytes(), Instant::now() + RESPONSE_TIMEOUT)?;
    // Closing a socket with unread input resets the connection, and the client could lose the response.
    stream.shutdown(Shutdown::Write)?;
    let deadline = Instant::now() + DRAIN_TIMEOUT;
    while let Some(remaining) = time_until(deadline) {
        stream.set_read_timeout(Some(remaining))?;
        if (&*stream).read(&mut [0; 4096])? == 0 {
            break;
        }
    }
    Ok(())
}

/// Reads a request before `deadline`, and returns its method and its path without the query string. The inner error is the HTTP status for
/// an invalid, oversized or late request.
fn read_request(mut stream: &TcpStream, deadline: Instant) -> io::Result<Result<(String, String), u16>> {
    let mut bytes = Vec::new();
    let mut buffer = [0; 2048];
    loop {
        let Some(remaining) = time_until(deadline) else { return Ok(Err(408)) };
        stream.set_read_timeout(Some(remaining))?;
        let n = match stream.read(&mut buffer) {
            Ok(0) if bytes.is_empty() => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(0) => return Ok(Err(400)),
            Ok(n) => n,
            Err(e) if matches!(e.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => return Ok(Err(408)),
            Err(e) if e.kind() == io::ErrorKind::Interrupted => continue,
            Err(e) => return Err(e),
        };
        bytes.extend_from_slice(buffer.get(..n).unwrap_or_default());
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut parsed = httparse::Request::new(&mut headers);
        match parsed.parse(&bytes) {
            Ok(httparse::Status::Complete(_)) => {
                let path = parsed.path.unwrap_or_default().split('?').next().unwrap_or_default();
                return Ok(Ok((parsed.method.unwrap_or_default().to_owned(), path.to_owned())));
            }
            Ok(httparse::Status::Partial) if bytes.len() < MAX_REQUEST_BYTES => {}
            Ok(httparse::Status::Partial) | Err(httparse::Error::TooManyHeaders) => return Ok(Err(431)),
            Err(_) => return Ok(Err(400)),
        }
    }
}

/// Writes all of `bytes`, and fails if that takes until after `deadline`, however slowly the client reads.
fn write_before_deadline(mut stream: &TcpStream, mut bytes: &[u8], deadline: Instant) -> io::Result<()> {
    while !bytes.is_empty() {
        stream.set_write_timeout(Some(time_until(deadline).ok_or(io::ErrorKind::TimedOut)?))?;
        match stream.write(bytes) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(n) => bytes = bytes.get(n..).unwrap_or_default(),
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// Returns the time remaining until `deadline`, or `None` if it has passed, because a socket rejects a timeout of zero.
fn time_until(deadline: Instant) -> Option<Duration> {
    Some(deadline.saturating_duration_since(Instant::now())).filter(|d| !d.is_zero())
}

#[cfg(test)]
#[path = "server_tests.rs"]
mod tests;
