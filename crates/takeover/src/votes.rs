//! The witnesses' votes: who may go on without its peer.

use alloc::vec::Vec;

use crate::Core;
use crate::lists::{Lists, Token, Verdict, Witnesses};
use crate::seen::Ms;
use crate::words::{Action, Reply, Verb};

/// How long after a claim a slow witness may still write it down.
const WRITES_LATE: Ms = 30_000;

/// Why the witnesses are asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Why {
    /// DRBD asks.
    Fence,
    /// This node serves on beside a peer whose disk is missing, or has the newest data on a disk that is missing here.
    Outlive,
    /// DRBD would let it be Primary without a question.
    Promote,
    /// keepalived gives way to a node that cannot serve.
    Rival,
    /// Whether a majority answers.
    Quorum,
    /// Each witness has to know of the votes, also one that was away.
    HoldAll,
    /// Whether the peer still has votes that it does not need.
    Named,
    /// What is left of earlier claims.
    Tidy,
    Release,
    Seize,
    Age,
    /// Whether the peer serves alone: its data can be copied.
    Renew,
}

pub(crate) struct Question {
    id: u64,
    why: Why,
    pub token: Token,
    lists: Lists,
    yes: Witnesses,
    no: Witnesses,
    silent: Witnesses,
    /// Their votes are another node's.
    other: Witnesses,
    /// A vote of this node that a witness has.
    own: Option<Token>,
    age: u64,
}

#[derive(Default)]
pub(crate) struct Votes {
    serial: u64,
    questions: Vec<Question>,
    /// Since no witness was found to have a vote of this node that it does not need, and no claim was made.
    tidy: bool,
    tidy_at: Ms,
    claimed_at: Ms,
}

impl Votes {
    /// Tokens are made from `boot`.
    pub(crate) fn new(me: u8, boot: u32) -> Self {
        Votes { serial: (u64::from(me) << 56) | (u64::from(boot) << 24), ..Self::default() }
    }
}

impl Core {
    fn new_token(&mut self) -> Token {
        self.votes.serial += 1;
        self.votes.serial
    }
    pub(crate) fn ask(&mut self, why: Why, verb: Verb, token: Token, after: Ms, patience: Ms) {
        let question = self.new_token();
        let lists = self.lists;
        let all = lists.all();
        if all == 0 {
            return;
        }
        self.votes.questions.push(Question { id: question, why, token, lists, yes: 0, no: 0, silent: 0, other: 0, own: None, age: 0 });
        for witness in (0..128).take_while(|witness| all >> witness != 0).filter(|witness| all >> witness & 1 == 1) {
            self.act(Action::Ask { question, witness, verb, token, after, patience });
        }
    }
    /// Votes that this node holds are claimed with their own token, so that they are never released as those of a claim that failed.
    pub(crate) fn claim_token(&mut self) -> Token {
        match self.notes.votes {
            Some(token) => token,
            None => self.new_token(),
        }
    }
    pub(crate) fn claim(&mut self, why: Why, token: Token, after: Ms, patience: Ms) {
        self.untidy();
        self.votes.claimed_at = self.now;
        let verb = match self.notes.votes == Some(token) {
            true if self.notes.forced => Verb::Seize,
            true => Verb::Hold,
            false => Verb::Claim,
        };
        self.ask(why, verb, token, after, patience);
    }
    fn release(&mut self, token: Token) {
        self.ask(Why::Release, Verb::Release, token, 0, self.times.witness);
    }
    /// Gives back what a claim without a majority has left with some witnesses.
    pub(crate) fn give_up_claim(&mut self, token: Token) {
        if self.notes.votes.is_none() {
            self.release(token);
        }
    }
    /// One question at a time; DRBD's waits for nobody.
    pub(crate) fn votes_busy(&self) -> bool {
        self.votes.questions.iter().any(|question| question.why != Why::Fence)
    }

