//! A static file server with just enough HTTP/1.1 for apt and dnf: GET, HEAD, `If-Modified-Since`
//! and persistent connections. The entry point is [`serve_directory`].
//!
//! It listens only inside the lab's network namespace and serves only the files below one
//! directory.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

/// The number of connections that are served at once. Further ones wait in the listen queue.
const MAX_CONNECTIONS: usize = 128;
/// The maximum size of the request line and the headers together.
const MAX_HEAD_BYTES: u64 = 16 << 10;
/// The time after which a read from or a write to a client fails.
const IO_TIMEOUT: Duration = Duration::from_secs(60);

/// Serves the files below `root`, with one thread for each connection, until the process ends.
pub fn serve_directory(listener: &TcpListener, root: &Path) -> io::Result<()> {
    let root: Arc<Path> = fs::canonicalize(root)?.into();
    let open_connections = Arc::new(AtomicUsize::new(0));
    loop {
        while open_connections.load(Ordering::Acquire) >= MAX_CONNECTIONS {
            std::thread::sleep(Duration::from_millis(20));
        }
        let Ok((stream, _)) = listener.accept() else {
            std::thread::sleep(Duration::from_millis(20));
            continue;
        };
        let root = Arc::clone(&root);
        let open_connections = Arc::clone(&open_connections);
        open_connections.fetch_add(1, Ordering::AcqRel);
        std::thread::spawn(move || {
            let _ = handle_connection(&stream, &root);
            open_connections.fetch_sub(1, Ordering::AcqRel);
        });
    }
}

/// Answers the requests on one connection until either side closes it.
fn handle_connection(stream: &TcpStream, root: &Path) -> io::Result<()> {
    stream.set_read_timeout(Some(IO_TIMEOUT))?;
    stream.set_write_timeout(Some(IO_TIMEOUT))?;
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    loop {
        let Some(head) = read_request_head(&mut reader)? else { return Ok(()) };
        let request = FileRequest::parse(&head);
        let keep_alive = request.as_ref().is_some_and(|r| r.keep_alive && r.is_get_or_head());
        send_response(stream, root, request.as_ref())?;
        if !keep_alive {
            return Ok(());
        }
    }
}

/// Reads the request line and the headers, up to the empty line. Returns `None` if the client
/// closed the connection between requests.
fn read_request_head(reader: &mut impl BufRead) -> io::Result<Option<String>> {
    let mut head = String::new();
    let mut limited = reader.take(MAX_HEAD_BYTES);
    loop {
        let before = head.len();
        if limited.read_line(&mut head)? == 0 {
            return if head.is_empty() {
                Ok(None)
            } else {
                Err(io::ErrorKind::UnexpectedEof.into())
            };
        }
        if head[before..].trim_end().is_empty() {
            return Ok(Some(head));
        }
    }
}

/// The parts of an HTTP request that the server uses.
#[derive(Debug, PartialEq, Eq)]
struct FileRequest {
    method: String,
    target: String,
    keep_alive: bool,
    if_modified_since: Option<String>,
}

impl FileRequest {
    /// Parses the request line and the headers. Returns `None` if the request line is malformed.
    fn parse(head: &str) -> Option<Self> {
        let mut lines = head.lines();
        let mut words = lines.next()?.split(' ');
        let method = words.next()?.to_owned();
        let target = words.next()?.to_owned();
        let version = words.next()?;
        let mut request =
            Self { method, target, keep_alive: version == "HTTP/1.1", if_modified_since: None };
        for (name, value) in lines.filter_map(|l| l.split_once(':')) {
            let value = value.trim().to_owned();
            match name.to_ascii_lowercase().as_str() {
                "connection" => {
                    request.keep_alive = request.keep_alive && !value.eq_ignore_ascii_case("close")
                }
                "if-modified-since" => request.if_modified_since = Some(value),
                _ => {}
            }
        }
        Some(request)
    }

    fn is_get_or_head(&self) -> bool {
        self.method == "GET" || self.method == "HEAD"
    }
}

/// Sends the requested file or an error status. `request` is `None` for a malformed request.
fn send_response(
    mut stream: &TcpStream,
    root: &Path,
    request: Option<&FileRequest>,
) -> io::Result<()> {
    let Some(request) = request else {
        return send_empty_response(stream, "400 Bad Request", false);
    };
    if !request.is_get_or_head() {
        return send_empty_response(stream, "405 Method Not Allowed", false);
    }

    let opened = resolve_target(root, &request.target).and_then(|p| File::open(p).ok());
    let Some((file, meta)) =
        opened.and_then(|f| f.metadata().ok().map(|m| (f, m))).filter(|(_, m)| m.is_file())
    else {
        return send_empty_response(stream, "404 Not Found", request.keep_alive);
    };

    let modified = format_http_date(meta.modified().unwrap_or(SystemTime::UNIX_EPOCH));
    if request.if_modified_since.as_deref() == Some(modified.as_str()) {
        return send_empty_response(stream, "304 Not Modified", request.keep_alive);
    }

    let head = format!(
        "HTTP/1.1 200 OK\r\n\
         Content-Type: application/octet-stream\r\n\
         Content-Length: {}\r\n\
         Last-Modified: {modified}\r\n\
         {}\r\n",
        meta.len(),
        connection_header(request.keep_alive)
    );

    stream.write_all(head.as_bytes())?;
    if request.method == "GET" && io::copy(&mut file.take(meta.len()), &mut stream)? != meta.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

/// Sends a response that has a status but no body.
fn send_empty_response(mut stream: &TcpStream, status: &str, keep_alive: bool) -> io::Result<()> {
    let length = if status.starts_with("304") { "" } else { "Content-Length: 0\r\n" };
    stream.write_all(
        format!("HTTP/1.1 {status}\r\n{length}{}\r\n", connection_header(keep_alive)).as_bytes(),
    )
}

/// Returns the `Connection` header line, including its line ending.
fn connection_header(keep_alive: bool) -> &'static str {
    if keep_alive { "Connection: keep-alive\r\n" } else { "Connection: close\r\n" }
}

