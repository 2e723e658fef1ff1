//! A small SMTP server ([`MailServer`]) and a small HTTP server ([`WebhookServer`]) that record
//! what they receive and can misbehave as real ones do.
#![allow(dead_code)]

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use openssl::asn1::Asn1Time;
use openssl::base64::decode_block;
use openssl::bn::BigNum;
use openssl::hash::MessageDigest;
use openssl::pkey::{PKey, Private};
use openssl::rsa::Rsa;
use openssl::ssl::{SslAcceptor, SslMethod};
use openssl::x509::extension::{BasicConstraints, SubjectAlternativeName};
use openssl::x509::{X509, X509NameBuilder};

/// A private key and its self-signed certificate.
pub struct TlsIdentity {
    key: PKey<Private>,
    certificate: X509,
}

impl TlsIdentity {
    /// Generates a key and a certificate that is valid for these IP addresses.
    pub fn new(addresses: &[&str]) -> Self {
        let key = PKey::from_rsa(Rsa::generate(2048).unwrap()).unwrap();
        let mut name = X509NameBuilder::new().unwrap();
        name.append_entry_by_text("CN", "mail under test").unwrap();
        let name = name.build();
        let mut builder = X509::builder().unwrap();
        builder.set_version(2).unwrap();
        builder
            .set_serial_number(&BigNum::from_u32(1).unwrap().to_asn1_integer().unwrap())
            .unwrap();
        builder.set_subject_name(&name).unwrap();
        builder.set_issuer_name(&name).unwrap();
        builder.set_pubkey(&key).unwrap();

        // Clocks of virtual machines may be a little behind.
        let yesterday =
            std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs()
                - 86_400;
        builder
            .set_not_before(&Asn1Time::from_unix(i64::try_from(yesterday).unwrap()).unwrap())
            .unwrap();
        builder.set_not_after(&Asn1Time::days_from_now(30).unwrap()).unwrap();
        builder.append_extension(BasicConstraints::new().critical().ca().build().unwrap()).unwrap();

        let mut names = SubjectAlternativeName::new();
        addresses.iter().for_each(|a| {
            names.ip(a);
        });

        let names = names.build(&builder.x509v3_context(None, None)).unwrap();
        builder.append_extension(names).unwrap();
        builder.sign(&key, MessageDigest::sha256()).unwrap();
        Self { key, certificate: builder.build() }
    }

    /// Returns the certificate in PEM format.
    pub fn pem(&self) -> String {
        String::from_utf8(self.certificate.to_pem().unwrap()).unwrap()
    }

    /// Returns a TLS acceptor that presents this certificate.
    fn acceptor(&self) -> SslAcceptor {
        let mut builder = SslAcceptor::mozilla_intermediate_v5(SslMethod::tls()).unwrap();
        builder.set_private_key(&self.key).unwrap();
        builder.set_certificate(&self.certificate).unwrap();
        builder.build()
    }
}

/// A mail that the server has accepted.
#[derive(Debug, Clone)]
pub struct ReceivedMail {
    pub from: String,
    pub to: Vec<String>,
    pub data: String,
    pub login: Option<String>,
    pub tls: bool,
}

impl ReceivedMail {
    /// Returns the unfolded value of a header. Panics if the mail has no such header.
    pub fn header(&self, name: &str) -> String {
        let head = self.data.split("\r\n\r\n").next().unwrap().replace("\r\n ", " ");
        let line =
            head.lines().find_map(|l| l.strip_prefix(&format!("{name}: ")).map(str::to_owned));
        line.unwrap_or_else(|| panic!("no {name} in {}", self.data))
    }

    /// Returns the body, decoded from base64 if necessary.
    pub fn text(&self) -> String {
        let body = self.data.split_once("\r\n\r\n").unwrap().1;
        if self.header("Content-Transfer-Encoding") == "base64" {
            let encoded: String = body.split_whitespace().collect();
            return String::from_utf8(decode_block(&encoded).unwrap()).unwrap();
        }
        body.replace("\r\n", "\n")
    }
}

