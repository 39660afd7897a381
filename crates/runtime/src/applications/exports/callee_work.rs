//! Runs or withdraws a work item of another application: a job, a step or a compensation whose command is handled here.
//!
//! The caller repeats its request, always with the same idempotency key, until this application has recorded an answer.
//! If the caller gives the item up, it sends a *withdrawal* with that key. The engine commits only the first effect
//! with a key. So if a charge and its withdrawal arrive at two nodes at once, exactly one of them takes effect.
//!
//! # The states of an item
//!
//! The state is in the journal, under the item's key. Each request reads it afresh, so any node can answer. In the
//! table, an *edge layer* is middleware around the whole call.
//!
//! | state            | what happens                                                  | next state       |
//! |------------------|---------------------------------------------------------------|------------------|
//! | new              | a handler with a `Tx` commits                                 | answered         |
//! | new              | a handler with a `Tx` or an edge layer gives a final answer   | answered         |
//! | new              | the attempt ends with a permanent fault                       | failed           |
//! | new              | the attempt fails in any other way                            | new              |
//! | new              | the command is a saga, and the saga begins                    | saga running     |
//! | new              | the handler takes no `Tx`, and a node begins an attempt       | handler running  |
//! | new              | a withdrawal or an expired job arrives                       | withdrawn        |
//! | new              | the item becomes older than [`AGE_MAX`]                        | expired          |
//! | saga running     | a withdrawal arrives, and requests that the saga be cancelled | saga running     |
//! | saga running     | the saga ends as cancelled by the withdrawal                  | withdrawn        |
//! | saga running     | the saga ends in any other way                                | answered         |
//! | handler running  | a request or a withdrawal arrives, and is told to wait        | handler running  |
//! | handler running  | the handler gives a final answer                              | answered         |
//! | handler running  | the handler fails with a permanent fault                      | failed           |
//! | handler running  | the handler fails in any other way, or its node is lost       | between attempts |
//! | between attempts | a request arrives, and its node begins an attempt             | handler running  |
//! | between attempts | a withdrawal or an expired job arrives                       | timed out        |
//!
//! A *final answer* is a reply, or a rejection that is not transient. The states "answered", "failed", "withdrawn" and
//! "timed out" are recorded ends, and every later request gets the same result. "Timed out" means that the item was
//! withdrawn after its handler had begun. The handler may have had side effects, so the caller gets the fault
//! `step-timed-out`. "Expired" is not recorded.
//!
//! A handler without a `Tx` needs two effects, and therefore two keys. The effect under the item's key records that the
//! handler has begun. The one under the *second key*, `KEY/answer`, records how the item has ended. The journal does
//! not tell "handler running" from "between attempts": only the node that runs the handler knows.
//!
//! # Modules
//!
//! - [`recorded`] reads the state of an item from the journal, and writes effects under its keys.
//! - [`attempt`] runs the handler once, and records its answer if that is final.

mod attempt;
mod recorded;

use std::time::Duration;

use bytes::Bytes;
use catga_engine::RecordedAnswer;
use catga_journal::Survives;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Context, Fault, FaultCode};

use self::attempt::HandlerKind;
use super::exported::ExportedMessage;
use super::other_nodes::{self, Elsewhere};
use super::running_handlers::RunningHandlers;
use crate::applications::shards::passed_work;
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::request::CallHeaders;
use crate::command::admission::work_keys::{OWNER, SENT, WorkMark};
use crate::jobs::of_shard;
use crate::node::NodeInner;
use crate::sagas::SagaOfRemoteWork;

/// A work item older than this must not begin: it may have run already, and the journal may have forgotten its key
/// since.
const AGE_MAX: Duration = Duration::from_hours(7 * 24);

/// How long the key of a work item is remembered. It is a day longer than [`AGE_MAX`], to allow for clocks that differ.
const KEY_RETENTION: Duration = Duration::from_hours(8 * 24);

/// How far the caller's clock may be ahead of this node's clock.
const AHEAD_MAX: Duration = Duration::from_hours(1);

