//! A message as a mail to one receiver.

use std::io;
use std::path::Path;
use std::time::Duration;

use super::conf::{Account, Conf};
use super::curl::{Curl, Tried};
use super::epoch;
use super::message::Message;
use super::text::{self, base64};
use crate::alert::Severity;
use crate::files::one_line;

/// All but Kerberos: where a server offers it, as Exchange does, curl would try nothing else, and there is no ticket. Before 7.34
/// (Enterprise Linux 7) curl knows neither that nor this setting.
const LOGINS: &str = "AUTH=PLAIN;AUTH=LOGIN;AUTH=CRAM-MD5;AUTH=DIGEST-MD5;AUTH=NTLM";
/// SMTP allows lines of 998 characters.
const WIDTH: usize = 900;

pub fn send(conf: &Conf, account: &Account, receiver: &str, message: &Message, scratch: &Path) -> Tried {
    let mut curl = Curl::new(conf, scratch);
    if settings(&mut curl, conf, account, receiver, message).is_err() {
        return Tried::no_room();
    }
    let heard = curl.run();
    let said = if heard.reply.starts_with(['4', '5']) || heard.failure.is_empty() { heard.reply } else { heard.failure };
    Tried { ok: heard.status == 0, curl: heard.status, said }
}

fn settings(curl: &mut Curl, conf: &Conf, account: &Account, receiver: &str, message: &Message) -> io::Result<()> {
    let file = curl.file("mail", compose(conf, &account.from, message).as_bytes())?;
    // curl greets with the path; without one that would be the name of the file it uploads.
    curl.set("url", &format!("{}/{}", account.address(), full_name(conf)));
    if account.security == "starttls" {
        curl.switch_on("ssl-reqd");
    }
    if account.security != "none" {
        curl.trust()?;
    }
    curl.set("mail-from", &format!("<{}>", one_line(&account.from)));
    curl.set("mail-rcpt", &format!("<{receiver}>"));
    if !account.login.is_empty() {
        curl.set("user", &format!("{}:{}", account.login, account.password));
        curl.set("login-options", LOGINS);
    }
    curl.set("upload-file", &file);
    Ok(())
}

/// What a mail server wants to be greeted with.
fn full_name(conf: &Conf) -> String {
    let is_a_name = |name: &String| {
        !name.is_empty() && !name.starts_with("localhost") && name.chars().all(|sign| sign.is_ascii_alphanumeric() || ".-".contains(sign))
    };
    let resolved = crate::program::run(Duration::from_secs(3), conf.command("hostname").arg("-f")).ok().filter(is_a_name);
    resolved.unwrap_or_else(|| rustix::system::uname().nodename().to_string_lossy().into_owned())
}

/// With lines ended as SMTP wants them. ASCII stays readable, everything else is base64.
fn compose(conf: &Conf, from: &str, message: &Message) -> String {
    let (node, from) = (one_line(&conf.node), one_line(from));
    let mut body = message.words(conf);
    let signature = format!("mfs-alert on {node}, cluster {}. More there: journalctl -t mfs-ha; and: mfsctl status", conf.cluster);
    body.extend([String::new(), "-- ".to_owned(), signature]);
    let (charset, encoding, body): (_, _, Vec<String>) = if body.iter().all(|line| is_plain(line)) {
        ("us-ascii", "7bit", body.iter().flat_map(|line| fold(line)).collect())
    } else {
        ("UTF-8", "base64", (body.join("\n") + "\n").as_bytes().chunks(57).map(base64).collect())
    };
    let mut lines = vec![
        format!("From: MooseFS on {node} <{from}>"),
        format!("To: {}", conf.to.join(",\r\n ")),
        format!("Subject: {}", header(&message.subject(conf))),
        format!("Date: {}", text::time(epoch(), &text::zone(), "%a, %d %b %Y %H:%M:%S %z")),
        format!("Message-ID: <{}.{node}@{}>", message.id, from.split_once('@').map_or(from.as_str(), |(_, domain)| domain)),
        "Auto-Submitted: auto-generated".to_owned(),
    ];
    lines.extend((message.severity == Severity::Critical).then(|| "Importance: high".to_owned()));
    lines.extend([
        "MIME-Version: 1.0".to_owned(),
        format!("Content-Type: text/plain; charset={charset}"),
        format!("Content-Transfer-Encoding: {encoding}"),
        String::new(),
    ]);
    lines.extend(body);
    lines.join("\r\n") + "\r\n"
}

fn is_plain(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
}

/// A long line of ASCII as several, broken after a blank where there is one.
fn fold(mut rest: &str) -> Vec<String> {
    let mut lines = Vec::new();
    while let Some(most) = rest.get(..WIDTH).filter(|_| rest.len() > WIDTH) {
        let (line, behind) = rest.split_at(most.rfind(' ').map_or(WIDTH, |blank| blank + 1));
        lines.push(line.to_owned());
        rest = behind;
    }
    lines.push(rest.to_owned());
    lines
}

/// As it is where it is plain ASCII that no reader would decode, else in encoded words (RFC 2047) of whole characters.
fn header(text: &str) -> String {
    if is_plain(text) && !text.contains("=?") {
        return text.to_owned();
    }
    let mut pieces: Vec<String> = Vec::new();
    for sign in text.chars() {
        match pieces.last_mut() {
            Some(piece) if piece.len() < 36 => piece.push(sign),
            _ => pieces.push(sign.into()),
        }
    }
    pieces.iter().map(|piece| format!("=?UTF-8?B?{}?=", base64(piece.as_bytes()))).collect::<Vec<_>>().join("\r\n ")
}
