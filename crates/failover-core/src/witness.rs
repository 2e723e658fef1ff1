//! The decision of a witness, which `mfs-witness` and the simulator share. The entry point is
//! [`decide_vote`].

use crate::checkpoint::MasterReport;
use crate::messages::{RequestContext, WitnessVerb};

/// How far a witness raises its revision when it has lost its state. The other master may remember
/// a higher revision than the one that revealed the loss, and must not find the witness rolled back
/// again after its recovery.
const REVISION_GAP_AFTER_LOSS: u64 = 1 << 20;

/// What a witness keeps on its disk. `Node` identifies a master, and `Token` one of its claims.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WitnessRecord<Node, Token> {
    /// The master that holds the vote, and the token of its claim.
    pub vote: Option<(Node, Token)>,
    /// Grows with every change of this record. The masters remember it, so they notice a witness
    /// that was restored from a snapshot.
    pub revision: u64,
    /// The witness may have forgotten a vote, and gives none until a master has brought it up to
    /// date.
    pub abstains: bool,
}

impl<Node, Token> WitnessRecord<Node, Token> {
    /// The record of a witness that is known to have given no vote.
    pub const UNUSED: Self = WitnessRecord { vote: None, revision: 0, abstains: false };
    /// Stands for a record that exists, but whose content is lost.
    pub const DAMAGED: Self = WitnessRecord { vote: None, revision: 0, abstains: true };
}

/// A master's request to a witness.
#[derive(Clone, Copy, Debug)]
pub struct VoteRequest<Node, Token> {
    pub node: Node,
    pub verb: WitnessVerb,
    pub token: Token,
    /// `None` for a master of a release without checkpoints and revisions.
    pub context: Option<RequestContext>,
}

/// A witness's answer to a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WitnessVerdict {
    Granted,
    Refused,
    /// The witness has lost its state, and counts as absent.
    Abstained,
}

/// The result of [`decide_vote`].
#[derive(Clone, Copy, Debug)]
pub struct WitnessDecision<Node, Token> {
    pub verdict: WitnessVerdict,
    /// The witness's record after the request.
    pub record: WitnessRecord<Node, Token>,
    /// Whether the record must be on disk before the witness answers.
    pub must_write: bool,
}

/// Decides a request, given the witness's `stored` record, if it has one, and the last report that
/// it knows of the requesting master.
///
/// `is_newer_token(a, b)` tells whether the claim `a` is known to be later than the claim `b` of
/// the same master.
pub fn decide_vote<Node: Copy + Eq, Token: Copy + Eq>(
    stored: Option<WitnessRecord<Node, Token>>,
    known_report: MasterReport,
    request: VoteRequest<Node, Token>,
    is_newer_token: impl Fn(Token, Token) -> bool,
) -> WitnessDecision<Node, Token> {
    // A master of an older release cannot bring a witness up to date, so for it a missing record
    // still means that nobody has the vote.
    let before = stored.unwrap_or(WitnessRecord::UNUSED);
    let mut record = before;
    if let Some(context) = request.context
        && has_lost_state(stored, context)
    {
        let highest_revision = record.revision.max(context.known_revision);
        let revision = highest_revision.saturating_add(REVISION_GAP_AFTER_LOSS);
        record = WitnessRecord { vote: None, revision, abstains: true };
    }

    // A second loss can lead to the same revision as the first, so the request that reveals a loss
    // never ends it.
    let reveals_loss = record != before;
    let recovers_revision = request.context.and_then(|context| context.recovers_revision);
    let is_recovered = !reveals_loss && recovers_revision == Some(record.revision);
    let ends_abstention = is_recovered || request.verb == WitnessVerb::Seize;
    if record.abstains && !ends_abstention {
        return WitnessDecision {
            verdict: WitnessVerdict::Abstained,
            record,
            must_write: reveals_loss,
        };
    }

    let (granted, vote) = apply_request(record.vote, known_report, request, is_newer_token);
    if record.abstains || vote != record.vote {
        let revision = record.revision.saturating_add(1);
        record = WitnessRecord { vote, revision, abstains: false };
    }

    // A repeated claim is written again, because the process that wrote it first may have ended
    // before the record was durable.
    let is_claim =
        matches!(request.verb, WitnessVerb::Claim | WitnessVerb::Hold | WitnessVerb::Seize);
    let must_write = (granted && is_claim) || record != before;

    let verdict = if granted { WitnessVerdict::Granted } else { WitnessVerdict::Refused };
    WitnessDecision { verdict, record, must_write }
}

/// Returns whether the witness's record is missing, damaged, or older than the master remembers.
fn has_lost_state<Node: Eq, Token: Eq>(
    stored: Option<WitnessRecord<Node, Token>>,
    context: RequestContext,
) -> bool {
    let Some(record) = stored else { return true };
    record == WitnessRecord::DAMAGED || record.revision < context.known_revision
}

