use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catga_engine::{Effect, Entry, Verdict};
use catga_vocabulary::{Fault, Offset};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::faults;
use crate::{Arrivals, Committed, EntryTimes};

/// The maximum size of all entries in doubt together.
const DOUBTFUL_BYTES_MAX: usize = 64 << 20;

/// Receives the verdict on one effect.
pub(super) type VerdictSender = oneshot::Sender<Result<Committed, Fault>>;

/// An entry that this replica proposed.
#[derive(Debug)]
pub(super) struct Proposal {
    /// The encoded entry, by which a delivered one is recognized.
    pub(super) bytes: Bytes,
    /// Kept decoded, so that this node need not decode its own entries.
    pub(super) entry: Entry,
    /// In the order of the entry's effects.
    pub(super) senders: Vec<VerdictSender>,
    /// When it was passed to the log, if entries are timed.
    pub(super) appended: Option<Duration>,
}

/// Identifies a proposal while it is pending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProposalId(u64);

#[derive(Debug)]
struct PendingProposal {
    proposal_id: ProposalId,
    /// True if the append ended in doubt.
    doubtful: bool,
    proposal: Proposal,
}

/// The pending proposals of this replica, oldest first.
///
/// A queue and not a map: there are only a few, and the next entry to be applied is nearly always
/// the first.
#[derive(Debug, Default)]
pub(super) struct Proposals {
    queue: Mutex<ProposalQueue>,
    answered: AtomicU64,
    /// See [`take_callers`](Self::take_callers).
    callers: AtomicUsize,
    /// The effects that are queued for the next proposals.
    pub(super) arrivals: Arrivals,
}

#[derive(Debug, Default)]
struct ProposalQueue {
    proposals: VecDeque<PendingProposal>,
    last: u64,
    /// True once no entry will be applied any more.
    ended: bool,
}

impl Proposals {
    /// Registers an entry that is about to be appended.
    pub(super) fn register(&self, proposal: Proposal) -> ProposalId {
        let mut queue = self.queue.lock();
        queue.last += 1;
        let proposal_id = ProposalId(queue.last);
        queue.proposals.push_back(PendingProposal { proposal_id, doubtful: false, proposal });
        proposal_id
    }

    pub(super) fn len(&self) -> usize {
        self.queue.lock().proposals.len()
    }

    /// Takes the proposal with these bytes, which was delivered; none if another node proposed the
    /// entry.
    ///
    /// Entries with equal bytes have equal effects, so either proposal serves for both.
    pub(super) fn take(&self, bytes: &Bytes) -> Option<Proposal> {
        let mut queue = self.queue.lock();
        let mut proposals = queue.proposals.iter();
        let index = proposals.position(|pending| is_equal(&pending.proposal.bytes, bytes))?;
        let proposal = queue.proposals.remove(index)?.proposal;
        self.answered.fetch_add(proposal.senders.len() as u64, Ordering::Relaxed);
        // Counted before the verdicts are sent, so that no caller counts twice.
        self.callers.store(proposal.senders.len() + self.arrivals.queued(), Ordering::Relaxed);
        Some(proposal)
    }

    /// The effects of the last delivered proposal plus those that were queued then. Zero if none
    /// was delivered since the last call.
    pub(super) fn take_callers(&self) -> usize {
        self.callers.swap(0, Ordering::Relaxed)
    }

    /// The number of effects in all proposals that were delivered. It includes an effect before its
    /// caller has the verdict.
    pub(super) fn answered(&self) -> u64 {
        self.answered.load(Ordering::Relaxed)
    }

    /// Completes the commits of a rejected entry with `fault`.
    pub(super) fn reject(&self, proposal_id: ProposalId, fault: &Fault) {
        let mut queue = self.queue.lock();
        let mut proposals = queue.proposals.iter();
        let index = proposals.position(|pending| pending.proposal_id == proposal_id);
        let pending = index.and_then(|index| queue.proposals.remove(index));
        drop(queue);
        reject_all(pending.map(|pending| pending.proposal.senders).unwrap_or_default(), fault);
    }

