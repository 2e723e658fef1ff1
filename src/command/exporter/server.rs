//! A minimal HTTP server with one request per connection, a bounded number of connections, and a
//! deadline for each. The entry point is [`serve_http`].
//!
//! `httparse` parses the requests; this module limits the time and memory that a socket can
//! consume.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use remote::semaphore::Semaphore;

/// Maximum number of connections served at once. Further connections wait.
const MAX_CONNECTIONS: usize = 128;
/// Maximum number of connections whose request is awaited. A new one displaces the oldest, so that
/// idle clients cannot keep a scrape out.
const MAX_AWAITED_REQUESTS: usize = 64;
/// Maximum size of a request, including its headers.
const MAX_REQUEST_BYTES: usize = 8 << 10;
/// Maximum number of headers in a request.
const MAX_HEADERS: usize = 64;
/// Time for a client to send its complete request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for a client to receive the complete response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time spent discarding what a client still sends, so that it can read the response before the
/// socket is closed.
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
            "HTTP/1.1 {} {reason}\r\n\
             Content-Type: {}\r\n\
             Content-Length: {}\r\n\
             Cache-Control: no-store\r\n\
             X-Content-Type-Options: nosniff\r\n\
             {allow_header}Connection: close\r\n\r\n",
            self.status,
            self.content_type,
            self.body.len()
        )
    }
}

/// A function that returns the response for a request path, or `None` if there is no such page.
pub type HttpRouter<'a> = &'a (dyn Fn(&str) -> Option<HttpResponse> + Sync);

