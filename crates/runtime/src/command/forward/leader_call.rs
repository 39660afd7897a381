//! Retries one request at the leader, across failovers, until the outcome is known or the deadline passes.
//!
//! The code that uses a [`LeaderCall`] drives the loop: it asks for the next target, makes an attempt there, and
//! repeats. For a command, that code is `Router::route` in `command/durable/routing.rs`.
//!
//! | state | event | next state |
//! |---|---|---|
//! | choosing | a new leader is known, or the backoff at the same leader ends | attempting |
//! | choosing | the deadline passes, or the journal fails | failed |
//! | choosing | the journal is unavailable, and no attempt is in doubt | failed |
//! | attempting | the answer arrives | answered |
//! | attempting | the request was not sent, or the receiver does not lead | choosing |
//! | attempting | the response is lost, the command is still running, or the leader changes | choosing, in doubt |
//! | attempting | a fault that allows a retry | choosing; in doubt if the fault's outcome is unknown |
//! | attempting | any other fault | failed |
//! | choosing, attempting | this node applies the effect | applied |
//!
//! "In doubt" means that an attempt may have been recorded, or may still be. A call that fails while in doubt reports
//! the outcome `Unknown`. "Applied" and "failed" are the two cases of a [`Resolution`].
//!
//! This file holds the state of a call. The submodules add the steps:
//!
//! 1. [`target`] chooses the node for the next attempt.
//! 2. [`send`] makes one attempt at a peer, and interprets the response.
//! 3. [`balanced`] has the extra requests of balanced nodes, which run handlers even as followers.

mod balanced;
mod send;
mod target;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use catga_host::{Backoff, BoxFuture, Deadlines, Host};
use catga_journal::{Counted, Journal, Leadership};
use catga_vocabulary::{Fault, FaultCode, NodeName, Offset, Outcome};
use futures_util::future::Either;

use super::RequestBatcher;

pub(crate) use self::target::Target;

/// The delays between attempts at the same leader: short, so that a command continues soon after a failover.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100));

/// The handles needed to find the leader and send requests to it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ForwardContext<'a> {
    /// The name of this node.
    pub(crate) node: &'a NodeName,
    pub(crate) host: &'a dyn Host,
    pub(crate) journal: &'a dyn Journal,
    pub(crate) requests: &'a Arc<RequestBatcher>,
    pub(crate) deadlines: &'a Deadlines,
}

/// The attempts to get one command or effect to the leader.
///
/// All attempts have the same message id, so the journal records at most one of them. The outcome of an attempt in
/// doubt becomes known through the response to a later attempt, or when this node applies the effect.
pub(crate) struct LeaderCall<'a> {
    context: ForwardContext<'a>,
    /// The deadline, on the host's clock.
    until: Duration,
    /// Resolves to the effect's offset once this node has applied the effect. `Left` is the journal's own future.
    /// [`behind_leader`](Self::behind_leader) replaces it with `Right`, which also waits until the leader has applied
    /// the effect.
    applied: Either<Counted, BoxFuture<'a, Offset>>,
    /// `None` unless `behind_leader` was called. The cell is filled with the offset as soon as this node has applied
    /// the effect, even if `applied` is still waiting for the leader.
    applied_locally: Option<Arc<OnceLock<Offset>>>,
    /// True if an attempt may have been recorded, or may still be.
    in_doubt: bool,
    /// The latest leader that a peer has named in a `NotLeader` response.
    hint: Option<Leader>,
    /// The leader at the time of the last attempt.
    last_tried: Option<Leader>,
    /// How many attempts have failed since `last_tried` last changed. The backoff grows with this number.
    failures: u32,
    /// The end of the backoff, on the host's clock. It does not apply to a new leader.
    retry_at: Duration,
    /// True once a peer has responded `Running`, meaning that the command has not finished yet. Later requests are then
    /// sent outside a batch, because the receiver waits only briefly for the commands of a batch.
    send_alone: bool,
    /// True if the response to the last attempt was the first `Running` of this call. The same peer should then be
    /// asked again.
    is_running: bool,
    /// Why the last attempt failed; quoted in the fault when the deadline passes.
    last_error: String,
}

/// A node, and the term in which it leads.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Leader {
    term: u64,
    node: NodeName,
}

