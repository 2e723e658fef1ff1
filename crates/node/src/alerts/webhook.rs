//! A message as a document for the webhook.

use std::io;
use std::path::Path;

use jiff::tz::TimeZone;

use super::conf::{Conf, Hook};
use super::curl::{Curl, Tried};
use super::message::{Line, Message};
use super::text::{self, clean, json};
use crate::files::one_line;

/// Bytes of an answer that are kept.
const ANSWER: usize = 200;
/// Shorter parts of a secret are common words.
const SECRET: usize = 8;

/// Services that show no `text`, or take nothing else.
#[derive(Clone, Copy)]
enum Chat {
    /// DingTalk and WeCom.
    Robot,
    Feishu,
    Discord,
    Google,
    Teams,
}

impl Hook {
    /// Scheme, host with port, and what stands behind them.
    fn parts(&self) -> (&str, &str, &str) {
        let (scheme, rest) = self.address.split_once("://").unwrap_or(("http", &self.address));
        let (authority, path) = rest.split_once(['/', '?', '#']).unwrap_or((rest, ""));
        (scheme, authority.rsplit_once('@').map_or(authority, |(_, host)| host), path)
    }

    /// The address without its secrets.
    pub fn shown(&self) -> String {
        let (scheme, host, _) = self.parts();
        format!("{scheme}://{host}")
    }

    fn chat(&self) -> Option<Chat> {
        let host = self.parts().1.split(':').next()?;
        match host {
            "oapi.dingtalk.com" | "qyapi.weixin.qq.com" => Some(Chat::Robot),
            // Not its older robots, which show `text`, nor flows of its users, which may read the rest.
            "open.feishu.cn" | "open.larksuite.com" => self.address.contains("/bot/v2/").then_some(Chat::Feishu),
            "chat.googleapis.com" => Some(Chat::Google),
            // Not its addresses for the documents of Slack.
            _ if matches!(host, "discord.com" | "discordapp.com") || host.ends_with(".discord.com") => {
                (!self.address.contains("/slack")).then_some(Chat::Discord)
            }
            _ => (host.ends_with(".logic.azure.com") || host.ends_with(".powerplatform.com")).then_some(Chat::Teams),
        }
    }

    /// Many servers name the path in a 404, and some the key that they refuse.
    fn is_betrayed_by(&self, answer: &str) -> bool {
        let keys = self.headers.iter().filter_map(|header| header.split_once(':')).map(|(_, value)| value.trim());
        let mut secrets = self.parts().2.split(['/', '?', '#', '&', '=']).chain(self.token.as_deref()).chain(keys);
        secrets.any(|secret| secret.len() >= SECRET && answer.contains(secret))
    }

    /// Robots of chat services refuse with status 200, and say so in the answer only.
    fn refuses_with(&self, answer: &str) -> bool {
        let field = match self.chat() {
            Some(Chat::Robot) => r#""errcode":"#,
            Some(Chat::Feishu) => r#""code":"#,
            _ => return false,
        };
        answer.replace(' ', "").split(field).skip(1).any(|value| value.starts_with(|sign| matches!(sign, '1'..='9' | '-')))
    }
}

pub fn send(conf: &Conf, hook: &Hook, message: &Message, scratch: &Path) -> Tried {
    let mut curl = Curl::new(conf, scratch);
    if settings(&mut curl, hook, &document(conf, hook, message)).is_err() {
        return Tried::no_room();
    }
    let mut heard = curl.run();
    heard.answer.retain(|byte| *byte != 0);
    let answer = clean(heard.answer.trim_ascii_end(), ANSWER);
    let ok = status(&heard.reply).is_some_and(|status| status / 100 == 2) && !hook.refuses_with(&answer);
    let said = if !heard.reply.starts_with("HTTP/") {
        if heard.failure.is_empty() { "no answer".to_owned() } else { heard.failure }
    } else if answer.is_empty() || hook.is_betrayed_by(&String::from_utf8_lossy(&heard.answer)) {
        heard.reply
    } else {
        format!("{}: {answer}", heard.reply)
    };
    Tried { ok, curl: heard.status, said }
}

/// Whether these words of a failure say that the webhook was there, and did not take the message.
pub fn was_refused(said: &str) -> bool {
    status(said).is_some_and(|status| matches!(status / 100, 2 | 4))
}

fn status(reply: &str) -> Option<u16> {
    reply.strip_prefix("HTTP/")?.split_once(' ')?.1.get(..3)?.parse().ok()
}

fn settings(curl: &mut Curl, hook: &Hook, document: &str) -> io::Result<()> {
    let file = curl.file("json", format!("{document}\n").as_bytes())?;
    curl.set("url", &hook.address);
    curl.trust()?;
    curl.set("header", "Content-Type: application/json");
    curl.set("header", "Expect:");
    for header in hook.token.iter().map(|token| format!("Authorization: Bearer {token}")).chain(hook.headers.iter().cloned()) {
        curl.set("header", &one_line(&header));
    }
    curl.set("data-binary", &format!("@{file}"));
    Ok(())
}

fn document(conf: &Conf, hook: &Hook, message: &Message) -> String {
    let lines = [vec![message.subject(conf)], message.words(conf)].concat();
    let text = json(&lines.join("\n"));
    match hook.chat() {
        Some(Chat::Robot) => format!(r#"{{"msgtype":"text","text":{{"content":{text}}}}}"#),
        Some(Chat::Feishu) => format!(r#"{{"msg_type":"text","content":{{"text":{text}}}}}"#),
        Some(Chat::Discord) => format!(r#"{{"content":{text}}}"#),
        Some(Chat::Google) => format!(r#"{{"text":{text}}}"#),
        // A workflow of Microsoft Teams shows cards only, and one made by hand may read the rest. A single line feed ends no line there.
        Some(Chat::Teams) => {
            let block = format!(r#"{{"type":"TextBlock","wrap":true,"text":{}}}"#, json(&lines.join("\n\n")));
            let card = format!(r#"{{"type":"AdaptiveCard","version":"1.2","body":[{block}]}}"#);
            let attachment = format!(r#"{{"contentType":"application/vnd.microsoft.card.adaptive","content":{card}}}"#);
            format!(r#"{{"type":"message","attachments":[{attachment}],{}}}"#, fields(conf, message, &text))
        }
        None => format!("{{{}}}", fields(conf, message, &text)),
    }
}

/// Those of the whole document. `text`, a JSON string, is what most chat services show.
fn fields(conf: &Conf, message: &Message, text: &str) -> String {
    let [id, cluster, node, kind, subject] =
        [&message.id, &conf.cluster, &conf.node, &message.kind, &message.subject(conf)].map(|s| json(s));
    let (severity, dropped) = (message.severity.word(), message.lost);
    let alerts = message.lines.iter().map(alert).collect::<Vec<_>>().join(",");
    format!(r#""format":1,"id":{id},"cluster":{cluster},"node":{node},"severity":"{severity}","kind":{kind},"#)
        + &format!(r#""subject":{subject},"text":{text},"dropped":{dropped},"alerts":[{alerts}]"#)
}

fn alert(line: &Line) -> String {
    let [first, last] = [line.first, line.last.time].map(|time| text::time(time, &TimeZone::UTC, "%Y-%m-%dT%H:%M:%SZ"));
    let (count, severity, kind, text) = (line.count, line.last.severity.word(), json(&line.last.kind), json(&line.last.text));
    format!(r#"{{"first":"{first}","last":"{last}","count":{count},"severity":"{severity}","kind":{kind},"text":{text}}}"#)
}