/// Serves HTTP requests, each on its own thread, until `should_stop` returns true. Open requests
/// are completed before it returns.
pub fn serve_http(
    listener: &TcpListener,
    router: HttpRouter,
    should_stop: &dyn Fn() -> bool,
) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let connection_limit = &Semaphore::new(MAX_CONNECTIONS);
    let mut awaited: VecDeque<Weak<TcpStream>> = VecDeque::new();
    thread::scope(|scope| {
        while !should_stop() {
            // No client is waiting, a client has already left, or the file descriptors are
            // exhausted. None of these is fatal.
            let Ok((stream, _)) = listener.accept() else {
                thread::sleep(POLL_INTERVAL);
                continue;
            };

            awaited.retain(|open| open.strong_count() > 0);
            if awaited.len() == MAX_AWAITED_REQUESTS
                && let Some(oldest) = awaited.pop_front().and_then(|oldest| oldest.upgrade())
            {
                // A request that has already arrived is still read and answered.
                let _ = oldest.shutdown(Shutdown::Read);
            }

            let stream = Arc::new(stream);
            awaited.push_back(Arc::downgrade(&stream));
            let Ok(permit) =
                connection_limit.acquire(|| if should_stop() { Err(()) } else { Ok(()) })
            else {
                break;
            };

            // If no thread can be started, this connection is closed and the server continues.
            let _ = thread::Builder::new().spawn_scoped(scope, move || {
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

    let body = if request_line.is_ok_and(|(method, _)| method == "HEAD") {
        ""
    } else {
        response.body.as_str()
    };
    let text = format!("{}{body}", response.render_head());
    write_before_deadline(stream, text.as_bytes(), Instant::now() + RESPONSE_TIMEOUT)?;

    // Closing a socket with unread input resets the connection, and the client could lose the
    // response.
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

/// Reads a request before `deadline`, and returns its method and its path without the query string.
/// The inner error is the HTTP status for an invalid, oversized or late request.
fn read_request(
    mut stream: &TcpStream,
    deadline: Instant,
) -> io::Result<Result<(String, String), u16>> {
    let mut bytes = Vec::new();
    let mut buffer = [0; 2048];
    loop {
        let Some(remaining) = time_until(deadline) else { return Ok(Err(408)) };
        stream.set_read_timeout(Some(remaining))?;
        let n = match stream.read(&mut buffer) {
            Ok(0) if bytes.is_empty() => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(0) => return Ok(Err(400)),
            Ok(n) => n,
            Err(e) if matches!(e.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
                return Ok(Err(408));
            }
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
            Ok(httparse::Status::Partial) | Err(httparse::Error::TooManyHeaders) => {
                return Ok(Err(431));
            }
            Err(_) => return Ok(Err(400)),
        }
    }
}

/// Writes all of `bytes`, and fails if that takes until after `deadline`, however slowly the client
/// reads.
fn write_before_deadline(
    mut stream: &TcpStream,
    mut bytes: &[u8],
    deadline: Instant,
) -> io::Result<()> {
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

/// Returns the time remaining until `deadline`, or `None` if it has passed, because a socket
/// rejects a timeout of zero.
fn time_until(deadline: Instant) -> Option<Duration> {
    Some(deadline.saturating_duration_since(Instant::now())).filter(|d| !d.is_zero())
}

#[cfg(test)]
mod tests {
    //! Tests the exporter's HTTP server over loopback sockets: routing, invalid requests, slow
    //! clients, the connection limit and shutdown.

    use std::net::SocketAddr;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    /// An HTTP server on a loopback port, which is stopped on drop.
    struct TestServer {
        address: SocketAddr,
        stop: Arc<AtomicBool>,
        server: Option<thread::JoinHandle<io::Result<()>>>,
    }

    impl TestServer {
        fn start() -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let address = listener.local_addr().unwrap();
            let stop = Arc::new(AtomicBool::new(false));
            let flag = Arc::clone(&stop);
            let site = |path: &str| match path {
                "/metrics" => {
                    Some(HttpResponse::metrics(format!("mfs_x 1\n{}", "# filler\n".repeat(20_000))))
                }
                "/healthz" => Some(HttpResponse::text(503, "old\n")),
                _ => None,
            };
            let server = thread::spawn(move || {
                serve_http(&listener, &site, &|| flag.load(Ordering::Relaxed))
            });
            Self { address, stop, server: Some(server) }
        }

        /// Connects and sends `request`, without reading the response.
        fn connect_and_send(&self, request: &str) -> TcpStream {
            let mut stream = TcpStream::connect(self.address).unwrap();
            stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
            stream.write_all(request.as_bytes()).unwrap();
            stream
        }

        /// Sends the raw `request` and returns the whole response.
        fn round_trip(&self, request: &str) -> String {
            read_response(&mut self.connect_and_send(request))
        }

        fn get(&self, path: &str) -> String {
            self.round_trip(&format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n"))
        }
    }

    impl Drop for TestServer {
        fn drop(&mut self) {
            self.stop.store(true, Ordering::Relaxed);
            if let Some(server) = self.server.take() {
                assert!(server.join().unwrap().is_ok());
            }
        }
    }

    fn read_response(stream: &mut TcpStream) -> String {
        let mut text = Vec::new();
        let _ = stream.read_to_end(&mut text);
        String::from_utf8(text).unwrap()
    }

    #[test]
    fn known_paths_are_served_and_other_paths_and_methods_rejected() {
        let server = TestServer::start();
        let page = server.get("/metrics?x=1");
        let (head, body) = page.split_once("\r\n\r\n").unwrap();
        assert!(
            head.starts_with("HTTP/1.1 200 OK\r\n") && head.contains("text/plain; version=0.0.4"),
            "{head}"
        );
        assert!(
            head.contains(&format!("Content-Length: {}", body.len()))
                && body.starts_with("mfs_x 1\n")
        );

        let head_only = server.round_trip("HEAD /metrics HTTP/1.1\r\nHost: x\r\n\r\n");
        assert!(
            head_only.ends_with("\r\n\r\n") && head_only.contains("Content-Length: 180008"),
            "{head_only}"
        );
        assert!(server.get("/healthz").starts_with("HTTP/1.1 503 "));

        for path in ["/", "/metrics/", "/../etc/passwd", "/METRICS"] {
            assert!(server.get(path).starts_with("HTTP/1.1 404 "), "{path}");
        }
        let posted =
            server.round_trip("POST /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc");
        assert!(
            posted.starts_with("HTTP/1.1 405 ") && posted.contains("Allow: GET, HEAD"),
            "{posted}"
        );
    }

    #[test]
    fn malformed_and_oversized_requests_are_rejected() {
        let server = TestServer::start();
        for garbage in [
            "\x16\x03\x01\x02\x00\x01\r\n\r\n",
            "GET\r\n\r\n",
            "GET /metrics\r\n\r\n",
            "GET /metrics HTTP/9.9\r\n\r\n",
        ] {
            let response = server.round_trip(garbage);
            assert!(response.starts_with("HTTP/1.1 400 "), "{garbage:?}: {response}");
        }

        let many = "X: y\r\n".repeat(MAX_HEADERS + 1);
        assert!(
            server
                .round_trip(&format!("GET / HTTP/1.1\r\n{many}\r\n"))
                .starts_with("HTTP/1.1 431 ")
        );

        let long = format!("GET /{} HTTP/1.1\r\n", "a".repeat(MAX_REQUEST_BYTES));
        assert!(server.round_trip(&long).starts_with("HTTP/1.1 431 "));
        let mut half = server.connect_and_send("GET /metr");
        half.shutdown(Shutdown::Write).unwrap();
        assert!(read_response(&mut half).starts_with("HTTP/1.1 400 "));
        assert!(server.get("/metrics").starts_with("HTTP/1.1 200 "), "it goes on");
    }

    #[test]
    fn slow_clients_time_out_without_blocking_others() {
        let server = TestServer::start();
        let begin = Instant::now();
        // One client stops sending, one sends a byte at a time, and one never reads.
        let mut silent = server.connect_and_send("GET /metrics HT");
        let mut trickle = server.connect_and_send("");
        let mut drops = trickle.try_clone().unwrap();
        let dripper = thread::spawn(move || {
            while drops.write_all(b"a").is_ok() {
                thread::sleep(Duration::from_millis(100));
            }
        });
        let _deaf = server.connect_and_send("GET /metrics HTTP/1.1\r\n\r\n");
        assert!(server.get("/metrics").starts_with("HTTP/1.1 200 "));
        assert!(begin.elapsed() < REQUEST_TIMEOUT, "{:?}", begin.elapsed());
        assert!(read_response(&mut silent).starts_with("HTTP/1.1 408 "));

        let response = read_response(&mut trickle);
        assert!(
            response.starts_with("HTTP/1.1 408 ") || response.starts_with("HTTP/1.1 400 "),
            "{response}"
        );
        assert!(begin.elapsed() < REQUEST_TIMEOUT * 3, "{:?}", begin.elapsed());

        let _ = trickle.shutdown(Shutdown::Write);
        dripper.join().unwrap();
    }

    #[test]
    fn connections_are_served_concurrently_and_unfinished_requests_delay_no_scrape() {
        let server = TestServer::start();
        thread::scope(|scope| {
            let scrapes: Vec<_> =
                (0..MAX_CONNECTIONS / 2).map(|_| scope.spawn(|| server.get("/metrics"))).collect();
            assert!(scrapes.into_iter().all(|s| s.join().unwrap().ends_with("# filler\n")));
        });
        let _unfinished: Vec<TcpStream> =
            (0..2 * MAX_CONNECTIONS).map(|_| server.connect_and_send("GET /")).collect();
        let begin = Instant::now();
        assert!(server.get("/metrics").starts_with("HTTP/1.1 200 "));
        assert!(begin.elapsed() < REQUEST_TIMEOUT / 2, "{:?}", begin.elapsed());
    }

    #[test]
    fn queued_connection_does_not_delay_shutdown() {
        let server = TestServer::start();
        let _silent: Vec<TcpStream> =
            (0..=MAX_CONNECTIONS).map(|_| server.connect_and_send("")).collect();
        thread::sleep(POLL_INTERVAL * 3);
        let begin = Instant::now();
        drop(server);
        assert!(
            begin.elapsed() < REQUEST_TIMEOUT + Duration::from_secs(3),
            "{:?}: its request was waited for, too",
            begin.elapsed()
        );
    }

    #[test]
    fn open_request_is_completed_during_shutdown() {
        let server = TestServer::start();
        let mut open = server.connect_and_send("GET /metrics HTTP/1.1\r\n");
        // Connections are accepted in order, so after this request the open one has been accepted
        // too.
        server.get("/healthz");
        server.stop.store(true, Ordering::Relaxed);
        thread::sleep(POLL_INTERVAL * 3);
        open.write_all(b"\r\n").unwrap();
        assert!(read_response(&mut open).starts_with("HTTP/1.1 200 "));
    }
}