/// How a [`MailServer`] behaves. By default it accepts every mail, without TLS and without a login.
#[derive(Default)]
pub struct MailServerBehaviour {
    /// The server's certificate. It is offered by STARTTLS, unless `implicit_tls` is set.
    pub identity: Option<TlsIdentity>,
    /// Whether a connection uses TLS from its first byte.
    pub implicit_tls: bool,
    /// The user name and the password that the server requires.
    pub login: Option<(&'static str, &'static str)>,
    /// A reply that is sent in place of the greeting, after which the server closes the connection.
    pub rejection: Option<&'static str>,
    /// Recipients that are rejected, each with the reply to its `RCPT`.
    pub rejected_recipients: Vec<(&'static str, &'static str)>,
    /// The number of `RCPT` commands that are deferred with 451 before any is accepted.
    pub greylist_count: usize,
    /// Whether the server accepts connections but never sends anything.
    pub silent: bool,
    /// The delay between the end of a message and its acceptance.
    pub accept_delay: Duration,
    /// While this is set, the server closes every connection at once.
    pub down: Arc<AtomicBool>,
}

/// The state that a [`MailServer`] shares with the threads of its connections.
struct MailServerState {
    behaviour: MailServerBehaviour,
    acceptor: Option<SslAcceptor>,
    greylist_remaining: AtomicUsize,
    mails: Mutex<Vec<ReceivedMail>>,
    commands: Mutex<Vec<String>>,
}

/// An SMTP server that runs in background threads until the test process exits.
pub struct MailServer {
    pub port: u16,
    shared: Arc<MailServerState>,
}

/// A connection with or without TLS.
trait DuplexStream: Read + Write {}
impl<T: Read + Write> DuplexStream for T {}

impl MailServer {
    /// Starts a server on a free loopback port.
    pub fn start(behaviour: MailServerBehaviour) -> Self {
        Self::start_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap(), behaviour)
    }

    /// Starts a server on an existing listener, which may belong to another network namespace.
    pub fn start_on(listener: TcpListener, behaviour: MailServerBehaviour) -> Self {
        let port = listener.local_addr().unwrap().port();
        let acceptor = behaviour.identity.as_ref().map(TlsIdentity::acceptor);
        let greylist_remaining = AtomicUsize::new(behaviour.greylist_count);
        let shared = Arc::new(MailServerState {
            behaviour,
            acceptor,
            greylist_remaining,
            mails: Mutex::default(),
            commands: Mutex::default(),
        });

        let listener_state = Arc::clone(&shared);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let shared = Arc::clone(&listener_state);
                thread::spawn(move || shared.serve_connection(stream));
            }
        });
        Self { port, shared }
    }

    /// Returns the mails that were accepted so far, oldest first.
    pub fn mails(&self) -> Vec<ReceivedMail> {
        self.shared.mails.lock().unwrap().clone()
    }

    /// Returns the SMTP command lines that clients have sent so far.
    pub fn received_commands(&self) -> Vec<String> {
        self.shared.commands.lock().unwrap().clone()
    }

    /// Waits until at least `count` mails were accepted, and returns all of them. Panics on a
    /// timeout.
    #[track_caller]
    pub fn wait_for_mails(&self, count: usize, timeout_seconds: u64) -> Vec<ReceivedMail> {
        let end = Instant::now() + Duration::from_secs(timeout_seconds);
        while self.mails().len() < count {
            assert!(
                Instant::now() < end,
                "{} mails instead of {count}; it heard: {:?}",
                self.mails().len(),
                self.received_commands()
            );
            thread::sleep(Duration::from_millis(20));
        }
        self.mails()
    }
}

impl MailServerState {
    /// Handles one client connection. The `Option` only serves to return early on an error.
    fn serve_connection(&self, stream: TcpStream) -> Option<()> {
        if self.behaviour.down.load(Ordering::Relaxed) {
            return None;
        }
        stream.set_read_timeout(Some(Duration::from_secs(120))).ok()?;
        if self.behaviour.silent {
            thread::sleep(Duration::from_secs(100));
            return None;
        }
        if self.behaviour.implicit_tls {
            let stream = self.acceptor.as_ref()?.accept(stream).ok()?;
            return self.run_smtp_session(Box::new(stream), None, true);
        }
        let raw = stream.try_clone().ok()?;
        self.run_smtp_session(Box::new(stream), Some(raw), false)
    }