/// Maps a request target to a path below `root`. Returns `None` if the target is malformed, does
/// not exist or leads out of `root`, also through a symbolic link.
fn resolve_target(root: &Path, target: &str) -> Option<PathBuf> {
    let path = target.split(['?', '#']).next()?.strip_prefix('/')?;
    let decoded = percent_decode(path)?;
    let relative = Path::new(&decoded);
    if !relative.components().all(|c| matches!(c, Component::Normal(_) | Component::CurDir)) {
        return None;
    }
    let real = fs::canonicalize(root.join(relative)).ok()?;
    real.starts_with(root).then_some(real)
}

/// Decodes the `%XX` escapes of a URL path. Returns `None` for a malformed escape, an encoded NUL
/// byte or invalid UTF-8.
fn percent_decode(text: &str) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        if byte != b'%' {
            bytes.push(byte);
            continue;
        }
        let digit = |b: u8| char::from(b).to_digit(16);
        let value = digit(rest.next()?)? * 16 + digit(rest.next()?)?;
        bytes.push(u8::try_from(value).ok().filter(|b| *b != 0)?);
    }
    String::from_utf8(bytes).ok()
}

/// Formats a time as an HTTP date, such as `Sun, 06 Nov 1994 08:49:37 GMT`.
fn format_http_date(time: SystemTime) -> String {
    let stamp = jiff::Timestamp::try_from(time).unwrap_or(jiff::Timestamp::UNIX_EPOCH);
    stamp.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_cannot_leave_the_served_directory() {
        let dir = tempfile::tempdir().unwrap();
        let root = fs::canonicalize(dir.path()).unwrap().join("public");
        fs::create_dir_all(root.join("a")).unwrap();
        fs::write(root.join("a/file+1.deb"), "x").unwrap();
        fs::write(dir.path().join("secret"), "x").unwrap();
        std::os::unix::fs::symlink(dir.path().join("secret"), root.join("link")).unwrap();
        assert_eq!(
            resolve_target(&root, "/a/file%2b1.deb?x=1").unwrap(),
            root.join("a/file+1.deb")
        );

        for bad in [
            "/../secret",
            "/a/../../secret",
            "/%2e%2e/secret",
            "/a/%2e%2e%2f%2e%2e/secret",
            "//etc/passwd",
            "secret",
            "/link",
            "/a%00",
            "/%zz",
            "/%2",
        ] {
            assert_eq!(resolve_target(&root, bad), None, "{bad}");
        }
    }

    #[test]
    fn dates_are_http_dates() {
        assert_eq!(
            format_http_date(SystemTime::UNIX_EPOCH + Duration::from_secs(784_111_777)),
            "Sun, 06 Nov 1994 08:49:37 GMT"
        );
    }

    /// Starts a server for `dir`, sends `requests` on one connection and returns all responses.
    fn exchange_with_server(dir: &Path, requests: &str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let root = dir.to_owned();
        std::thread::spawn(move || serve_directory(&listener, &root));
        stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        stream.write_all(requests.as_bytes()).unwrap();
        let mut responses = String::new();
        stream.read_to_string(&mut responses).unwrap();
        responses
    }

    #[test]
    fn a_connection_stays_open_over_several_requests() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("f"), "0123456789").unwrap();
        let requests = "GET /f HTTP/1.1\r\n\
                        Host: x\r\n\r\n\
                        HEAD /f HTTP/1.1\r\n\r\n\
                        GET /none HTTP/1.1\r\n\r\n\
                        GET /f HTTP/1.1\r\n\
                        Connection: close\r\n\r\n";
        let all = exchange_with_server(dir.path(), requests);
        let statuses: Vec<&str> =
            all.match_indices("HTTP/1.1 ").map(|(i, _)| &all[i + 9..i + 12]).collect();
        assert_eq!(statuses, ["200", "200", "404", "200"], "{all}");
        assert!(all.contains("0123456789HTTP/1.1") && all.ends_with("\r\n\r\n0123456789"), "{all}");
    }

    #[test]
    fn other_methods_are_refused_and_unchanged_files_not_sent() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("f"), "0").unwrap();
        let date =
            format_http_date(fs::metadata(dir.path().join("f")).unwrap().modified().unwrap());
        for (request, status) in [
            (
                format!(
                    "GET /f HTTP/1.1\r\n\
                     If-Modified-Since: {date}\r\n\
                     Connection: close\r\n\r\n"
                ),
                "304",
            ),
            ("DELETE /f HTTP/1.1\r\n\r\n".to_owned(), "405"),
            ("nonsense\r\n\r\n".to_owned(), "400"),
        ] {
            let all = exchange_with_server(dir.path(), &request);
            assert_eq!(&all[9..12], status, "{request}");
        }
    }
}