/// Returns whether a witness with this `vote` grants the request, and its vote afterwards.
fn apply_request<Node: Copy + Eq, Token: Copy + Eq>(
    vote: Option<(Node, Token)>,
    known_report: MasterReport,
    request: VoteRequest<Node, Token>,
    is_newer_token: impl Fn(Token, Token) -> bool,
) -> (bool, Option<(Node, Token)>) {
    let VoteRequest { node, verb, token, context } = request;
    let own_token = vote.filter(|(holder, _)| *holder == node).map(|(_, token)| token);

    // A request that a slow network delivers late must not replace the token of a newer claim.
    let newest_token = own_token.filter(|held| is_newer_token(*held, token)).unwrap_or(token);
    let claimed_vote = Some((node, newest_token));

    let report = context.and_then(|context| context.report);
    let is_rolled_back = report.is_some_and(|report| known_report.contradicts(report));
    let may_claim = own_token.is_some() || (vote.is_none() && !is_rolled_back);

    match verb {
        WitnessVerb::Get | WitnessVerb::ReportInSync => (true, vote),
        WitnessVerb::Seize => (true, claimed_vote),
        WitnessVerb::Claim | WitnessVerb::Hold if may_claim => (true, claimed_vote),
        WitnessVerb::Claim | WitnessVerb::Hold => (false, vote),
        WitnessVerb::Release if own_token == Some(token) => (true, None),
        WitnessVerb::Release => (own_token.is_none(), vote),
    }
}

#[cfg(test)]
mod tests {
    use super::WitnessVerdict::{Abstained, Granted, Refused};
    use super::*;

    type Record = WitnessRecord<char, u8>;

    /// Decides one request, stores the result in `record`, and returns the verdict.
    fn ask(
        record: &mut Option<Record>,
        node: char,
        verb: WitnessVerb,
        context: Option<RequestContext>,
    ) -> WitnessVerdict {
        let known_report = MasterReport { witness_epoch: 1, ..MasterReport::default() };
        let decision = decide_vote(
            *record,
            known_report,
            VoteRequest { node, verb, token: 1, context },
            |a, b| a > b,
        );
        if decision.must_write {
            *record = Some(decision.record);
        }
        decision.verdict
    }

    #[test]
    fn a_witness_without_state_abstains_until_this_very_loss_is_recovered() {
        for mut record in [None, Some(Record::DAMAGED)] {
            let plain = RequestContext::default();
            assert_eq!(ask(&mut record, 'a', WitnessVerb::Claim, Some(plain)), Abstained);
            assert_eq!(
                ask(&mut record, 'b', WitnessVerb::Claim, None),
                Abstained,
                "it abstains for older masters too from now on"
            );
            let recovers = |revision| Some(RequestContext { recovers_revision: revision, ..plain });
            assert_eq!(
                ask(&mut record, 'a', WitnessVerb::ReportInSync, recovers(Some(0))),
                Abstained
            );
            let revision = record.map(|record| record.revision);
            assert_eq!(ask(&mut record, 'a', WitnessVerb::Hold, recovers(revision)), Granted);
            assert_eq!(ask(&mut record, 'b', WitnessVerb::Claim, recovers(revision)), Refused);
        }
    }

    #[test]
    fn the_recovery_from_one_loss_does_not_end_the_next() {
        let mut record = None;
        assert_eq!(
            ask(&mut record, 'a', WitnessVerb::Get, Some(RequestContext::default())),
            Abstained
        );
        let recovery = RequestContext {
            recovers_revision: record.map(|record| record.revision),
            ..RequestContext::default()
        };
        assert_eq!(ask(&mut None, 'a', WitnessVerb::ReportInSync, Some(recovery)), Abstained);
    }

    #[test]
    fn a_restored_witness_abstains_for_both_masters_once_one_remembers_a_newer_vote() {
        let mut record = Some(Record { vote: None, revision: 4, abstains: false });
        let remembering =
            |known_revision| Some(RequestContext { known_revision, ..RequestContext::default() });
        assert_eq!(ask(&mut record, 'a', WitnessVerb::Get, remembering(4)), Granted);
        assert_eq!(ask(&mut record, 'a', WitnessVerb::Get, remembering(5)), Abstained);
        assert_eq!(ask(&mut record, 'b', WitnessVerb::Claim, remembering(0)), Abstained);
        assert_eq!(ask(&mut record, 'b', WitnessVerb::Seize, remembering(0)), Granted);
    }

    #[test]
    fn a_master_with_an_older_list_of_witnesses_gets_no_vote() {
        let mut record = Some(Record::UNUSED);
        let with_epoch = |witness_epoch| {
            Some(RequestContext {
                report: Some(MasterReport { witness_epoch, ..MasterReport::default() }),
                ..RequestContext::default()
            })
        };
        assert_eq!(ask(&mut record, 'a', WitnessVerb::Claim, with_epoch(0)), Refused);
        assert_eq!(ask(&mut record, 'a', WitnessVerb::Claim, with_epoch(1)), Granted);
    }

    #[test]
    fn a_master_of_an_older_release_gets_the_vote_of_a_witness_that_never_voted() {
        let mut record = None;
        assert_eq!((ask(&mut record, 'a', WitnessVerb::Get, None), record), (Granted, None));
        assert_eq!(ask(&mut record, 'a', WitnessVerb::Claim, None), Granted);
        assert_eq!(ask(&mut record, 'b', WitnessVerb::Claim, None), Refused);
    }
}
