//! The `notify` section of the inventory: who receives alerts, and through which channels. See
//! [`NotifyConfig`].

use super::*;

/// The maximum number of mail recipients. Each of them gets a separate mail.
const MAX_RECIPIENTS: usize = 16;
/// The port on which a mail server expects TLS from the first byte.
const IMPLICIT_TLS_PORT: u16 = 465;

/// The recipients and channels of the alerts that the masters send.
#[derive(Debug, Clone, Default, Serialize)]
pub struct NotifyConfig {
    pub smtp: Vec<SmtpAccount>,
    pub to: Vec<String>,
    pub webhook: Option<WebhookConfig>,
    pub ca: Option<Secret>,
    pub heartbeat: Option<Secret>,
}

/// A mail server account through which alerts are sent.
#[derive(Debug, Clone, Serialize)]
pub struct SmtpAccount {
    pub host: String,
    pub port: u16,
    pub security: String,
    pub user: Option<String>,
    pub password: Option<Secret>,
    pub from: String,
}

/// An HTTP endpoint that receives every alert as JSON.
#[derive(Debug, Clone, Serialize)]
pub struct WebhookConfig {
    /// The URL is a secret, because such URLs often contain tokens.
    pub url: Secret,
    pub token: Option<Secret>,
    pub headers: Vec<Secret>,
}

impl NotifyConfig {
    /// Reads the `notify` section, and checks that mail accounts and recipients are either both
    /// present or both absent.
    pub fn read(f: &mut FieldReader<'_, '_>) -> Self {
        let smtp = f
            .key("smtp", "SMTP accounts, tried in order")
            .list(("smtp", None), "a mail account", SmtpAccount::read)
            .unwrap_or_default();
        let before = f.reader.diagnostics.error_count();
        let to = f
            .key("to", "mail recipients, at most 16")
            .read_with(ValueShape::text_or_list(), read_recipients)
            .unwrap_or_default();

        // A value that was rejected does not count as missing.
        let accounts = f.get("smtp").map(|tree| &tree.kind);
        let has_accounts = matches!(accounts, Some(YamlValue::List(items)) if !items.is_empty());
        let has_receivers = !to.is_empty() || f.reader.diagnostics.error_count() != before;
        if has_accounts && !has_receivers {
            let at = if f.get("to").is_some() { "to" } else { "smtp" };
            f.reader.error(
                f.position_of(at),
                "notify has mail accounts, but no recipient",
                "add `to: [ops@example.com]`",
            );
        } else if has_receivers && !has_accounts {
            f.reader.error(
                f.position_of("to"),
                "notify has recipients, but no mail account",
                "add `smtp: [{host: …, from: …}]`",
            );
        }

        if f.get("heartbeat").is_some() && !has_receivers && f.get("webhook").is_none() {
            let advice = "add `webhook`, or `to` and `smtp`: a heartbeat only shows that a master \
                          serves";
            f.reader.error(
                f.position_of("heartbeat"),
                "notify has a heartbeat, but no alert recipient",
                advice,
            );
        }

        Self {
            smtp,
            to,
            webhook: f
                .key("webhook", "URL that receives every alert as JSON, or a mapping")
                .section_or_shorthand(("webhook", Some("url")), WebhookConfig::read),
            ca: f
                .key(
                    "ca",
                    "certificates (PEM) trusted besides the system's own, usually `!file ca.pem`",
                )
                .secret(rule::validate_certificates),
            heartbeat: f
                .key(
                    "heartbeat",
                    "URL that the active master requests every minute while it serves",
                )
                .secret(rule::validate_webhook_url),
        }
    }

    /// Returns whether there is neither a mail recipient nor a webhook.
    pub fn is_empty(&self) -> bool {
        self.to.is_empty() && self.webhook.is_none()
    }

    /// Returns all secrets of this section, for masking them in output.
    pub fn secrets(&self) -> Vec<Secret> {
        let mut all: Vec<Secret> = self.smtp.iter().filter_map(|s| s.password.clone()).collect();
        all.extend(self.heartbeat.clone());
        if let Some(webhook) = &self.webhook {
            all.push(webhook.url.clone());
            all.extend(webhook.secret_parts());
            all.extend(webhook.token.clone());
            // The value of a header is the secret, and must also be masked without its name.
            all.extend(
                webhook
                    .headers
                    .iter()
                    .filter_map(|h| h.expose().split_once(':'))
                    .map(|(_, value)| Secret::new(value.trim())),
            );
        }
        all
    }

    /// Returns whether any channel uses TLS and therefore verifies certificates.
    pub fn uses_tls(&self) -> bool {
        let mut urls = self.webhook.iter().map(|webhook| &webhook.url).chain(&self.heartbeat);
        self.smtp.iter().any(|s| s.security != "none")
            || urls.any(|url| url.expose().starts_with("https:"))
    }
}

