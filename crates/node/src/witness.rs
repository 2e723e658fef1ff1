//! One question to one witness, as `mfs-witness` answers it: the secret authenticates both ways, and is never sent.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use moosefs::metadata::checksum;
use sha2::{Digest, Sha256};
use takeover::{Lists, Reply, Token, Verb, Witnesses};

use crate::machine::uptime;
use crate::settings::Settings;
use crate::{files, log};

/// Stands for a witness whose address is invalid. Nothing can listen on port 0.
const NO_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);
/// Longer answers are none of ours.
const LONGEST: u64 = 4096;

/// Tokens as the witnesses keep them: `BOOT.UPTIME.CHANCE`. By the uptime a witness knows which claim of a boot is the newer, so that what a slow
/// network brings late takes nothing from it. The core has numbers for them.
#[derive(Default)]
pub struct Tokens(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// Those used last are the last.
    words: VecDeque<(Token, String)>,
    /// The uptime of the newest, in hundredths of a second.
    newest: u64,
}

/// More are never in use.
const KNOWN: usize = 64;

impl Known {
    fn find(&mut self, is: impl Fn(&(Token, String)) -> bool) -> Option<(Token, String)> {
        let found = self.words.iter().position(is).and_then(|at| self.words.remove(at))?;
        self.words.push_back(found.clone());
        Some(found)
    }

    fn add(&mut self, number: Token, word: &str) {
        self.words.push_back((number, word.to_owned()));
        if self.words.len() > KNOWN {
            self.words.pop_front();
        }
    }
}

impl Tokens {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn number(&self, word: &str) -> Token {
        let mut known = self.known();
        if let Some((number, _)) = known.find(|(_, known)| known == word) {
            return number;
        }
        let number = Sha256::digest(word).iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte));
        known.add(number, word);
        number
    }

    /// A number without a word gets one of this moment.
    pub fn word(&self, number: Token) -> String {
        let mut known = self.known();
        if let Some((_, word)) = known.find(|(known, _)| *known == number) {
            return word;
        }
        let random = |name: &str| {
            let line = files::first_line(&Path::new("/proc/sys/kernel/random").join(name)).unwrap_or_default();
            line.split('-').next().unwrap_or_default().to_owned()
        };
        known.newest = (uptime() / 10).max(known.newest + 1);
        let word = format!("{}.{}.{}", random("boot_id"), known.newest, random("uuid"));
        known.add(number, &word);
        word
    }
}

pub struct Question<'a> {
    pub resource: &'a str,
    pub node: &'a str,
    pub secret: &'a str,
    pub verb: Verb,
    pub token: Token,
}

/// Silent is one that gives no answer, or none that has the secret.
pub fn ask(address: SocketAddr, patience: Duration, question: &Question, tokens: &Tokens) -> Reply {
    ask_while(|| true, address, patience, question, tokens)
}

/// The same, unless it is not wanted any more when the line is made.
pub fn ask_while(wanted: impl Fn() -> bool, address: SocketAddr, patience: Duration, question: &Question, tokens: &Tokens) -> Reply {
    let verb = word(question.verb);
    let token = if verb == "get" { NONE.to_owned() } else { tokens.word(question.token) };
    let Some([said, holder, held]) = exchange_while(&wanted, address, patience, question, verb, &token) else { return Reply::Silent };
    let (ours, nobody) = (holder == question.node, holder == NOBODY);
    Reply::Says { yes: said == "yes", own: ours.then(|| tokens.number(&held)), other: !ours && !nobody, age: 0 }
}

/// A question that changes nothing names no claim.
const NONE: &str = "0";
const NOBODY: &str = "-";

/// Who has its vote; `-` is nobody.
pub fn holder(address: SocketAddr, patience: Duration, question: &Question) -> Option<String> {
    exchange(address, patience, question, "get", NONE).map(|[_, holder, _]| holder)
}

/// Has the vote of a master deleted that is none any more. Who asks is in sync with the other one, so nobody needs it.
pub fn forget_strangers(address: SocketAddr, patience: Duration, question: &Question, peer: &str) {
    let Some(holder) = holder(address, patience, question).filter(|holder| holder != NOBODY) else { return };
    if holder != question.node
        && holder != peer
        && exchange(address, patience, question, "forget", NONE).is_some_and(|[said, ..]| said == "yes")
    {
        log(&format!("votes of {holder}, which is no master any more, were deleted (1)"));
    }
}

/// Which of these chunks a chunkserver has that were just made; `None` where it cannot tell.
pub fn ask_for_chunks(address: SocketAddr, patience: Duration, question: &Question, chunks: &[u64]) -> Option<Vec<u64>> {
    let names: Vec<String> = chunks.iter().map(|chunk| format!("{chunk:016X}")).collect();
    let [said, _, held] = exchange(address, patience, question, "chunks", &names.join("."))?;
    (said == "yes").then(|| held.split('.').filter(|name| *name != "-").map(|name| u64::from_str_radix(name, 16).ok()).collect())?
}

/// The answer, its holder and its token.
fn exchange(address: SocketAddr, patience: Duration, question: &Question, verb: &str, token: &str) -> Option<[String; 3]> {
    exchange_while(&|| true, address, patience, question, verb, token)
}

