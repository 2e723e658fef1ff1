//! The service: a look a second, and whatever happens in between, goes through the core, and what the core decides is done.

use std::fs::{self, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use takeover::{Action, Core, Input, Link, Lists, Ms, Person, Reply, Seen, Step, Verb, Wish};

use crate::around::Around;
use crate::drbd::Volume;
use crate::keep::Files;
use crate::look::{self, Look};
use crate::machine::{Machine, uptime};
use crate::pulse::Pulse;
use crate::settings::Settings;
use crate::steps::Way;
use crate::witness::{self, Question, Tokens};
use crate::{after_full, alert, log, machine, program, transitions};

const LOOK_EVERY: Ms = 1_000;
/// What DRBD's state tells in between is heard as soon.
const GLANCE_EVERY: Ms = 250;

/// Who was silent for so long is killed, not asked to stop.
const MUTE: Ms = 45_000;
/// Longer no restart takes that stores the whole metadata.
const REPAIRS: &str = "restart of mfsmaster after the volume was full";

enum Event {
    /// Somebody changed a file.
    Wake,
    /// DRBD's question; the answer goes there.
    Fence(UnixStream),
    Input(Input),
    /// The end of a step, and why it failed.
    Ended(Step, Result<(), String>),
}

struct Daemon {
    settings: Arc<Settings>,
    core: Core,
    machine: Machine,
    pulse: Pulse,
    files: Files,
    tokens: Arc<Tokens>,
    witnesses: Vec<SocketAddr>,
    events: Sender<Event>,
    waiting: Vec<UnixStream>,
    /// For who waits before it asks: the peer may be back by then, and will need the votes.
    connected: Arc<AtomicBool>,
    under_way: usize,
    wish: Wish,
    volume: Volume,
    seen: Seen,
    /// mfsmaster's silence, also in a person's pause, in which it is no matter of the core.
    silent: Ms,
    held: bool,
    paused: bool,
    /// The end of one that is not told yet.
    fault: Option<Ms>,
    /// Whether the node had no address when DRBD gave up.
    lacked_address: Option<bool>,
    lists: Lists,
    /// What the core said last: the reason of a fault; with it goes why the last step failed.
    told: String,
    failed: Option<String>,
    why: String,
    way: Way,
    /// mfsmaster is restarted so that it stores its whole metadata.
    mends: bool,
    around: Around,
}

/// The service, and the commands that ask it; none for another command.
pub fn command(settings: &Settings, words: &[String]) -> Option<std::process::ExitCode> {
    Some(match words.first()?.as_str() {
        "worker" | "serve" => crate::end(serve(settings.clone()), "mfs-ha"),
        "stop-all" => crate::end(stop_all(settings), "stop-all"),
        "fence" => fence(settings).into(),
        _ => return None,
    })
}

/// Runs for good.
pub fn serve(settings: Settings) -> Result<(), String> {
    let (events, inbox) = channel();
    let settings = Arc::new(settings);
    for dir in [&settings.run, &settings.var] {
        fs::create_dir_all(dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    }
    listen(&settings, &events)?;
    let (lists, witnesses) = witnesses(&settings);
    let boot = u32::try_from(uptime() / 1000).unwrap_or(u32::MAX) ^ std::process::id().rotate_left(16);
    let me = u8::from(settings.node > settings.peer);
    machine::tune(&settings);
    let mut daemon = Daemon {
        core: Core::new(me + 1, boot, lists, takeover::Notes::default(), takeover::Memory::default()),
        machine: Machine::new(&settings.proc),
        pulse: Pulse::default(),
        files: Files::new(&settings),
        tokens: Arc::default(),
        witnesses,
        events,
        waiting: Vec::new(),
        connected: Arc::default(),
        under_way: 0,
        wish: Wish::Nothing,
        volume: Volume::default(),
        seen: Seen::default(),
        silent: 0,
        held: false,
        paused: false,
        fault: None,
        lacked_address: None,
        lists,
        told: String::new(),
        failed: None,
        why: String::new(),
        way: Way::default(),
        mends: false,
        around: Around::default(),
        settings,
    };
    daemon.files.forget("busy");
    // Of a restart that ended with this program.
    if daemon.files.in_force("restarting", 0).is_some_and(|(_, why)| why == REPAIRS) {
        daemon.files.forget("restarting");
    }
    daemon.files.remember(&mut daemon.core.memory);
    log("begins");
    daemon.run(&inbox);
    Ok(())
}

/// The witnesses by their numbers, and the lists that each need a majority.
pub fn witnesses(settings: &Settings) -> (Lists, Vec<SocketAddr>) {
    let mut all: Vec<SocketAddr> = Vec::new();
    let mut set = |names: &[String]| {
        names.iter().filter_map(|name| name.parse::<IpAddr>().ok()).fold(0_u16, |set, address| {
            let witness = SocketAddr::new(address, settings.witness_port);
            let number = all.iter().position(|known| *known == witness).unwrap_or_else(|| {
                all.push(witness);
                all.len() - 1
            });
            set | 1_u16.checked_shl(u32::try_from(number).unwrap_or(16)).unwrap_or(0)
        })
    };
    let lists = Lists { now: set(&settings.witnesses), before: settings.earlier.as_deref().map(&mut set) };
    (lists, all)
}

/// Takes DRBD's questions at a socket, and wake-ups at a pipe.
fn listen(settings: &Settings, events: &Sender<Event>) -> Result<(), String> {
    let socket = settings.run.join("socket");
    let _ = fs::remove_file(&socket);
    let listener = UnixListener::bind(&socket).map_err(|e| format!("{}: {e}", socket.display()))?;
    let sender = events.clone();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let _ = sender.send(Event::Fence(stream));
        }
    });
    let (wake, sender) = (settings.run.join("wake"), events.clone());
    if !wake.exists() {
        let made = std::process::Command::new("mkfifo").args(["-m", "0600"]).arg(&wake).status();
        made.map_err(|e| format!("mkfifo: {e}"))?;
    }
    // Opened for writing too: it never ends.
    let pipe = OpenOptions::new().read(true).write(true).open(&wake).map_err(|e| format!("{}: {e}", wake.display()))?;
    thread::spawn(move || {
        for _ in BufReader::new(pipe).lines() {
            let _ = sender.send(Event::Wake);
        }
    });
    Ok(())
}

