//! Tests the exporter's HTTP server over loopback sockets: routing, invalid requests, slow clients, the connection limit and shutdown.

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
        let (address, stop) = (listener.local_addr().unwrap(), Arc::new(AtomicBool::new(false)));
        let flag = Arc::clone(&stop);
        let site = |path: &str| match path {
            "/metrics" => Some(HttpResponse::metrics(format!("mfs_x 1\n{}", "# filler\n".repeat(20_000)))),
            "/healthz" => Some(HttpResponse::text(503, "old\n")),
            _ => None,
        };
        let server = thread::spawn(move || serve_http(&listener, &site, &|| flag.load(Ordering::Relaxed)));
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
    assert!(head.starts_with("HTTP/1.1 200 OK\r\n") && head.contains("text/plain; version=0.0.4"), "{head}");
    assert!(head.contains(&format!("Content-Length: {}", body.len())) && body.starts_with("mfs_x 1\n"));
    let head_only = server.round_trip("HEAD /metrics HTTP/1.1\r\nHost: x\r\n\r\n");
    assert!(head_only.ends_with("\r\n\r\n") && head_only.contains("Content-Length: 180008"), "{head_only}");
    assert!(server.get("/healthz").starts_with("HTTP/1.1 503 "));
    for path in ["/", "/metrics/", "/../etc/passwd", "/METRICS"] {
        assert!(server.get(path).starts_with("HTTP/1.1 404 "), "{path}");
    }
    let posted = server.round_trip("POST /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc");
    assert!(posted.starts_with("HTTP/1.1 405 ") && posted.contains("Allow: GET, HEAD"), "{posted}");
}

#[test]
fn malformed_and_oversized_requests_are_rejected() {
    let server = TestServer::start();
    for garbage in ["\x16\x03\x01\x02\x00\x01\r\n\r\n", "GET\r\n\r\n", "GET /metrics\r\n\r\n", "GET /metrics HTTP/9.9\r\n\r\n"] {
        let response = server.round_trip(garbage);
        assert!(response.starts_with("HTTP/1.1 400 "), "{garbage:?}: {response}");
    }
    let many = "X: y\r\n".repeat(MAX_HEADERS + 1);
    assert!(server.round_trip(&format!("GET / HTTP/1.1\r\n{many}\r\n")).starts_with("HTTP/1.1 431 "));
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
    assert!(response.starts_with("HTTP/1.1 408 ") || response.starts_with("HTTP/1.1 400 "), "{response}");
    assert!(begin.elapsed() < REQUEST_TIMEOUT * 3, "{:?}", begin.elapsed());
    let _ = trickle.shutdown(Shutdown::Write);
    dripper.join().unwrap();
}

#[test]
fn connections_are_served_concurrently_and_wait_above_the_limit() {
    let server = TestServer::start();
    thread::scope(|scope| {
        let scrapes: Vec<_> = (0..MAX_CONNECTIONS / 2).map(|_| scope.spawn(|| server.get("/metrics"))).collect();
        assert!(scrapes.into_iter().all(|s| s.join().unwrap().ends_with("# filler\n")));
    });
    let _silent: Vec<TcpStream> = (0..MAX_CONNECTIONS).map(|_| server.connect_and_send("")).collect();
    assert!(server.get("/metrics").starts_with("HTTP/1.1 200 "), "room again once their time is over");
}

#[test]
fn queued_connection_does_not_delay_shutdown() {
    let server = TestServer::start();
    let _silent: Vec<TcpStream> = (0..=MAX_CONNECTIONS).map(|_| server.connect_and_send("")).collect();
    thread::sleep(POLL_INTERVAL * 3);
    let begin = Instant::now();
    drop(server);
    assert!(begin.elapsed() < REQUEST_TIMEOUT + Duration::from_secs(3), "{:?}: its request was waited for, too", begin.elapsed());
}

#[test]
fn open_request_is_completed_during_shutdown() {
    let server = TestServer::start();
    let mut open = server.connect_and_send("GET /metrics HTTP/1.1\r\n");
    // Connections are accepted in order, so after this request the open one has been accepted too.
    server.get("/healthz");
    server.stop.store(true, Ordering::Relaxed);
    thread::sleep(POLL_INTERVAL * 3);
    open.write_all(b"\r\n").unwrap();
    assert!(read_response(&mut open).starts_with("HTTP/1.1 200 "));
}
