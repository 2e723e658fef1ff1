//! Who is told of what the takeover does, and how.

use super::*;

/// Each receiver is a mail of its own.
const MOST_RECEIVERS: usize = 16;

/// Alert receivers (sent by the nodes; see the takeover documentation).
#[derive(Debug, Clone, Default, Serialize)]
pub struct Notify {
    pub smtp: Vec<Smtp>,
    pub to: Vec<String>,
    pub webhook: Option<Webhook>,
    pub ca: Option<Secret>,
}

#[derive(Debug, Clone, Serialize)]
pub struct Smtp {
    pub host: String,
    pub port: u16,
    pub security: String,
    pub user: Option<String>,
    pub password: Option<Secret>,
    pub from: String,
}

#[derive(Debug, Clone, Serialize)]
pub struct Webhook {
    /// A secret: such addresses carry tokens.
    pub url: Secret,
    pub token: Option<Secret>,
    pub headers: Vec<Secret>,
}

impl Notify {
    pub fn read(f: &mut Fields<'_, '_>) -> Self {
        let smtp = f.key("smtp", "SMTP accounts, tried in turn").list(("smtp", None), "a mail account", Smtp::read).unwrap_or_default();
        let before = f.r.findings.errors();
        let to = f.key("to", "receivers of mail, at most 16").by(Shape::texts(), receivers).unwrap_or_default();
        // What was refused is not missing.
        let has_accounts = matches!(f.get("smtp").map(|tree| &tree.kind), Some(Kind::List(items)) if !items.is_empty());
        let has_receivers = !to.is_empty() || f.r.findings.errors() != before;
        if has_accounts && !has_receivers {
            let at = if f.get("to").is_some() { "to" } else { "smtp" };
            f.r.error(f.place(at), "notify has mail accounts, but no receiver", "add `to: [ops@example.com]`");
        } else if has_receivers && !has_accounts {
            f.r.error(f.place("to"), "notify has receivers, but no mail account", "add `smtp: [{host: …, from: …}]`");
        }
        Self {
            smtp,
            to,
            webhook: f
                .key("webhook", "URL that gets every alert as JSON, or a mapping")
                .section_or(("webhook", Some("url")), Webhook::read),
            ca: f.key("ca", "certificates (PEM) trusted besides the system's own, usually `!file ca.pem`").secret(rule::certificates),
        }
    }

    /// Whether nobody is to be told of anything.
    pub fn is_empty(&self) -> bool {
        self.to.is_empty() && self.webhook.is_none()
    }

    /// Every secret of it, for masking.
    pub fn secrets(&self) -> Vec<Secret> {
        let mut all: Vec<Secret> = self.smtp.iter().filter_map(|s| s.password.clone()).collect();
        if let Some(webhook) = &self.webhook {
            all.push(webhook.url.clone());
            all.extend(webhook.secret_parts());
            all.extend(webhook.token.clone());
            // What follows the name is the secret, also where it stands alone.
            all.extend(webhook.headers.iter().filter_map(|h| h.expose().split_once(':')).map(|(_, value)| Secret::new(value.trim())));
        }
        all
    }

    /// Whether certificates are checked on any way.
    pub fn uses_tls(&self) -> bool {
        self.smtp.iter().any(|s| s.security != "none") || self.webhook.as_ref().is_some_and(|w| w.url.expose().starts_with("https:"))
    }
}

fn receivers(r: &mut Reader<'_>, tree: &Tree, what: &str) -> Option<Vec<String>> {
    let mut to: Vec<String> = Vec::new();
    for receiver in r.texts(tree, what, true) {
        match rule::mail(&receiver.value) {
            Ok(()) if to.contains(&receiver.value) => {
                r.findings.warn(receiver.at, format!("{:?} is listed twice", receiver.value), "it gets only one mail");
            }
            Ok(()) => to.push(receiver.value),
            Err(rule) => r.error(receiver.at, format!("{:?} is not a mail address", receiver.value), rule),
        }
    }
    if to.len() > MOST_RECEIVERS {
        let found = format!("{} receivers of mail, at most {MOST_RECEIVERS} are possible", to.len());
        r.error(tree.at, found, "send to a mailing list");
    }
    Some(to)
}

impl Webhook {
    fn read(f: &mut Fields<'_, '_>) -> Option<Self> {
        let url = f.must("url", "address that gets a POST with JSON").secret(rule::webhook);
        let token = f.key("token", "sent as `Authorization: Bearer TOKEN`").lost("the webhook gets none").secret(rule::token);
        let headers = f.key("headers", "further headers, `Name: value` each").by(Shape::list(Shape::Secret), |r, tree, _| {
            let items = r.list(tree, "the headers of the webhook");
            Some(items.iter().filter_map(|tree| r.checked_secret(tree, "webhook header", rule::header)).collect())
        });
        let url = url?;
        if let (Some(tree), true) = (f.get("token").or(f.get("headers")), url.expose().starts_with("http:")) {
            f.r.findings.warn(tree.at, "the webhook's secrets are sent unencrypted", "use an https:// address");
        }
        Some(Self { url, token, headers: headers.unwrap_or_default() })
    }

    /// What stands behind the host, and its parts, which a server's answer may name alone. Short words, such as `services`,
    /// are no secrets.
    fn secret_parts(&self) -> Vec<Secret> {
        let url = self.url.expose();
        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        let Some(at) = rest.find(['/', '?', '#']) else { return Vec::new() };
        let path = &rest[at..];
        let last = path.split(['?', '#']).next().and_then(|p| p.rsplit('/').next()).unwrap_or_default();
        let parts = path.split(['/', '?', '#', '&', '=']).filter(|part| part.len() >= 12);
        parts.chain([path, last].into_iter().filter(|part| part.len() >= 8)).map(Secret::new).collect()
    }
}

impl Smtp {
    fn read(f: &mut Fields<'_, '_>) -> Option<Self> {
        let host = f.must("host", "server").text(rule::host);
        let from = f.must("from", "sender address").text(rule::mail);
        let port = f.key("port", "port; default 25, 587 or 465 by security").port();
        let security = f.key("security", "starttls (default), tls, or none: unencrypted").word(&["none", "starttls", "tls"]);
        let security = security.unwrap_or("starttls");
        // RFC 6409 and RFC 8314: submission with STARTTLS, with TLS from the start; without either a relay's port.
        let usual = match security {
            "none" => 25,
            "tls" => 465,
            _ => 587,
        };
        let user = f.key("user", "login, when the server asks for one").text(rule::smtp_user);
        let password = f.key("password", "its password").secret(rule::password);
        match (f.get("user"), f.get("password")) {
            (Some(tree), None) => {
                f.r.error(tree.at, "this mail account has a user, but no password", "add `password:`, or remove the user")
            }
            (None, Some(tree)) => {
                f.r.error(tree.at, "this mail account has a password, but no user", "add `user:`, or remove the password")
            }
            (Some(_), Some(tree)) if security == "none" => {
                f.r.findings.warn(tree.at, "the smtp password is sent unencrypted", "use `security: starttls` or `tls`");
            }
            _ => {}
        }
        Some(Self { host: host?, port: port.unwrap_or(usual), security: security.to_owned(), user, password, from: from? })
    }
}
