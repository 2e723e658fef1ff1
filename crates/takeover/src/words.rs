//! What the core is told, and what it asks for.

use crate::events::{RebootCause, StatusEvent};
use crate::lists::{Lists, Token};
use crate::seen::Ms;

/// What keepalived wants this node to be.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Wish {
    #[default]
    Nothing,
    /// It has just begun, as backup, before anybody was elected: no order to release a volume in use.
    Undecided,
    Master,
    Backup,
    Fault,
    Stop,
}

/// Each step has a deadline of its own and ends with one `Input::Done`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Step {
    // A promotion.
    Primary,
    Address,
    Mount,
    Start,
    // A demotion.
    Stop,
    DropAddress,
    Unmount,
    Secondary,
    // Alone.
    /// DRBD comes up, and looks for its peer; or it lets go of it.
    Up,
    Down,
    /// mfsmaster hangs: it is killed, which loses nothing.
    Kill,
    /// DRBD tries to connect again.
    Reconnect,
    /// keepalived is started again: it elects nobody here although this node is healthy.
    Elect,
    /// This node's data are worth nothing: DRBD comes up, and copies all from the peer.
    Renew,
}

/// What a person, or a command of one, wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Person {
    /// A planned move: the peer may be elected within this time, while this node still serves.
    Yield(Ms),
    /// The peer was elected: this node steps down.
    LetGo,
    /// The planned move has ended, well or badly.
    Moved,
    /// This node does not take part in the next election.
    Decline,
    /// Nothing is done for so long, whatever happens.
    Hold(Ms),
    Release,
    /// mfsmaster is started again: nobody moves meanwhile.
    Restart,
    /// Stopped on purpose, also after a boot, until `ComeBack`.
    StayDown,
    ComeBack,
    /// The peer is dead: this node takes the votes from it.
    Seize,
    /// So are the witnesses: this node goes on by a person's word. They hear of it as soon as they answer.
    Alone,
    /// Changes that only the peer has are lost: this node may serve what it has.
    AcceptLoss,
    /// The metadata here were restored: they count, not those of a peer that has no disk any more.
    Restored,
    /// In sync: the votes go back now.
    GiveBack,
}

/// What no look shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum News {
    /// mfsmaster has ended, and nobody had asked it to.
    Ended,
    /// Somebody had.
    Stopped,
    /// The peer has stopped serving, and still writes: it stores its metadata.
    PeerStores,
    /// The volume cannot be released, and the settings allow no reboot.
    NoReboot,
    /// DRBD stands alone because it could not bind to the node's address: nobody wanted that.
    GaveUp,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Input {
    /// Once a second.
    Look,
    /// DRBD's state has changed: what cannot wait for the next look.
    Changed,
    /// What the work waits for may have come: it goes on before the next look.
    Woken,
    Learnt(News),
    Wish(Wish),
    /// DRBD asks whether this node may go on, or become Primary, without its peer.
    Fence,
    Answer {
        question: u64,
        witness: u8,
        reply: Reply,
    },
    Done {
        step: Step,
        ok: bool,
    },
    Person(Person),
    /// The witnesses changed. While they do, a majority of both lists is needed.
    Witnesses(Lists),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verb {
    Get,
    /// As `Age`, from a master that is in sync with its peer: nobody has votes by right.
    Settled,
    Claim,
    /// As `Claim`, from a master that has the votes.
    Hold,
    Release,
    /// As `Claim`, also where the other node has the vote.
    Seize,
    /// The witness keeps the highest age that it was told for this node.
    Age,
}

/// The end of one question to one witness.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reply {
    Silent,
    Says {
        yes: bool,
        /// The witness's vote: this node's, or another one's.
        own: Option<Token>,
        other: bool,
        /// The highest age that it was told: of this node, or with `Get` of the one that has the vote.
        age: u64,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// Ends with one `Input::Answer`, at the latest when the patience is over.
    Ask {
        question: u64,
        witness: u8,
        verb: Verb,
        /// The age for `Age` and `Settled`.
        token: Token,
        /// A head start for the other node: not asked earlier, and only if the peer is still lost then.
        after: Ms,
        patience: Ms,
    },
    /// The answer to DRBD.
    Fenced(bool),
    Do(Step),
    Reboot(RebootCause),
    /// What keepalived's check says.
    Healthy(bool),
    /// Raises this node's priority above that of any node that does not serve.
    Serving(bool),
    /// The notes changed: they are written to the disk.
    Keep,
    /// Reports an event, for the log and for alerts.
    Tell(StatusEvent),
}