/// Reads the mail recipients, dropping duplicates and reporting invalid addresses.
fn read_recipients(
    reader: &mut ValueReader<'_>,
    tree: &YamlNode,
    label: &str,
) -> Option<Vec<String>> {
    let mut to: Vec<String> = Vec::new();
    for receiver in reader.read_texts(tree, label, true) {
        match rule::validate_mail_address(&receiver.value) {
            Ok(()) if to.contains(&receiver.value) => {
                reader.diagnostics.warn(
                    receiver.at,
                    format!("{:?} is listed twice", receiver.value),
                    "it gets only one mail",
                );
            }
            Ok(()) => to.push(receiver.value),
            Err(rule) => reader.error(
                receiver.at,
                format!("{:?} is not a mail address", receiver.value),
                rule,
            ),
        }
    }

    if to.len() > MAX_RECIPIENTS {
        let message = format!("{} mail recipients exceed the limit of {MAX_RECIPIENTS}", to.len());
        reader.error(tree.at, message, "send to a mailing list");
    }
    Some(to)
}

impl WebhookConfig {
    /// Reads the `webhook` section. Returns `None` if there is no valid URL.
    fn read(f: &mut FieldReader<'_, '_>) -> Option<Self> {
        let url = f
            .required_key("url", "URL that receives each alert as a JSON POST request")
            .secret(rule::validate_webhook_url);
        let token = f
            .key("token", "sent as `Authorization: Bearer TOKEN`")
            .warn_if_swallowed("no token is sent to the webhook")
            .secret(rule::validate_bearer_token);
        let headers = f.key("headers", "additional HTTP headers, each as `Name: value`").read_with(
            ValueShape::list(ValueShape::Secret),
            |reader, tree, _| {
                let items = reader.read_list(tree, "the headers of the webhook");
                Some(
                    items
                        .iter()
                        .filter_map(|tree| {
                            reader.read_valid_secret(
                                tree,
                                "webhook header",
                                rule::validate_http_header,
                            )
                        })
                        .collect(),
                )
            },
        );

        let url = url?;
        if let (Some(tree), true) =
            (f.get("token").or(f.get("headers")), url.expose().starts_with("http:"))
        {
            f.reader.diagnostics.warn(
                tree.at,
                "the webhook's secrets are sent unencrypted",
                "use an https:// address",
            );
        }
        Some(Self { url, token, headers: headers.unwrap_or_default() })
    }

    /// Returns the part of the URL after the host, and its segments, for masking: a server's
    /// response may quote them on their own. Short words such as `services` do not count as
    /// secrets.
    fn secret_parts(&self) -> Vec<Secret> {
        let url = self.url.expose();
        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        let Some(at) = rest.find(['/', '?', '#']) else { return Vec::new() };
        let path = &rest[at..];
        let last =
            path.split(['?', '#']).next().and_then(|p| p.rsplit('/').next()).unwrap_or_default();
        let parts = path.split(['/', '?', '#', '&', '=']).filter(|part| part.len() >= 12);
        parts
            .chain([path, last].into_iter().filter(|part| part.len() >= 8))
            .map(Secret::new)
            .collect()
    }
}

impl SmtpAccount {
    /// Reads one entry of `smtp`. Returns `None` if the host or the sender is missing or invalid.
    fn read(f: &mut FieldReader<'_, '_>) -> Option<Self> {
        let host =
            f.required_key("host", "name or address of the SMTP server").text(rule::validate_host);
        let from = f.required_key("from", "sender address").text(rule::validate_mail_address);
        let port = f.key("port", "port; default 25, 587 or 465, depending on `security`").port();
        let security = f
            .key(
                "security",
                "starttls, tls, or none: unencrypted; default tls on port 465, else starttls",
            )
            .one_of(&["none", "starttls", "tls"]);
        let security =
            security.unwrap_or(if port == Some(IMPLICIT_TLS_PORT) { "tls" } else { "starttls" });
        warn_about_unusual_security(f, port, security);

        // RFC 6409 and RFC 8314 define the submission ports for STARTTLS and implicit TLS. Without
        // encryption, the relay port is used.
        let default_port = match security {
            "none" => 25,
            "tls" => IMPLICIT_TLS_PORT,
            _ => 587,
        };
        let user = f
            .key("user", "user name, if the server requires authentication")
            .text(rule::validate_smtp_user);
        let password =
            f.key("password", "password of the SMTP user").secret(rule::validate_password);

        match (f.get("user"), f.get("password")) {
            (Some(tree), None) => f.reader.error(
                tree.at,
                "this mail account has a user, but no password",
                "add `password:`, or remove the user",
            ),
            (None, Some(tree)) => f.reader.error(
                tree.at,
                "this mail account has a password, but no user",
                "add `user:`, or remove the password",
            ),
            (Some(_), Some(tree)) if security == "none" => {
                f.reader.diagnostics.warn(
                    tree.at,
                    "the smtp password is sent unencrypted",
                    "use `security: starttls` or `tls`",
                );
            }
            _ => {}
        }

        Some(Self {
            host: host?,
            port: port.unwrap_or(default_port),
            security: security.to_owned(),
            user,
            password,
            from: from?,
        })
    }
}

/// Warns if a well-known port is combined with the kind of encryption that it does not offer.
fn warn_about_unusual_security(f: &mut FieldReader<'_, '_>, port: Option<u16>, security: &str) {
    let (port, usual) = match (port, security) {
        (Some(IMPLICIT_TLS_PORT), "starttls" | "none") => (IMPLICIT_TLS_PORT, "tls"),
        (Some(port @ (25 | 587)), "tls") => (port, "starttls"),
        _ => return,
    };
    f.reader.diagnostics.warn(
        f.position_of("security"),
        format!("mail servers expect {usual} on port {port}, so alerts would probably not be sent"),
        format!("write `security: {usual}`"),
    );
}