impl Daemon {
    fn run(&mut self, inbox: &Receiver<Event>) {
        let mut next = uptime();
        loop {
            let wait = next.saturating_sub(uptime()).min(GLANCE_EVERY);
            match inbox.recv_timeout(Duration::from_millis(wait)) {
                Ok(Event::Wake) => self.hear(),
                Ok(Event::Fence(stream)) => {
                    self.waiting.push(stream);
                    if self.waiting.len() == 1 {
                        self.step(Input::Fence);
                    }
                }
                Ok(Event::Input(input)) => self.step(input),
                Ok(Event::Ended(step, result)) => self.ended(step, result),
                Err(RecvTimeoutError::Timeout) if uptime() < next => {
                    if self.machine.changed(&self.settings) {
                        self.step(Input::Changed);
                    }
                }
                Err(RecvTimeoutError::Timeout) => {
                    next = (next + LOOK_EVERY).max(uptime().saturating_sub(LOOK_EVERY));
                    self.hear();
                    self.files.expire(uptime() / 1000);
                    self.step(Input::Look);
                    self.beside(|around, at, core, machine| around.second(at, core, machine));
                    self.mend();
                }
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    fn ended(&mut self, step: Step, result: Result<(), String>) {
        self.under_way -= 1;
        self.way.ended(step, result.is_ok(), &self.settings);
        let mended = self.mends && (step == Step::Start || result.is_err());
        if mended {
            self.mends = false;
            self.files.forget("restarting");
        }
        if mended && result.is_ok() {
            let settings = Arc::clone(&self.settings);
            thread::spawn(move || after_full::end(&settings));
        }
        if let Err(why) = &result {
            log(why);
        }
        let ok = result.is_ok();
        self.failed = result.err();
        self.step(Input::Done { step, ok });
        self.failed = None;
    }

    /// Changes that are missing on the volume are in mfsmaster's memory: it stores them when it is restarted.
    fn mend(&mut self) {
        let serves = self.wish == Wish::Master && self.seen.primary() && self.seen.mounted && self.seen.listens;
        if !serves || self.under_way > 0 || self.core.paused() || after_full::begin(&self.settings).is_none() {
            return;
        }
        self.mends = true;
        // Its end is no fault of it, and nobody moves meanwhile.
        self.files.put("restarting", &format!("{} {REPAIRS}", uptime() / 1000 + 375));
        self.step(Input::Person(Person::Restart));
    }

    /// Calls those who do what the core does not know of.
    fn beside(&mut self, what: impl FnOnce(&mut Around, &Look, &Core, &Machine)) {
        let mut around = std::mem::take(&mut self.around);
        let now = uptime();
        let at = Look {
            now: now / 1000,
            settings: &self.settings,
            files: &self.files,
            volume: &self.volume,
            seen: &self.seen,
            wish: self.wish,
            healthy: self.core.memory.healthy,
            why: &self.why,
            votes: self.core.notes.votes.is_some(),
            down: self.core.notes.down,
            lost: self.core.memory.lost.map(|at| now.saturating_sub(at) / 1000),
            busy: self.under_way > 0,
        };
        what(&mut around, &at, &self.core, &self.machine);
        self.around = around;
    }

    /// keepalived's last message, and the end of a pause: what was left undone in it is done now.
    fn hear(&mut self) {
        let now = uptime() / 1000;
        let paused = self.files.paused(now).is_some();
        if std::mem::replace(&mut self.paused, paused) && !paused {
            self.step(Input::Person(Person::Release));
        }
        let wish = self.files.wish();
        if wish != self.wish {
            self.wish = wish;
            if self.under_way == 0 {
                self.way = Way::default();
            }
            log(&format!("keepalived wants {wish:?}"));
            self.step(Input::Wish(wish));
        }
    }

    fn look(&mut self) {
        self.volume = self.machine.volume(&self.settings);
        self.seen = self.machine.look(&self.settings, &self.volume);
        self.wait_for_address();
        self.connected.store(self.seen.connected(), Ordering::Relaxed);
        let (now, memory) = (uptime(), &self.core.memory);
        // When a pause begins or ends it has its time again.
        let held = std::mem::replace(&mut self.held, now < memory.hold_until);
        let asked = memory.wish == Wish::Master && self.seen.listens && self.under_way == 0 && now >= memory.restarting_until;
        if let Ok(vip) = self.settings.vip.parse::<IpAddr>() {
            let master = SocketAddr::new(vip, self.settings.master_port);
            let (silent, sleeps) = self.pulse.take(&mut self.machine, master, asked && held == self.held);
            self.silent = silent;
            if !self.held {
                (self.seen.silent, self.seen.sleeps) = (silent, sleeps);
            }
        }
    }

    /// Without the node's own address, which a switch that is off may take away, DRBD 8 gives up at once. That is no refusal, and nobody's wish: it goes
    /// on waiting for its peer, and connects again when the address is back.
    fn wait_for_address(&mut self) {
        if self.seen.link != Link::StandAlone {
            self.lacked_address = None;
        } else if !self.machine.has_address(&self.settings.address) && *self.lacked_address.get_or_insert(true) {
            self.seen.link = Link::Connecting;
        } else {
            self.lacked_address.get_or_insert(false);
        }
    }

    fn step(&mut self, input: Input) {
        self.look();
        self.files.read(&mut self.core, &self.tokens);
        let lists = self.lists;
        self.beside(|around, at, _, _| around.hears(at, input, lists));
        let mut actions = Vec::new();
        self.core.step(uptime(), &self.seen, input, &mut actions);
        for action in actions {
            self.act(action);
        }
        let fault = self.files.publish(&self.core, &self.told).or(self.fault.take());
        if fault.is_some() {
            self.way = Way::default();
        }
        let now = uptime();
        let why = transitions::why(&self.core, &self.settings, &self.files, &self.volume, now / 1000);
        if why != self.why {
            self.files.put("why", &why);
            self.why = why;
        }
        // The time of an election is over.
        if self.wish == Wish::Undecided && self.core.memory.wish == Wish::Backup {
            self.wish = Wish::Backup;
            self.files.put("wish", "backup");
        }
        if self.under_way == 0 {
            self.files.forget("busy");
        }
        let (told, count, silent) = (self.told.clone(), self.core.memory.faults.0, self.silent);
        self.beside(|around, at, core, _| {
            if let Some(until) = fault {
                transitions::fault(at, count, until.saturating_sub(now).div_ceil(1000), &told);
            }
            around.step(at, core, lists, silent);
        });
    }

    fn act(&mut self, action: Action) {
        let lists = self.lists;
        if let Action::Healthy(healthy) = action {
            // A fault is the reason, and has to be known by then.
            self.fault = self.files.publish(&self.core, &self.told).or(self.fault);
            self.files.put("health", if healthy { "0" } else { "1" });
            self.why = transitions::why(&self.core, &self.settings, &self.files, &self.volume, uptime() / 1000);
            self.files.put("why", &self.why);
        }
        self.beside(|around, at, _, _| around.acts(at, action, lists));
        match action {
            Action::Ask { question, witness, verb, token, after, patience } => {
                let Some(address) = self.witnesses.get(usize::from(witness)).copied() else { return };
                if matches!(verb, Verb::Claim | Verb::Seize) {
                    // It gets its word now: the words tell which claim is the newer.
                    drop(self.tokens.word(token));
                }
                let (settings, tokens, events) = (Arc::clone(&self.settings), Arc::clone(&self.tokens), self.events.clone());
                let connected = Arc::clone(&self.connected);
                thread::spawn(move || {
                    let pause = after.saturating_sub(uptime());
                    thread::sleep(Duration::from_millis(pause));
                    let Settings { resource, node, witness_secret: secret, .. } = &*settings;
                    let asked = Question { resource, node, secret, verb, token };
                    let patience = Duration::from_millis(patience);
                    let reply = if after > 0 && connected.load(Ordering::Relaxed) {
                        Reply::Silent
                    } else {
                        witness::ask(address, patience, &asked, &tokens)
                    };
                    let _ = events.send(Event::Input(Input::Answer { question, witness, reply }));
                    if verb == Verb::Settled && matches!(reply, Reply::Says { other: true, .. }) {
                        witness::forget_strangers(address, patience, &asked, &settings.peer);
                    }
                });
            }
            Action::Fenced(go_on) => {
                let words = if go_on { "fence: DRBD may go on without the peer" } else { "fence: DRBD may not go on without the peer" };
                // It asks four times for one promotion, which is tried each second.
                if look::due(&self.settings.run.join("told-fence"), uptime() / 1000, 10, words) {
                    log(words);
                }
                for mut stream in self.waiting.drain(..) {
                    let _ = stream.write_all(if go_on { b"4\n" } else { b"1\n" });
                }
            }
            Action::Do(step) => {
                self.files.put("busy", "");
                // Asked to stop it would go on like this.
                if step == Step::Stop && (self.seen.sleeps || self.silent >= MUTE) {
                    self.files.put("hung", "it does not answer");
                }
                // One that waits for a disk in the kernel outlives its kill, and gets another each second.
                if step == Step::Kill && look::due(&self.settings.run.join("told-hangs"), uptime() / 1000, 600, "") {
                    log("mfsmaster hangs");
                    alert::alert(alert::Severity::Critical, "master-hangs", "mfsmaster hangs: it listens, but does not answer");
                }
                if matches!(step, Step::Up | Step::Reconnect) {
                    let connection = if self.volume.connection.is_empty() { "not configured" } else { &self.volume.connection };
                    log(&format!("resource {} is {connection}: trying again", self.settings.resource));
                }
                // An address that was lost is no way to another role, either.
                let stays = self.mends || (step == Step::Address && self.seen.mounted && self.seen.listens);
                let take = self.way.begins(step, stays, &self.settings);
                self.under_way += 1;
                let events = self.events.clone();
                thread::spawn(move || {
                    let result = take();
                    let _ = events.send(Event::Ended(step, result));
                });
            }
            Action::Reboot(why) => self.reboot(why),
            Action::Healthy(_) => {}
            Action::Serving(serving) => self.files.put("serving", if serving { "1" } else { "0" }),
            Action::Keep => self.files.keep(&self.core.notes, &self.tokens),
            Action::Tell(what) => {
                self.told = self.failed.take().map_or_else(|| what.to_owned(), |why| format!("{what}: {why}"));
                log(&self.told);
            }
        }
    }

    /// A log that waits for a disk must not hold it up.
    fn reboot(&self, why: &'static str) {
        let var = self.settings.var.clone();
        thread::spawn(move || {
            log(&format!("SELF-FENCE: {why}"));
            if let Ok(mut file) = OpenOptions::new().append(true).create(true).open(var.join("self-fence.log")) {
                let _ = writeln!(file, "{} {why}", jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S"));
                let _ = file.sync_all();
            }
            alert::last_words(&format!("fenced itself and reboots: {why}"));
        });
        thread::sleep(Duration::from_millis(500));
        let _ = fs::write(self.settings.proc.join("sys/kernel/sysrq"), "1\n");
        let _ = fs::write(self.settings.proc.join("sysrq-trigger"), "b\n");
    }
}

/// DRBD's handler: the exit status that tells it whether to go on.
pub fn fence(settings: &Settings) -> u8 {
    let asked = UnixStream::connect(settings.run.join("socket")).ok();
    let mut line = String::new();
    let answered = asked.is_some_and(|stream| BufReader::new(stream).read_line(&mut line).is_ok());
    if answered && line == "4\n" { 4 } else { 1 }
}

/// Has the service look at what was written; whether it runs.
pub fn wake(settings: &Settings) -> bool {
    let nonblocking = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
    let pipe = OpenOptions::new().write(true).custom_flags(nonblocking).open(settings.run.join("wake"));
    pipe.is_ok_and(|mut pipe| pipe.write_all(b"1\n").is_ok())
}

/// When keepalived has ended: returns as soon as this node is passive. Storing the metadata takes as long as it takes.
///
/// # Errors
/// The service does not run.
pub fn stop_all(settings: &Settings) -> Result<(), String> {
    let (files, mut machine, now) = (Files::new(settings), Machine::new(&settings.proc), || uptime() / 1000);
    if let Some((_, why)) = files.paused(now()) {
        log(&format!("stop-all: the takeover is paused ({why}): nothing is stopped"));
        return Ok(());
    }
    files.put("wish", "stop");
    // What keepalived said before may come later.
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let began = stat.rsplit_once(") ").and_then(|(_, rest)| rest.split(' ').nth(19)).unwrap_or("0").to_owned();
    files.put("wish-born", &format!("{began} {}", std::process::id()));
    let mut heard = uptime();
    loop {
        if wake(settings) {
            heard = uptime();
        }
        if uptime() > heard + 10_000 {
            return Err("nobody stops it".to_owned());
        }
        let volume = machine.volume(settings);
        let seen = machine.look(settings, &volume);
        if !seen.primary() && !seen.mounted && !seen.runs && !settings.run.join("busy").exists() {
            break;
        }
        thread::sleep(Duration::from_millis(200));
    }
    // At a shutdown /run goes away: what is not sent yet goes to the disk.
    let _ = program::run(Duration::from_secs(5), std::process::Command::new("/usr/local/sbin/mfs-alert").arg("save"));
    Ok(())
}
