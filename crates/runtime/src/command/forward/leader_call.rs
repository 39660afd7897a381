//! The attempts of one call at the leader. Failed attempts go in; the next target, or the final result, comes out.

mod balanced;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use catga_core::{Fault, FaultCode, NodeName, Offset, Outcome};
use catga_host::{Backoff, BoxFuture, Deadlines, Host};
use catga_journal::{Counted, Journal, Leadership, Role};
use futures_util::future::Either;

use super::{EncodedAnswer, ForwardResponse, RequestBatcher};
use crate::PeerError;
use crate::base::context::leadership_changed;

pub(crate) use self::balanced::NextStep;

const LOG_TARGET: &str = "catga_runtime::command::forward::leader_call";

/// The delays between attempts at the same leader: short, so that a command continues soon after a failover.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100));

/// The handles needed to find the leader and send requests to it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ForwardContext<'a> {
    pub(crate) node: &'a NodeName,
    pub(crate) host: &'a dyn Host,
    pub(crate) journal: &'a dyn Journal,
    pub(crate) requests: &'a Arc<RequestBatcher>,
    pub(crate) deadlines: &'a Deadlines,
}

/// Sends one command to the leader, and to the next one after a failover, until the deadline.
///
/// All attempts have the same id. An attempt in doubt is resolved by the response to a later one or
/// when this node applies the effect.
pub(crate) struct LeaderCall<'a> {
    context: ForwardContext<'a>,
    /// The deadline, on the host's clock.
    until: Duration,
    /// Ready when this node has applied the effect.
    applied: Either<Counted, BoxFuture<'a, Offset>>,
    /// On a balanced node, the offset of the applied effect while `applied` still waits for the leader.
    counted_at: Option<Arc<OnceLock<Offset>>>,
    /// True if an attempt may have been recorded, or may still be.
    in_doubt: bool,
    /// The leader that a peer named.
    hint: Option<Leader>,
    last_tried: Option<Leader>,
    /// Failed attempts at `last_tried`.
    failures: u32,
    retry_at: Duration,
    /// True if the command is already running remotely. It is then resent outside a batch, to wait for its answer.
    send_alone: bool,
    /// True if the last response was `Running`.
    is_running: bool,
    last_error: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Leader {
    term: u64,
    node: NodeName,
}

/// The node at which to try a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Local,
    Remote(NodeName),
}

/// How a [`LeaderCall`] ended without an answer from the leader: this node has applied the effect at the offset,
/// or the command has failed.
pub(crate) type Resolution = Result<Offset, Fault>;

/// True if a command is tried again, at the next leader, after its commit on this node ended in `fault`.
pub(crate) fn is_retried_at_leader(fault: &Fault) -> bool {
    matches!(fault.code(), FaultCode::NotLeader | FaultCode::InDoubt)
}