    /// Speaks SMTP until the client quits or an error occurs. `raw` is a second handle of the TCP
    /// connection, for STARTTLS.
    fn run_smtp_session(
        &self,
        mut stream: Box<dyn DuplexStream>,
        raw: Option<TcpStream>,
        mut tls: bool,
    ) -> Option<()> {
        let mut raw = raw;
        if let Some(words) = self.behaviour.rejection {
            return write_reply(&mut stream, words);
        }

        write_reply(&mut stream, "220 mail under test")?;
        let mut login = None;
        let mut from = String::new();
        let mut to = Vec::new();
        loop {
            let line = read_line(&mut stream)?;
            self.commands.lock().unwrap().push(line.clone());
            let verb = line.split([' ', ':']).next().unwrap_or_default().to_ascii_uppercase();
            match verb.as_str() {
                "EHLO" => {
                    let mut words = vec!["250-mail"];
                    if self.acceptor.is_some() && !tls {
                        words.push("250-STARTTLS");
                    }
                    if self.behaviour.login.is_some() {
                        words.push("250-AUTH GSSAPI PLAIN");
                    }
                    words.push("250 SIZE 100000");
                    write_reply(&mut stream, &words.join("\r\n"))?;
                }
                "STARTTLS" => {
                    write_reply(&mut stream, "220 go ahead")?;
                    stream = Box::new(self.acceptor.as_ref()?.accept(raw.take()?).ok()?);
                    tls = true;
                }
                "AUTH" => {
                    let mut encoded = line.split(' ').nth(2).unwrap_or_default().to_owned();
                    if encoded.is_empty() {
                        write_reply(&mut stream, "334 ")?;
                        encoded = read_line(&mut stream)?;
                    }

                    let words = String::from_utf8(decode_block(&encoded).ok()?).ok()?;
                    let expected = self
                        .behaviour
                        .login
                        .map(|(user, password)| format!("\0{user}\0{password}"));
                    if Some(words) == expected {
                        login = self.behaviour.login.map(|(user, _)| user.to_owned());
                        write_reply(&mut stream, "235 2.7.0 welcome")?;
                    } else {
                        write_reply(&mut stream, "535 5.7.8 authentication failed")?;
                    }
                }
                "MAIL" if self.behaviour.login.is_some() && login.is_none() => {
                    write_reply(&mut stream, "530 5.7.0 log in first")?
                }
                "MAIL" => {
                    line.clone_into(&mut from);
                    to.clear();
                    write_reply(&mut stream, "250 2.1.0 fine")?;
                }
                "RCPT" => {
                    let address = line.split(['<', '>']).nth(1).unwrap_or_default().to_owned();
                    let refused =
                        self.behaviour.rejected_recipients.iter().find(|(who, _)| *who == address);
                    let is_greylisted = self
                        .greylist_remaining
                        .try_update(Ordering::Relaxed, Ordering::Relaxed, |n| n.checked_sub(1))
                        .is_ok();
                    match refused {
                        Some((_, words)) => write_reply(&mut stream, words)?,
                        None if is_greylisted => {
                            write_reply(&mut stream, "451 4.7.1 greylisted, come again")?
                        }
                        None => {
                            to.push(address);
                            write_reply(&mut stream, "250 2.1.5 fine")?;
                        }
                    }
                }
                "DATA" => {
                    write_reply(&mut stream, "354 go on")?;
                    let mut data = String::new();
                    loop {
                        let line = read_line(&mut stream)?;
                        if line == "." {
                            break;
                        }
                        data.push_str(line.strip_prefix('.').unwrap_or(&line));
                        data.push_str("\r\n");
                    }

                    thread::sleep(self.behaviour.accept_delay);
                    let mail = ReceivedMail {
                        from: from.clone(),
                        to: to.clone(),
                        data,
                        login: login.clone(),
                        tls,
                    };
                    self.mails.lock().unwrap().push(mail);
                    write_reply(&mut stream, "250 2.0.0 queued as 4711")?;
                }
                "QUIT" => return write_reply(&mut stream, "221 bye"),
                _ => write_reply(&mut stream, "250 fine")?,
            }
        }
    }
}

/// Sends an SMTP reply followed by CRLF. Returns `None` on an error.
fn write_reply(stream: &mut Box<dyn DuplexStream>, reply: &str) -> Option<()> {
    stream.write_all(format!("{reply}\r\n").as_bytes()).and_then(|()| stream.flush()).ok()
}

