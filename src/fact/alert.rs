//! Results of `mfs-alert test` on a master, which prints one JSON line per alert channel. The entry
//! point is [`parse_alert_test`].

use serde::{Deserialize, Serialize};

use super::FactError;

/// The result of sending a test alert through one channel.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AlertTestResult {
    /// `mail`, `webhook`, or `worker`. The last one checks that something starts the sender.
    #[serde(rename = "way")]
    pub channel: String,
    /// The account or address used, without secrets.
    pub account: String,
    /// Receiver of mail.
    pub to: String,
    /// Whether the alert was delivered.
    pub ok: bool,
    /// curl's exit status (`man curl`, EXIT CODES); -1 when it was not run.
    #[serde(rename = "curl")]
    pub curl_status: i32,
    /// The server's last response, or curl's error message.
    #[serde(rename = "words")]
    pub response: String,
    pub seconds: f64,
}

/// Parses the JSON lines that `mfs-alert test` prints. Empty output is an error.
pub fn parse_alert_test(output: &str) -> Result<Vec<AlertTestResult>, FactError> {
    let error = |line: &str| FactError::new("alerts", "a result of mfs-alert test", line);
    let lines: Vec<&str> = output.lines().filter(|l| !l.trim().is_empty()).collect();
    if lines.is_empty() {
        return Err(error(""));
    }
    lines.into_iter().map(|line| serde_json::from_str(line).map_err(|_| error(line))).collect()
}