impl<'a> LeaderCall<'a> {
    pub(crate) fn new(context: ForwardContext<'a>, applied: Counted, until: Duration) -> Self {
        Self {
            context,
            until,
            applied: Either::Left(applied),
            counted_at: None,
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

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.in_doubt
    }

    /// Notes that an attempt on this node ended in `fault`, which [is retried](is_retried_at_leader).
    pub(crate) fn failed_locally(&mut self, fault: &Fault) {
        self.in_doubt |= fault.outcome() == Outcome::Unknown;
        self.last_error = fault.message().to_owned();
        let Leadership { term, .. } = self.context.journal.leadership();
        let local = Leader { term, node: self.context.node.clone() };
        if self.last_tried.as_ref() != Some(&local) {
            (self.last_tried, self.failures) = (Some(local), 0);
        }
        self.back_off();
    }

    /// Marks the call as in doubt if the outcome of `fault` is unknown.
    pub(crate) fn note_doubt(&mut self, fault: &Fault) {
        self.in_doubt |= fault.outcome() == Outcome::Unknown;
    }

    /// Ends the call in `fault`, unless this node has applied the effect. The outcome is `Unknown` if an earlier
    /// attempt is in doubt.
    pub(crate) async fn conclude(&mut self, fault: Fault) -> Resolution {
        if let Some(offset) = self.applied_offset().await {
            return Ok(offset);
        }
        if let Some(offset) = self.counted_at.as_ref().and_then(|it| it.get().copied()) {
            let _ = self.context.deadlines.by(self.until, &mut self.applied).await;
            return Ok(offset);
        }
        Err(if self.in_doubt { fault.with_outcome(Outcome::Unknown) } else { fault })
    }

    /// Waits for a leader, and after a failed attempt for the end of the backoff.
    ///
    /// # Errors
    /// When this node has applied the effect, or the command has failed.
    pub(crate) async fn next_target(&mut self) -> Result<Target, Resolution> {
        loop {
            if let Some(offset) = self.applied_offset().await {
                return Err(Ok(offset));
            }
            if let Some(fault) = self.context.journal.failure() {
                return Err(self.conclude(fault).await);
            }
            // A command in doubt keeps waiting, since its outcome may still become known.
            if !self.in_doubt
                && let Some(why) = self.context.journal.unavailable()
            {
                return Err(self.conclude(Fault::new(FaultCode::LogUnavailable, why)).await);
            }
            let now = self.context.host.now();
            if now >= self.until {
                return Err(self.conclude(self.deadline_passed()).await);
            }
            // Read before the leader, so that no change in between is missed.
            let changes = self.context.journal.leadership_changes().get();
            let wait_until = match self.leader() {
                None => self.until,
                Some(leader) if self.last_tried.as_ref() != Some(&leader) => {
                    self.failures = 0;
                    return Ok(self.select(leader));
                }
                Some(leader) if self.retry_at <= now => return Ok(self.select(leader)),
                Some(_) => self.retry_at.min(self.until),
            };
            self.wait(changes, wait_until).await?;
        }
    }

    /// The leader of the latest term that this node or a peer knows.
    fn leader(&self) -> Option<Leader> {
        let Leadership { term, role, leader } = self.context.journal.leadership();
        let own = self.context.node;
        if role == Role::Leader {
            return Some(Leader { term, node: own.clone() });
        }
        let known = leader.map(|node| Leader { term, node });
        let hint = self.hint.clone().filter(|hint| known.is_none() || hint.term > term);
        let hint = hint.filter(|hint| hint.term >= term);
        // If a peer names this node, its own journal must confirm that first.
        hint.or(known).filter(|leader| leader.node != *own)
    }

    fn select(&mut self, leader: Leader) -> Target {
        let target = match leader.node == *self.context.node {
            true => Target::Local,
            false => Target::Remote(leader.node.clone()),
        };
        self.last_tried = Some(leader);
        target
    }

    async fn applied_offset(&mut self) -> Option<Offset> {
        let applied = &mut self.applied;
        poll_fn(|cx| match pin!(&mut *applied).poll(cx) {
            Poll::Ready(offset) => Poll::Ready(Some(offset)),
            Poll::Pending => Poll::Ready(None),
        })
        .await
    }

    /// Waits until leadership has changed more than `changes` times, or until `until`.
    async fn wait(&mut self, changes: Offset, until: Duration) -> Result<(), Resolution> {
        let context = self.context;
        let applied = &mut self.applied;
        let mut changed = pin!(leadership_changed(context.journal, changes));
        let either = poll_fn(|cx| {
            if let Poll::Ready(offset) = pin!(&mut *applied).poll(cx) {
                return Poll::Ready(Err(Ok(offset)));
            }
            changed.as_mut().poll(cx).map(Ok)
        });
        context.deadlines.by(until, either).await.unwrap_or(Ok(()))
    }

    /// Sends `request` to the leader `to`; returns none if the command must be tried again.
    ///
    /// # Errors
    /// When this node has applied the effect, or the command has failed.
    pub(crate) async fn send(
        &mut self,
        to: &NodeName,
        request: Bytes,
    ) -> Result<Option<EncodedAnswer>, Resolution> {
        let context = self.context;
        self.is_running = false;
        let call = match self.send_alone {
            true => Either::Left(context.requests.send_alone(to, request, self.until)),
            false => Either::Right(context.requests.send(to, request, self.until)),
        };
        match self.exchange(to, call).await? {
            Ok(bytes) => match self.handle_response(to, bytes) {
                Ok(answer) => return Ok(answer),
                Err(fault) => return Err(self.conclude(fault).await),
            },
            Err(PeerError::NotSent(why)) => {
                self.retry(false, format!("the request was not sent to {to}: {why}"));
            }
            Err(PeerError::Unknown(why)) => {
                self.retry(true, format!("{to} did not answer: {why}"));
            }
            Err(PeerError::TimedOut) => self.retry(true, format!("{to} did not answer in time")),
        }
        Ok(None)
    }

    /// Waits for the response of `to` until the deadline, or until another leader is elected.
    ///
    /// # Errors
    /// When this node has applied the effect.
    async fn exchange(
        &mut self,
        to: &NodeName,
        mut call: impl Future<Output = Result<Bytes, PeerError>> + Unpin,
    ) -> Result<Result<Bytes, PeerError>, Resolution> {
        let context = self.context;
        let mut superseded = pin!(superseded(context, self.last_tried.clone()));
        let applied = &mut self.applied;
        let response = poll_fn(|cx| {
            if let Poll::Ready(response) = pin!(&mut call).poll(cx) {
                return Poll::Ready(Ok(response));
            }
            if let Poll::Ready(offset) = pin!(&mut *applied).poll(cx) {
                return Poll::Ready(Err(Ok(offset)));
            }
            superseded.as_mut().poll(cx).map(|()| {
                let why = format!("another leader was elected before {to} answered");
                Ok(Err(PeerError::Unknown(why)))
            })
        });
        context.deadlines.by(self.until, response).await.unwrap_or_else(|_| {
            Ok(Err(PeerError::Unknown(format!("{to} did not answer before the deadline"))))
        })
    }

    fn handle_response(
        &mut self,
        from: &NodeName,
        bytes: Bytes,
    ) -> Result<Option<EncodedAnswer>, Fault> {
        match ForwardResponse::decode(bytes) {
            Ok(ForwardResponse::Completed(answer)) => return Ok(Some(answer)),
            Ok(ForwardResponse::Failed { fault, retry: false }) => return Err(fault),
            Ok(ForwardResponse::Failed { fault, retry: true }) => {
                let in_doubt = fault.outcome() == Outcome::Unknown;
                self.retry(in_doubt, format!("{from} failed: {}", fault.message()));
            }
            Ok(ForwardResponse::Running) if self.send_alone => {
                self.retry(true, format!("{from} still runs it and did not wait for its end"));
            }
            Ok(ForwardResponse::Running) => {
                (self.in_doubt, self.send_alone, self.is_running) = (true, true, true);
                self.last_error = format!("{from} still runs it");
                // No backoff, since the next request adds no work there.
                self.retry_at = Duration::ZERO;
            }
            Ok(ForwardResponse::NotLeader { term, leader }) => self.not_leader(from, term, leader),
            Ok(_) => self.retry(true, format!("the response of {from} belongs to another request")),
            Err(why) => self.retry(true, format!("cannot decode the response of {from}: {why}")),
        }
        Ok(None)
    }

    /// Notes that `from` does not lead in `term`, and names `leader`.
    fn not_leader(&mut self, from: &NodeName, term: u64, leader: Option<NodeName>) {
        self.retry(false, format!("{from} does not lead in term {term}"));
        let is_newer = self.hint.as_ref().is_none_or(|hint| hint.term < term);
        if let Some(node) = leader.filter(|_| is_newer) {
            self.hint = Some(Leader { term, node });
        }
    }

    fn retry(&mut self, in_doubt: bool, error: String) {
        tracing::debug!(target: LOG_TARGET, error, in_doubt, "retrying a forwarded command");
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

    #[cold]
    fn deadline_passed(&self) -> Fault {
        if self.in_doubt {
            let message = format!(
                "the deadline passed while it was unknown whether the command was executed ({}); \
                 retry it with the same id",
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
}

/// Ready once this node knows a newer leader than `called`. It may be of the same term, in which a
/// candidate can still replace the leader that was elected first.
async fn superseded(context: ForwardContext<'_>, called: Option<Leader>) {
    loop {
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