    /// Marks an entry as in doubt, and keeps its commits pending. Beyond `max` such commits, the oldest fail.
    pub(super) fn keep_in_doubt(&self, proposal_id: ProposalId, max: usize) {
        let mut queue = self.queue.lock();
        if queue.ended {
            drop(queue);
            return self.reject(proposal_id, &faults::in_doubt("the append ended in doubt"));
        }
        let mut count = 0;
        let mut bytes = 0;
        // Proposals whose callers are gone are dropped. Appends rarely end in doubt, so a full scan is cheap.
        queue.proposals.retain_mut(|pending| {
            pending.doubtful |= pending.proposal_id == proposal_id;
            let waited_for = pending.proposal.senders.iter().any(|sender| !sender.is_closed());
            if pending.doubtful && waited_for {
                count += pending.proposal.senders.len();
                bytes += pending.proposal.bytes.len();
            }
            waited_for || !pending.doubtful
        });
        let mut evicted = Vec::new();
        while (count > max || bytes > DOUBTFUL_BYTES_MAX)
            && let Some(index) = queue.proposals.iter().position(|pending| pending.doubtful)
            && let Some(pending) = queue.proposals.remove(index)
        {
            count -= pending.proposal.senders.len();
            bytes -= pending.proposal.bytes.len();
            evicted.extend(pending.proposal.senders);
        }
        drop(queue);
        let fault = faults::in_doubt("too many commits are in doubt to wait for this one");
        reject_all(evicted, &fault);
    }

    /// After a snapshot was installed: completes the commits whose effects it contains, at the
    /// offset that `offset_of` returns. The others keep waiting, since they may have conflicted or
    /// may still be applied.
    pub(super) fn complete_known(
        &self,
        applied: Offset,
        offset_of: impl Fn(&Effect) -> Option<Offset>,
    ) {
        let mut known = Vec::new();
        for PendingProposal { proposal, .. } in &mut self.queue.lock().proposals {
            for (effect, sender) in proposal.entry.effects.iter().zip(&mut proposal.senders) {
                if let Some(of) = offset_of(effect) {
                    // Replaced and not removed, since verdicts are matched by position.
                    let (unused, _) = oneshot::channel();
                    known.push((of, std::mem::replace(sender, unused)));
                }
            }
        }
        for (of, sender) in known {
            // The receiver is gone if the caller dropped the commit.
            let _ = sender.send(Ok(Committed::new(Verdict::Duplicate { of }, applied)));
        }
    }

    /// Completes all commits as in doubt, since no entry will be applied any more.
    pub(super) fn end(&self) {
        let mut queue = self.queue.lock();
        queue.ended = true;
        let proposals = std::mem::take(&mut queue.proposals);
        drop(queue);
        let fault = faults::in_doubt("the journal stopped before the effect was applied");
        for pending in proposals {
            reject_all(pending.proposal.senders, &fault);
        }
    }
}

/// True if the bytes are equal. Most logs deliver the buffer that was appended, so the pointers
/// match.
fn is_equal(left: &Bytes, right: &Bytes) -> bool {
    left.len() == right.len() && (left.as_ptr() == right.as_ptr() || left == right)
}

/// Completes the commits of an applied entry, in order.
pub(super) fn send_verdicts(
    senders: Vec<VerdictSender>,
    verdicts: &[Verdict],
    applied: Offset,
    times: Option<&Arc<EntryTimes>>,
) {
    for (sender, verdict) in senders.into_iter().zip(verdicts) {
        // The receiver is gone if the caller dropped the commit.
        let _ = sender.send(Ok(Committed { verdict: *verdict, applied, times: times.cloned() }));
    }
}

/// Completes all commits with `fault`.
pub(super) fn reject_all(senders: Vec<VerdictSender>, fault: &Fault) {
    for sender in senders {
        let _ = sender.send(Err(fault.clone()));
    }
}