fn exchange_while(
    wanted: &dyn Fn() -> bool,
    address: SocketAddr,
    patience: Duration,
    question: &Question,
    verb: &str,
    token: &str,
) -> Option<[String; 3]> {
    let until = Instant::now() + patience;
    let left = || until.checked_duration_since(Instant::now()).filter(|left| !left.is_zero());
    let stream = TcpStream::connect_timeout(&address, left()?).ok()?;
    stream.set_nodelay(true).ok()?;
    let mut reader = BufReader::new(std::io::Read::take(stream.try_clone().ok()?, LONGEST));
    let mut line = || -> Option<String> {
        stream.set_read_timeout(Some(left()?)).ok()?;
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        line.strip_suffix('\n').map(str::to_owned)
    };
    let nonce = line().filter(|_| wanted())?;
    let Question { resource, node, secret, .. } = question;
    let asked = format!("{nonce}|{verb}|{resource}|{node}|{token}");
    let sealed = seal(secret, &asked);
    stream.set_write_timeout(Some(left()?)).ok()?;
    (&stream).write_all(format!("{verb} {resource} {node} {token} {sealed}\n").as_bytes()).ok()?;
    let told = line()?;
    let [said, holder, held, sealed] = told.split(' ').collect::<Vec<_>>()[..] else { return None };
    let genuine = sealed == seal(secret, &format!("{asked}|{said}|{holder}|{held}"));
    genuine.then(|| [said, holder, held].map(str::to_owned))
}

fn word(verb: Verb) -> &'static str {
    match verb {
        Verb::Get | Verb::Settled | Verb::Age => "get",
        Verb::Claim | Verb::Hold => "claim",
        Verb::Release => "release",
        Verb::Seize => "seize",
    }
}

pub fn seal(secret: &str, text: &str) -> String {
    checksum(format!("{secret}|{text}|{secret}\n").as_bytes())
}

/// The witnesses by their numbers, and the lists that each need a majority. Those of before are parted by `;`.
pub fn witnesses(settings: &Settings) -> (Lists, Vec<SocketAddr>) {
    let mut all: Vec<(String, SocketAddr)> = Vec::new();
    let mut set = |names: &str| {
        names.split_whitespace().filter(|name| *name != "none").fold(0, |set, name| {
            // An entry that is no address is a witness that never answers. Leaving it out would lower the quorum.
            let witness = name.parse::<IpAddr>().map_or(NO_ADDRESS, |address| SocketAddr::new(address, settings.witness_port));
            let is_same = |(known_name, known): &(String, SocketAddr)| *known == witness && (witness != NO_ADDRESS || known_name == name);
            let number = all.iter().position(is_same).unwrap_or_else(|| {
                all.push((name.to_owned(), witness));
                all.len() - 1
            });
            set | u32::try_from(number).ok().and_then(|number| Witnesses::checked_shl(1, number)).unwrap_or(0)
        })
    };
    let now = set(&settings.witnesses.join(" "));
    let earlier = settings.earlier.as_ref().map(|words| words.join(" "));
    let mut earlier = earlier.iter().flat_map(|lists| lists.split(';')).map(set);
    // Some bytes, and only while a change that was cut off is changed again.
    let lists = Lists { now, before: earlier.next(), earlier: earlier.collect::<Vec<_>>().leak() };
    (lists, all.into_iter().map(|(_, address)| address).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_earlier_list_needs_its_own_majority() {
        let lists = |earlier: &str| {
            let text = format!("NODE=m1 PEER=m2 VIP=10.0.0.9 WITNESSES='10.0.0.1 10.0.0.2' EARLIER='{earlier}'");
            let lists = witnesses(&Settings::parse(&text).unwrap()).0;
            [lists.now].into_iter().chain(lists.before).chain(lists.earlier.iter().copied()).collect::<Vec<_>>()
        };
        assert_eq!((lists(""), lists("none")), (vec![0b11], vec![0b11, 0]));
        assert_eq!(lists("10.0.0.2 10.0.0.3; 10.0.0.4;10.0.0.1; none"), [0b11, 0b110, 0b1000, 0b1, 0]);
    }

    #[test]
    fn a_witness_with_an_invalid_address_still_counts_for_the_quorum() {
        let settings = Settings::parse("NODE=m1 PEER=m2 VIP=10.0.0.9 WITNESSES='10.0.0.1 10.0.0.x 10.0.0.y'").unwrap();
        assert_eq!(witnesses(&settings).0.now, 0b111);
    }

    /// By that a witness knows a claim that comes late.
    #[test]
    fn words_grow_within_a_boot() {
        let tokens = Tokens::default();
        let [older, newer] = [8, 7].map(|token| tokens.word(token).split('.').map(str::to_owned).collect::<Vec<_>>());
        assert!(older.len() == 3 && older[0] == newer[0] && older[0].len() == 8, "{older:?} {newer:?}");
        assert!(older[1].parse::<u64>().unwrap() < newer[1].parse().unwrap(), "{older:?} {newer:?}");
    }

    #[test]
    fn a_word_keeps_its_number() {
        let tokens = Tokens::default();
        let earlier = "4a3f5b0e.5512.9a433a1a";
        let number = tokens.number(earlier);
        assert_eq!((tokens.word(number), tokens.number(earlier)), (earlier.to_owned(), number));
        let made = tokens.word(255);
        (0..2 * KNOWN as u64).for_each(|other| drop((tokens.word(1000 + other), tokens.number(&made))));
        assert_eq!((tokens.number(&made), tokens.word(255)), (255, made), "one in use is not forgotten");
    }
}