/// How a [`LeaderCall`] ended without an answer from a peer.
///
/// The steps of a call return a `Resolution` as their error, so that `?` leaves the retry loop on success as well as on
/// failure.
pub(crate) enum Resolution {
    /// This node has applied the effect at this offset, so the call has succeeded.
    Applied(Offset),
    Failed(Fault),
}

impl Resolution {
    pub(crate) fn into_result(self) -> Result<Offset, Fault> {
        match self {
            Self::Applied(offset) => Ok(offset),
            Self::Failed(fault) => Err(fault),
        }
    }
}

/// True if the command should be retried at the next leader after its commit on this node failed with `fault`.
pub(crate) fn is_retried_at_leader(fault: &Fault) -> bool {
    matches!(fault.code(), FaultCode::NotLeader | FaultCode::InDoubt)
}

impl<'a> LeaderCall<'a> {
    /// Begins a call with the deadline `until`. `applied` is the future that [`Journal::counted`] returns for the
    /// call's message id.
    pub(crate) fn new(context: ForwardContext<'a>, applied: Counted, until: Duration) -> Self {
        Self {
            context,
            until,
            applied: Either::Left(applied),
            applied_locally: None,
            in_doubt: false,
            hint: None,
            last_tried: None,
            failures: 0,
            retry_at: Duration::ZERO,
            send_alone: false,
            is_running: false,
            last_error: "no leader was known".to_owned(),
        }
    }

    /// True if an attempt may have been recorded, or may still be.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.in_doubt
    }

    /// Marks the call as in doubt if the outcome of `fault` is unknown.
    pub(crate) fn note_doubt(&mut self, fault: &Fault) {
        self.in_doubt |= fault.outcome() == Outcome::Unknown;
    }

    /// Schedules a retry after an attempt on this node ended in a `fault` that [is retried](is_retried_at_leader).
    pub(crate) fn failed_locally(&mut self, fault: &Fault) {
        self.note_doubt(fault);
        self.last_error = fault.message().to_owned();

        // A leader makes its first attempt without `next_target`, so `last_tried` may not name this node yet.
        let Leadership { term, .. } = self.context.journal.leadership();
        let this_node = Leader { term, node: self.context.node.clone() };
        if self.last_tried.as_ref() != Some(&this_node) {
            self.last_tried = Some(this_node);
            self.failures = 0;
        }
        self.back_off();
    }

    /// Ends the call with `fault`, unless this node has applied the effect. The fault gets the outcome `Unknown` if an
    /// earlier attempt is in doubt.
    pub(crate) async fn conclude(&mut self, fault: Fault) -> Resolution {
        if let Some(offset) = self.applied_offset().await {
            return Resolution::Applied(offset);
        }
        if let Some(offset) = self.applied_locally.as_ref().and_then(|cell| cell.get().copied()) {
            // The effect is recorded, so the call succeeds even if the leader does not apply it before the deadline.
            let _ = self.context.deadlines.by(self.until, &mut self.applied).await;
            return Resolution::Applied(offset);
        }
        let fault = if self.in_doubt { fault.with_outcome(Outcome::Unknown) } else { fault };
        Resolution::Failed(fault)
    }

    /// Polls `applied` once, and returns the offset of the effect if it is ready. Never waits.
    async fn applied_offset(&mut self) -> Option<Offset> {
        let applied = &mut self.applied;
        poll_fn(|cx| match pin!(&mut *applied).poll(cx) {
            Poll::Ready(offset) => Poll::Ready(Some(offset)),
            Poll::Pending => Poll::Ready(None),
        })
        .await
    }

    /// Schedules a retry after an attempt failed with `error`. `outcome` says whether the attempt may be recorded
    /// nevertheless.
    fn retry(&mut self, outcome: Outcome, error: String) {
        let in_doubt = outcome == Outcome::Unknown;
        tracing::debug!(error, in_doubt, "retrying a forwarded command");
        self.in_doubt |= in_doubt;
        self.last_error = error;
        self.back_off();
    }

    /// Sets the time of the next attempt at the same leader, with jitter.
    fn back_off(&mut self) {
        let host = self.context.host;
        self.retry_at = host.now().saturating_add(BACKOFF.delay(self.failures, host.random()));
        self.failures += 1;
    }
}