/// The state for answering one request, which asks either to run a work item or to withdraw it.
pub(super) struct CalleeWork<'a> {
    node: &'a NodeInner,
    message: &'a ExportedMessage,
    headers: &'a CallHeaders,
    /// The context for the handler. Its key is the one under which the answer is recorded: at first the key of the work
    /// item, and the second key once `is_external` is true.
    context: Context,
    /// True once the journal shows that a handler without a `Tx` may have run.
    is_external: bool,
    /// The time on the host's clock at which the caller stops waiting for this request.
    until: Duration,
}

impl<'a> CalleeWork<'a> {
    pub(super) fn new(
        node: &'a NodeInner,
        message: &'a ExportedMessage,
        headers: &'a CallHeaders,
    ) -> Self {
        let mut context = headers.context.clone();
        context.key_retention = Some(KEY_RETENTION);
        // All work item keys belong to `OWNER`. An item from another shard already has that owner, and must keep its
        // `Arc`: `passed_work` recognizes such an item by the address of the string.
        if !passed_work::is_marked(&context) {
            context.key_owner = Some(OWNER.into());
        }
        if !headers.waits_for_saga {
            context.key = context.key.map(|key| [&key, SENT].concat().into());
        }
        if let Some(work) = message.work_of(node, headers) {
            context.job = work.handle();
        }

        let deadline = context.deadline.unwrap_or(node.context.limits.deadline);
        let until = node.context.host.now() + deadline;
        Self { node, message, headers, context, is_external: false, until }
    }

    /// Answers the request: with the recorded answer if the work item has one, and otherwise by an attempt or a
    /// withdrawal.
    pub(super) async fn answer(
        mut self,
        running: &RunningHandlers,
        body: Bytes,
    ) -> Result<CallAnswer, Fault> {
        self.check_incarnation()?;
        let node = &*self.node.context;
        let name = self.message.message.name;

        // Look for a recorded answer before decoding the body or looking up the handler. A finished work item is then
        // not repeated even if a new release has changed the encoding or the handler.
        if let Some(answer) = self.recorded_answer().await? {
            return Ok(answer);
        }
        // The age limit guards against forgotten keys. Skip it if the journal shows that the handler has begun, since
        // the key is then evidently still known.
        if !self.is_external && self.is_too_old()? {
            return self.answer_too_old().await;
        }

        // A handler without a `Tx` may still be running for an earlier request, on this node or on another one. If so,
        // tell the caller to wait.
        let handler = HandlerKind::of(self.node, name);
        let is_plain = handler == HandlerKind::Plain;
        let mut running_handler = if is_plain { running.enter(self.callers_key()) } else { None };
        if is_plain && running_handler.is_none() {
            return Ok(still_running());
        }
        let mut late_failure = None;
        if self.is_external && node.peers.is_some() {
            match Box::pin(other_nodes::ask(node, self.callers_key())).await {
                Elsewhere::Running => return Ok(still_running()),
                Elsewhere::Failed(failure) => late_failure = Some(*failure),
                Elsewhere::Nothing => {}
            }
            // Another node may just have ended the work item, and this node may lag behind that effect.
            node.confirmed_head(self.time_left()).await?;
            if let Some(answer) = self.recorded_answer().await? {
                return Ok(answer);
            }
        }

        if self.headers.is_withdrawal || self.headers.has_expired {
            if Failpoint::WithdrawalUnrecorded.is_active() {
                return Ok(CallAnswer::unrecorded(Said::Withdrawn));
            }
            return self.record(WorkMark::Withdrawn, RecordedAnswer::None).await;
        }

        let payload = self.message.payload(&self.node.context, self.headers, body)?;
        // A job from another shard may name the key of the saga to begin. A repeated request then joins the same saga,
        // so nothing needs to be recorded under the work item's own key.
        if self.headers.saga_key.is_some() {
            let answer =
                of_shard::answer(&self.node.scheduling.scheduler, name, payload, self.headers);
            return Box::pin(answer).await;
        }
        if handler.is_supervised() && node.supervisor.is_in_safe_mode() {
            let message = "the callee holds its jobs (`CATGA_HOLD_JOBS`)";
            return Err(Fault::new(FaultCode::DependencyUnavailable, message));
        }

        if let Some(running_handler) = &mut running_handler {
            // If the previous attempt failed after the caller had stopped waiting, report that failure instead of
            // beginning another attempt.
            if let Some(failure) = late_failure.or_else(|| running.take_failure(self.callers_key()))
            {
                return Ok(failure);
            }
            let is_send = !self.headers.waits_for_saga;
            running_handler.admit(node, is_send.then_some(name))?;

            if !self.is_external {
                let is_first = self.record_begin().await?;
                // This read finds the effect that has won, and switches `self.key()` to the second key.
                if let Some(answer) = self.recorded_answer().await? {
                    return Ok(answer);
                }
                if !is_first {
                    return Ok(still_running());
                }
            }
        }

        let attempt = self.attempt(running, &payload, handler).await;
        // The caller has stopped waiting, so keep a failure for its next request.
        if attempt.is_late
            && let Some(running_handler) = running_handler
            && let Ok(failure @ CallAnswer { recorded_at: None, .. }) = &attempt.answer
        {
            running_handler.keep_failure(failure.clone());
        }
        attempt.answer
    }