impl AlertTestResult {
    /// Returns advice for the operator on how to fix a failed channel, or `None` if it works or the
    /// cause is unknown.
    pub fn hint(&self) -> Option<&'static str> {
        if self.ok {
            return None;
        }
        match (self.channel.as_str(), self.curl_status) {
            ("worker", _) => {
                Some("run `mfsctl provision`; on the node: systemctl status mfs-alert.path")
            }
            (_, -1) => Some("check the free space under /run on the node"),
            (_, 127) => Some("curl is missing on the node: run `mfsctl provision`"),
            (_, 6) => Some(
                "the node cannot resolve that name: check its /etc/resolv.conf, or use an IP \
                 address",
            ),
            (_, 7) => {
                Some("nothing listens on that port, or a firewall blocks it: check host and port")
            }
            (_, 28 | 124 | 137) => Some(
                "timed out: check for a firewall, a wrong port, or `security: tls` where the \
                 server wants starttls",
            ),
            (_, 35) => Some(
                "TLS does not start: check whether the port needs `security: tls` (465) or \
                 `starttls` (587)",
            ),
            // Until curl 7.62, status 51 means that the host name does not match the certificate.
            (_, 51 | 58 | 60 | 77 | 83) => Some(
                "the certificate is not trusted: set its CA certificate as `notify.ca`, and use \
                 the name in the certificate as host",
            ),
            ("mail", 1) => {
                Some("curl cannot send mail: run `dnf swap -y libcurl-minimal libcurl` on the node")
            }
            ("mail", 64) => Some(
                "the server does not offer STARTTLS: use `security: tls` if the server supports \
                 it, or `none` on a network you trust",
            ),
            // Microsoft 365 (5.7.30, 5.7.139).
            ("mail", 67) if self.response.to_lowercase().contains("basic authentication") => Some(
                "the server no longer accepts passwords, only OAuth, which mfsctl does not \
                 support: use a relay that needs no login",
            ),
            ("mail", 67) => Some(
                "check user and password; some providers require a special password for \
                 applications",
            ),
            ("mail", _) => self.hint_for_smtp_reply(),
            ("webhook", _) => self.hint_for_http_status(),
            _ => None,
        }
    }

    /// Returns advice for the SMTP reply code at the beginning of the response.
    fn hint_for_smtp_reply(&self) -> Option<&'static str> {
        match self.response.split([' ', '-']).next().unwrap_or_default() {
            "421" | "450" | "451" | "452" => Some(
                "the server deferred the mail (greylisting?): alerts are retried automatically; \
                 repeat the test in a few minutes",
            ),
            "530" => Some("the server requires a login: set `user` and `password`"),
            "535" => Some(
                "check user and password; some providers require a special password for \
                 applications",
            ),
            "550" | "551" | "553" | "554" => Some(
                "the server rejected the mail: check sender and recipient, and whether this node \
                 may send mail through it",
            ),
            _ => None,
        }
    }

    /// Returns advice for the HTTP status code in the response.
    fn hint_for_http_status(&self) -> Option<&'static str> {
        match self.response.split(' ').nth(1).unwrap_or_default() {
            "401" | "403" => Some(
                "check the token, the headers, and the address itself: it may contain an expired \
                 key",
            ),
            "404" | "410" => {
                Some("there is no such webhook: it was removed, or its address is mistyped")
            }
            "400" | "422" => Some(
                "the receiver does not understand this JSON (format: `mfsctl docs reference`): use \
                 a service that translates it",
            ),
            // The response body reported an error, so the channel failed in spite of its status.
            "200" => Some(
                "the chat service refuses the message and says why: `mfsctl docs alerts` shows \
                 what its bot needs",
            ),
            "429" => Some("too many requests: try again later"),
            "301" | "302" | "307" | "308" => {
                Some("redirections are not followed: use the final address")
            }
            code if code.starts_with('5') => {
                Some("the receiver has an internal error: alerts are retried automatically")
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed_result(channel: &str, curl: i32, response: &str) -> AlertTestResult {
        AlertTestResult {
            channel: channel.into(),
            account: "a".into(),
            to: String::new(),
            ok: false,
            curl_status: curl,
            response: response.into(),
            seconds: 0.1,
        }
    }

    #[test]
    fn parses_result_lines_and_rejects_other_output() {
        let line = r#"{"way":"mail","account":"smtp://h:25, none","to":"a@b.c","ok":true,"curl":0,"words":"250 \"ok\"","seconds":1.05}"#;
        let rows = parse_alert_test(&format!("{line}\n{line}\n")).unwrap();
        assert_eq!(
            (rows.len(), rows[0].response.as_str(), rows[0].seconds),
            (2, "250 \"ok\"", 1.05)
        );
        assert_eq!(rows[0].hint(), None);
        assert!(
            parse_alert_test("").is_err()
                && parse_alert_test("mfs-alert: cannot read").is_err()
                && parse_alert_test("{}").is_err()
        );
    }

    #[test]
    fn common_failures_have_a_hint() {
        let cases = [
            ("mail", 67, "535 5.7.8 authentication failed", "password"),
            (
                "mail",
                67,
                "535 5.7.139 Authentication unsuccessful, basic authentication is disabled.",
                "relay",
            ),
            ("mail", 1, "Protocol \"smtp\" not supported", "dnf swap"),
            ("mail", 55, "550 5.1.1 no such user", "recipient"),
            ("mail", 55, "451 4.7.1 greylisted", "retried"),
            ("mail", 64, "Requested SSL level failed", "STARTTLS"),
            ("mail", 60, "SSL certificate problem", "notify.ca"),
            (
                "mail",
                51,
                "requested domain name does not match the server's certificate",
                "name in the certificate",
            ),
            ("webhook", 6, "Could not resolve host", "resolve"),
            ("webhook", 28, "timed out", "firewall"),
            ("webhook", 0, "HTTP/1.1 404 Not Found", "no such webhook"),
            ("webhook", 0, "HTTP/2 503", "retried automatically"),
            ("webhook", 0, "HTTP/1.1 200 OK: {\"errcode\":310000}", "docs alerts"),
            ("worker", 0, "mfs-alert.path is inactive", "provision"),
        ];
        for (channel, curl, response, part) in cases {
            let hint = failed_result(channel, curl, response).hint().unwrap();
            assert!(hint.contains(part), "{channel} {curl} {response}: {hint}");
        }
    }
}