/// Reads one line without its line ending. It reads byte by byte, because whatever follows STARTTLS
/// belongs to the TLS handshake.
fn read_line(stream: &mut Box<dyn DuplexStream>) -> Option<String> {
    let mut line = Vec::new();
    let mut byte = [0];
    loop {
        stream.read_exact(&mut byte).ok()?;
        if byte[0] == b'\n' {
            return Some(String::from_utf8_lossy(&line).trim_end_matches('\r').to_owned());
        }
        line.push(byte[0]);
    }
}

/// An HTTP request that a [`WebhookServer`] has received.
#[derive(Debug, Clone)]
pub struct ReceivedPost {
    pub head: String,
    pub body: Vec<u8>,
}

impl ReceivedPost {
    /// Parses the body as JSON. Panics if it is invalid.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|e| panic!("{e}: {}", String::from_utf8_lossy(&self.body)))
    }
}

/// An HTTP server that records each request and replies from a fixed list of responses.
pub struct WebhookServer {
    pub address: SocketAddr,
    posts: Arc<Mutex<Vec<ReceivedPost>>>,
}

impl WebhookServer {
    /// Starts a server on a free loopback port. It sends `responses` in order and then repeats the
    /// last one. Each is the text after `HTTP/1.1 `.
    pub fn start(responses: &[&'static str]) -> Self {
        Self::start_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap(), responses)
    }

    /// Like [`Self::start`], but on an existing listener.
    pub fn start_on(listener: TcpListener, responses: &[&'static str]) -> Self {
        let address = listener.local_addr().unwrap();
        let posts: Arc<Mutex<Vec<ReceivedPost>>> = Arc::default();
        let recorded = Arc::clone(&posts);
        let responses = responses.to_vec();
        thread::spawn(move || {
            for (count, stream) in listener.incoming().flatten().enumerate() {
                let response = responses
                    .get(count)
                    .or(responses.last())
                    .copied()
                    .unwrap_or("200 OK\r\n\r\nok");
                let recorded = Arc::clone(&recorded);
                thread::spawn(move || handle_post(stream, response, &recorded));
            }
        });
        Self { address, posts }
    }

    /// Returns the requests that were received so far.
    pub fn posts(&self) -> Vec<ReceivedPost> {
        self.posts.lock().unwrap().clone()
    }

    /// Waits until at least `count` requests were received, and returns all of them. Panics on a
    /// timeout.
    #[track_caller]
    pub fn wait_for_posts(&self, count: usize, timeout_seconds: u64) -> Vec<ReceivedPost> {
        let end = Instant::now() + Duration::from_secs(timeout_seconds);
        while self.posts().len() < count {
            assert!(Instant::now() < end, "{} posts instead of {count}", self.posts().len());
            thread::sleep(Duration::from_millis(20));
        }
        self.posts()
    }
}

/// Reads one HTTP request, appends it to `posts`, and sends `response`. Returns `None` on an error.
fn handle_post(
    mut stream: TcpStream,
    response: &str,
    posts: &Mutex<Vec<ReceivedPost>>,
) -> Option<()> {
    stream.set_read_timeout(Some(Duration::from_secs(20))).ok()?;
    let mut received = Vec::new();
    let mut block = [0; 4096];
    let head = loop {
        let n = stream.read(&mut block).ok().filter(|n| *n > 0)?;
        received.extend_from_slice(&block[..n]);
        if let Some(at) = received.windows(4).position(|w| w == b"\r\n\r\n") {
            break at;
        }
    };

    let text = String::from_utf8_lossy(&received[..head]).into_owned();
    let length = text.lines().find_map(|l| {
        l.to_ascii_lowercase().strip_prefix("content-length:").map(str::trim).map(str::to_owned)
    });
    let length: usize = if text.starts_with("GET ") { 0 } else { length?.parse().ok()? };
    while received.len() < head + 4 + length {
        let n = stream.read(&mut block).ok().filter(|n| *n > 0)?;
        received.extend_from_slice(&block[..n]);
    }

    posts.lock().unwrap().push(ReceivedPost { head: text, body: received[head + 4..].to_vec() });
    stream.write_all(format!("HTTP/1.1 {response}").as_bytes()).ok()
}