    pub(crate) fn answer(&mut self, id: u64, witness: u8, reply: Reply) {
        let bit = Witnesses::checked_shl(1, witness.into()).unwrap_or(0);
        let serves = self.seen.primary();
        // An answer that comes after the end of its question is nobody's.
        let Some(at) = self.votes.questions.iter().position(|question| question.id == id) else { return };
        let Some(question) = self.votes.questions.get_mut(at) else { return };
        if (question.yes | question.no | question.silent) & bit != 0 {
            return;
        }
        if let (Why::Renew, Reply::Says { age, .. }) = (question.why, reply) {
            self.age.peer_is(self.now, witness, age);
        }
        let mut left_over = None;
        match reply {
            Reply::Silent => question.silent |= bit,
            Reply::Says { yes, own, other, age } => {
                if yes {
                    question.yes |= bit;
                } else {
                    question.no |= bit;
                }
                // One that is silent may take its time.
                left_over = own.filter(|_| question.why == Why::Tidy && question.own != own);
                question.own = own.or(question.own);
                if other {
                    question.other |= bit;
                }
                question.age = question.age.max(age);
            }
        }
        let lists = question.lists;
        let verdict = lists.judge(question.yes, question.no, serves);
        let heard = question.yes | question.no | question.silent == lists.all();
        // What asks for permission ends with the first majority, the rest with the last answer.
        let first = matches!(question.why, Why::Fence | Why::Outlive | Why::Promote | Why::Rival) && (verdict.agreed || verdict.refused);
        let enough = matches!(question.why, Why::Quorum | Why::Named | Why::Age | Why::Renew) && verdict.quorate;
        if heard || first || enough {
            let question = self.votes.questions.swap_remove(at);
            self.answered(&question, verdict);
        }
        if let Some(token) = left_over
            && self.notes.votes.is_none()
            && self.fence.is_none()
            && self.seen.in_sync()
        {
            self.release(token);
        }
    }

    pub(crate) fn note_votes(&mut self, token: Token) {
        (self.notes.votes, self.memory.taken) = (Some(token), false);
        self.act(Action::Keep);
    }
    fn answered(&mut self, question: &Question, verdict: Verdict) {
        let Verdict { agreed, refused, quorate } = verdict;
        if agreed && matches!(question.why, Why::Outlive | Why::Promote | Why::Seize) {
            self.note_votes(question.token);
        }
        if agreed && self.notes.forced && self.notes.votes == Some(question.token) {
            self.notes.forced = false;
            self.act(Action::Keep);
        }
        match question.why {
            Why::Fence => self.fence_claimed(question.token, agreed, refused),
            Why::Promote => self.promotion_judged(agreed, refused),
            Why::Rival => self.rival_judged(agreed),
            Why::Quorum => self.memory.quorum = Some((self.now, quorate)),
            Why::Named => self.memory.peer_named = question.lists.judge(question.other, 0, false).agreed,
            Why::HoldAll => {
                self.memory.quorum = Some((self.now, quorate && !refused));
                self.memory.taken |= refused;
            }
            Why::Tidy => self.votes.tidy = question.own.is_none() && question.silent == 0,
            Why::Age => self.aged(question.token, question.age, quorate),
            Why::Renew => self.peer_judged(question.lists.judge(question.other, 0, false).agreed),
            Why::Outlive | Why::Release | Why::Seize => {}
        }
    }

    /// In sync nobody needs votes. One of an earlier claim, that a slow witness writes after its release, or that was acquired just before a crash,
    /// would keep the peer from taking over. So each witness is asked which it has, until all say none, then every minute.
    pub(crate) fn tidy_votes(&mut self) {
        if self.votes_busy() || self.fence.is_some() {
            return;
        }
        if self.lose_votes().is_some() {
            self.votes.tidy_at = self.now;
        }
        if self.now >= self.votes.tidy_at {
            let over = self.votes.tidy && self.now >= self.votes.claimed_at + WRITES_LATE;
            self.votes.tidy_at = self.now + if over { 60_000 } else { 5_000 };
            self.ask(Why::Tidy, Verb::Settled, self.notes.age, 0, self.times.witness);
        }
    }
    /// The peer goes on with all data.
    pub(crate) fn give_back(&mut self) {
        if let Some(token) = self.lose_votes() {
            self.release(token);
        }
    }
    fn lose_votes(&mut self) -> Option<Token> {
        let votes = self.notes.votes.take()?;
        self.notes.forced = false;
        self.act(Action::Keep);
        Some(votes)
    }
    pub(crate) fn untidy(&mut self) {
        (self.votes.tidy, self.votes.tidy_at) = (false, self.votes.tidy_at.min(self.now + 5_000));
    }
}
