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
//! [`balanced`] has the extra requests of balanced nodes, which run handlers even as followers.

mod balanced;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{Backoff, BoxFuture, Deadlines, Host};
use catga_journal::{Counted, Journal, Leadership, Role};
use catga_vocabulary::{Fault, FaultCode, NodeName, Offset, Outcome};
use futures_util::future::Either;

use super::{EncodedAnswer, ForwardResponse, RequestBatcher};
use crate::PeerError;
use crate::base::context::leadership_changed;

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

/// The node at which to try a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// This node leads.
    Local,
    /// The named peer leads, as far as this node knows.
    Remote(NodeName),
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

    /// Waits until a leader is known, and returns it. If the last attempt failed under the same leader, this also waits
    /// for the end of the backoff.
    ///
    /// # Errors
    /// The [`Resolution`] that ends the call: this node has applied the effect, or the command has failed.
    pub(crate) async fn next_target(&mut self) -> Result<Target, Resolution> {
        loop {
            // End the call if an earlier attempt was recorded, even though its response has not arrived.
            if let Some(offset) = self.applied_offset().await {
                return Err(Resolution::Applied(offset));
            }
            // Give up if the journal has stopped for good, since this node will then learn of no leader and no effect.
            if let Some(fault) = self.context.journal.failure() {
                return Err(self.conclude(fault).await);
            }
            // Fail early while the log rejects commits. But keep waiting if an earlier attempt may have been recorded,
            // since its outcome may still become known.
            if !self.in_doubt
                && let Some(why) = self.context.journal.unavailable()
            {
                return Err(self.conclude(Fault::new(FaultCode::LogUnavailable, why)).await);
            }
            let now = self.context.host.now();
            if now >= self.until {
                return Err(self.conclude(self.deadline_passed()).await);
            }

            // Read the counter before the leader, so that a change between the two reads ends the wait below.
            let changes = self.context.journal.leadership_changes().get();
            let wait_until = match self.latest_leader() {
                None => self.until,
                // A new leader is tried at once: the failures under the previous leader say nothing about this one.
                Some(leader) if self.last_tried.as_ref() != Some(&leader) => {
                    self.failures = 0;
                    return Ok(self.select(leader));
                }
                Some(leader) if self.retry_at <= now => return Ok(self.select(leader)),
                Some(_) => self.retry_at.min(self.until),
            };
            self.wait_for_change(changes, wait_until).await?;
        }
    }

    /// The leader according to the local journal, or according to `hint`, which a peer has named in a `NotLeader`
    /// response. The hint wins if it is from a later term, or if it is from the same term and the journal knows no
    /// leader.
    fn latest_leader(&self) -> Option<Leader> {
        let Leadership { term, role, leader } = self.context.journal.leadership();
        let this_node = self.context.node;
        if role == Role::Leader {
            return Some(Leader { term, node: this_node.clone() });
        }

        let known = leader.map(|node| Leader { term, node });
        let latest = match self.hint.clone() {
            Some(hint) if hint.term > term || (hint.term == term && known.is_none()) => Some(hint),
            _ => known,
        };
        // This node counts as the leader only once its journal reports that role, whatever a peer says.
        latest.filter(|leader| leader.node != *this_node)
    }

    /// Makes `leader` the target of the next attempt.
    fn select(&mut self, leader: Leader) -> Target {
        let target = if leader.node == *self.context.node {
            Target::Local
        } else {
            Target::Remote(leader.node.clone())
        };
        self.last_tried = Some(leader);
        target
    }

    /// Waits until the counter of leadership changes passes `changes`, or until the time `until`.
    ///
    /// # Errors
    /// [`Resolution::Applied`] if this node applies the effect meanwhile.
    async fn wait_for_change(
        &mut self,
        changes: Offset,
        until: Duration,
    ) -> Result<(), Resolution> {
        let context = self.context;
        let applied = &mut self.applied;
        let mut changed = pin!(leadership_changed(context.journal, changes));
        let applied_or_changed = poll_fn(|cx| {
            if let Poll::Ready(offset) = pin!(&mut *applied).poll(cx) {
                return Poll::Ready(Err(Resolution::Applied(offset)));
            }
            changed.as_mut().poll(cx).map(Ok)
        });
        context.deadlines.by(until, applied_or_changed).await.unwrap_or(Ok(()))
    }

    #[cold]
    fn deadline_passed(&self) -> Fault {
        if self.in_doubt {
            let message = format!(
                "the deadline passed while it was unknown whether the command was executed ({}); \
                 retry it with the same id or key (`Idempotency-Key` over HTTP)",
                self.last_error
            );
            return Fault::new(FaultCode::DeadlineInDoubt, message);
        }
        let message = format!(
            "the deadline passed before a leader accepted the command ({}); it was not executed",
            self.last_error
        );
        Fault::new(FaultCode::DeadlineBeforeStart, message)
    }

    /// Sends `request` to the leader `to`. Returns the answer, or `None` if the command must be tried again.
    ///
    /// # Errors
    /// The [`Resolution`] that ends the call: this node has applied the effect, or the command has failed.
    pub(crate) async fn send(
        &mut self,
        to: &NodeName,
        request: Bytes,
    ) -> Result<Option<EncodedAnswer>, Resolution> {
        let context = self.context;
        self.is_running = false;
        let pending = if self.send_alone {
            Either::Left(context.requests.send_alone(to, request, self.until))
        } else {
            Either::Right(context.requests.send(to, request, self.until))
        };

        match self.wait_for_response(to, pending).await? {
            Ok(bytes) => match self.handle_response(to, bytes) {
                Ok(answer) => return Ok(answer),
                Err(fault) => return Err(self.conclude(fault).await),
            },
            Err(PeerError::NotSent(why)) => {
                self.retry(
                    Outcome::NotExecuted,
                    format!("the request was not sent to {to}: {why}"),
                );
            }
            Err(PeerError::Unknown(why)) => {
                self.retry(Outcome::Unknown, format!("{to} did not answer: {why}"));
            }
            Err(PeerError::TimedOut) => {
                self.retry(Outcome::Unknown, format!("{to} did not answer in time"));
            }
        }
        Ok(None)
    }

    /// Waits for the `pending` response of the node `to`. Gives up at the deadline, or when another leader is elected:
    /// a leader that was cut off may never respond.
    ///
    /// # Errors
    /// [`Resolution::Applied`] if this node applies the effect before the response arrives.
    async fn wait_for_response(
        &mut self,
        to: &NodeName,
        mut pending: impl Future<Output = Result<Bytes, PeerError>> + Unpin,
    ) -> Result<Result<Bytes, PeerError>, Resolution> {
        let context = self.context;
        let mut superseded = pin!(superseded(context, self.last_tried.clone()));
        let applied = &mut self.applied;
        let first_ready = poll_fn(|cx| {
            // The response is polled first: it carries the answer, which must otherwise be read from the journal.
            if let Poll::Ready(response) = pin!(&mut pending).poll(cx) {
                return Poll::Ready(Ok(response));
            }
            if let Poll::Ready(offset) = pin!(&mut *applied).poll(cx) {
                return Poll::Ready(Err(Resolution::Applied(offset)));
            }
            superseded.as_mut().poll(cx).map(|()| {
                let why = format!("another leader has replaced {to}");
                Ok(Err(PeerError::Unknown(why)))
            })
        });
        context.deadlines.by(self.until, first_ready).await.unwrap_or(Ok(Err(PeerError::TimedOut)))
    }

    /// Returns the answer in a response, or schedules a retry and returns `None`.
    ///
    /// # Errors
    /// The fault in the response, if the peer allows no retry.
    fn handle_response(
        &mut self,
        from: &NodeName,
        bytes: Bytes,
    ) -> Result<Option<EncodedAnswer>, Fault> {
        match ForwardResponse::decode(bytes) {
            Ok(ForwardResponse::Completed(answer)) => return Ok(Some(answer)),
            Ok(ForwardResponse::Failed { fault, retry: false }) => return Err(fault),
            Ok(ForwardResponse::Failed { fault, retry: true }) => {
                self.retry(fault.outcome(), format!("{from} failed: {}", fault.message()));
            }
            // The request was sent alone, not in a batch, so the peer should have waited for the command to finish. It
            // has not, so back off, or this would be a busy loop.
            Ok(ForwardResponse::Running) if self.send_alone => {
                let error = format!("{from} still runs it and did not wait for its end");
                self.retry(Outcome::Unknown, error);
            }
            Ok(ForwardResponse::Running) => {
                self.in_doubt = true;
                self.send_alone = true;
                self.is_running = true;
                self.last_error = format!("{from} still runs it");
                // No backoff: the next request only waits for the running command, and adds no work at the peer.
                self.retry_at = Duration::ZERO;
            }
            Ok(ForwardResponse::NotLeader { term, leader }) => self.redirected(from, term, leader),
            // After a response that makes no sense, the command may or may not have run.
            Ok(_) => {
                let error = format!("the response of {from} belongs to another request");
                self.retry(Outcome::Unknown, error);
            }
            Err(why) => {
                let error = format!("cannot decode the response of {from}: {why}");
                self.retry(Outcome::Unknown, error);
            }
        }
        Ok(None)
    }

    /// Schedules a retry after `from` has responded that it does not lead in `term`. Keeps the `leader` that the
    /// response names as a hint, unless this call already has a hint of the same or a later term.
    fn redirected(&mut self, from: &NodeName, term: u64, leader: Option<NodeName>) {
        self.retry(Outcome::NotExecuted, format!("{from} does not lead in term {term}"));
        let is_newer = self.hint.as_ref().is_none_or(|hint| hint.term < term);
        if is_newer && let Some(node) = leader {
            self.hint = Some(Leader { term, node });
        }
    }
}

/// Resolves once this node knows a newer leader than `called`, which was the leader at the time of the request.
///
/// Another node in the same term also counts as newer, because a candidate can still replace the first elected leader
/// of a term.
async fn superseded(context: ForwardContext<'_>, called: Option<Leader>) {
    loop {
        // Read the counter before the leader, so that a change between the two reads ends the wait below.
        let changes = context.journal.leadership_changes().get();
        let Leadership { term, leader, .. } = context.journal.leadership();
        let is_newer = |node: &NodeName| {
            called.as_ref().is_none_or(|called| {
                term > called.term || (term == called.term && *node != called.node)
            })
        };
        if leader.as_ref().is_some_and(is_newer) {
            return;
        }
        leadership_changed(context.journal, changes).await;
    }
}