    /// Fails if the caller expects another incarnation of this journal, as happens after a restore. The work item may
    /// have run already and its key may have been lost, so it could run twice.
    ///
    /// A journal in memory has a new incarnation after each start, and is exempt.
    fn check_incarnation(&self) -> Result<(), Fault> {
        let journal = &self.node.context.journal;
        if self.headers.incarnation.is_none_or(|expected| expected == journal.incarnation())
            || journal.guarantees().survives == Survives::Nothing
            || Failpoint::IncarnationIgnored.is_active()
        {
            return Ok(());
        }
        let message = "the callee was restored or has a new journal, so jobs wait until `imports resume` at the caller";
        Err(Fault::new(FaultCode::PositionUnknown, message))
    }

    /// True if the work item is so old that this journal may have forgotten its key. Fails if the item is from the
    /// future.
    fn is_too_old(&self) -> Result<bool, Fault> {
        let since_ms = self.headers.work_since.unwrap_or_default();
        let now_ms = self.node.context.host.wall_ms();
        // A work item from the future would still look young after its key is forgotten, and could then run again.
        if Duration::from_millis(since_ms.saturating_sub(now_ms)) > AHEAD_MAX {
            let message = "the time of the job is more than an hour ahead; check the clocks of both applications";
            return Err(Fault::internal(message));
        }

        let age = Duration::from_millis(now_ms.saturating_sub(since_ms));
        Ok(age > AGE_MAX && !Failpoint::JobTimeUnchecked.is_active())
    }

    /// Answers a work item that is too old to begin: with its answer if the journal still has one, or else with
    /// `expired`.
    async fn answer_too_old(mut self) -> Result<CallAnswer, Fault> {
        // This node may lag behind the effect that has recorded the answer.
        self.node.context.confirmed_head(self.time_left()).await?;
        if let Some(answer) = self.recorded_answer().await? {
            return Ok(answer);
        }

        // The key is not known. If the work item began a saga, the answer may still be in the saga's stream, which is
        // kept for longer than the key.
        let answer = self.join_saga().await?;
        answer.ok_or_else(|| {
            Fault::new(FaultCode::Expired, "the job is over a week old, and its key is not known")
        })
    }

    /// True if this request waits for the end of the work item's saga. A job never waits. A step waits unless the
    /// request is marked as *brief*; the caller then asks again later.
    fn waits_for_saga(&self) -> bool {
        self.headers.waits_for_saga && !self.headers.is_brief
    }

    /// The saga that the work item begins, if its command is a saga.
    fn saga(&self) -> SagaOfRemoteWork<'a> {
        SagaOfRemoteWork::new(
            &self.node.scheduling.scheduler,
            self.message.message.name,
            self.key(),
        )
    }

    /// The key under which the answer is recorded.
    fn key(&self) -> &str {
        self.context.key.as_deref().unwrap_or_default()
    }

    /// The key as the caller has sent it. Unlike [`key`](Self::key), it is the same in every state of the work item.
    fn callers_key(&self) -> &'a str {
        self.headers.context.key.as_deref().unwrap_or_default()
    }

    /// How much longer the caller waits for this request.
    fn time_left(&self) -> Duration {
        self.until.saturating_sub(self.node.context.host.now())
    }
}

/// The answer that tells the caller to wait, since an earlier attempt may still be running.
fn still_running() -> CallAnswer {
    CallAnswer::unrecorded(Said::NotRepeated)
}
