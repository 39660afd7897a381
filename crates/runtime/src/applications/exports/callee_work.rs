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
//! # Recording an answer
//!
//! A handler with a `Tx` records its answer in its own effect, and a saga in its own stream. This module records the
//! other final answers and permanent faults, in an effect whose [`WorkMark`] says what it means.
//!
//! Two requests may write under one key at once. So a request never assumes that its own write has won, and always
//! reads the answer back.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use catga_engine::{Lookup, RecordedAnswer};
use catga_host::timeout;
use catga_journal::Survives;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{
    Context, EncodedRejection, Fault, FaultCode, MessageId, NO_CONTEXT, Offset, Outcome,
};

use super::exported::{ExportedMessage, for_caller};
use super::other_nodes::{self, Elsewhere};
use super::running_handlers::RunningHandlers;
use crate::applications::shards::passed_work;
use crate::base::race::unless;
use crate::base::retry_hints::text::TIMED_OUT;
use crate::base::supervisor::Interrupted;
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::request::CallHeaders;
use crate::command::admission::work_keys::{OWNER, SENT, WorkMark, work_key};
use crate::command::catalog::Handler;
use crate::command::jobs::GotEvents;
use crate::jobs::of_shard;
use crate::node::NodeInner;
use crate::sagas::{JoinedSaga, SagaOfRemoteWork};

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

/// The kind of handler that this release has for the command of a work item.
#[derive(Clone, Copy, PartialEq)]
enum HandlerKind {
    /// The handler takes neither a `Tx` nor a `Saga`.
    Plain,
    /// The handler takes a `Tx`.
    Durable,
    /// Any other handler, which in practice is a saga.
    Other,
}

/// The result of one attempt.
struct EndedAttempt {
    answer: Result<CallAnswer, Fault>,
    /// True if the handler ended after the caller had stopped waiting.
    is_late: bool,
}

/// What the journal has under one key of a work item.
enum Recorded {
    /// The work item has ended with this answer, in the effect at this offset.
    Answer(Said, Offset),
    /// A handler without a `Tx` may have run. Its answer is recorded under the work item's *second key*, `KEY/answer`.
    HandlerBegun,
    /// The saga of the work item has begun, in the effect at this offset. Its answer is in the stream of that saga.
    SagaBegun(Offset),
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

    /// Runs the handler, and records its answer if that is final.
    async fn attempt(
        self,
        running: &RunningHandlers,
        payload: &[u8],
        handler: HandlerKind,
    ) -> EndedAttempt {
        let node = &*self.node.context;
        let name = self.message.message.name;
        let answer = {
            let run = pin!(self.run_handler(payload, handler));
            if handler.is_supervised() {
                running.supervise(node, name, self.callers_key(), run).await
            } else {
                Ok(run.await)
            }
        };
        let is_late = self.time_left().is_zero();

        let answer = match answer {
            // The handler's own effect has recorded this answer, so the journal need not be read again.
            Ok(answer) if handler == HandlerKind::Durable && answer.recorded_at.is_some() => {
                Ok(CallAnswer { is_external: self.is_external, ..answer })
            }
            Ok(answer) => self.record_if_final(answer).await,
            Err(fault) => Err(fault),
        };
        EndedAttempt { answer, is_late }
    }

    /// Runs the edge layers and the handler, with the time limit that applies to this kind of `handler`.
    async fn run_handler(&self, payload: &[u8], handler: HandlerKind) -> CallAnswer {
        let node = self.node;
        let mut context = self.context.clone();
        // The caller's deadline limits only the wait for a saga. Any other handler has the limits that it would have
        // within one application. If it finishes after the caller has stopped waiting, a later request gets the answer.
        let time_limit = self.headers.time_limit;
        let is_send = !self.headers.waits_for_saga;
        context.deadline = match handler {
            HandlerKind::Other => Some(self.time_left()),
            HandlerKind::Durable if is_send => time_limit,
            HandlerKind::Durable | HandlerKind::Plain => None,
        };
        let run = pin!(self.message.run(node, payload, context, self.headers));

        if handler == HandlerKind::Plain {
            let limit = time_limit.unwrap_or(node.context.limits.attempt_timeout);
            let timed_out = |_| {
                let why = match time_limit {
                    Some(_) => format!("{TIMED_OUT} {limit:?} (the limit of the job or the step)"),
                    None => Interrupted::TimedOut(limit).to_string(),
                };
                Fault::internal(why).with_outcome(Outcome::Unknown).into()
            };
            return timeout(&*node.context.host, limit, run).await.unwrap_or_else(timed_out);
        }
        if self.waits_for_saga() {
            return run.await;
        }

        // This request does not wait for the end of a saga, so it stops as soon as the saga has a record.
        // `record_if_final` then finds the saga in the journal, and discards the fault below.
        let saga_record = node.context.journal.watch_records(self.saga().stream().as_str());
        let not_returned =
            || Fault::new(FaultCode::DeadlineInDoubt, "the handler has not returned").into();
        unless(saga_record.changed(), run).await.unwrap_or_else(not_returned)
    }

    /// Records `answer` if it is final or a permanent fault. If the work item's idempotency key already has an answer,
    /// returns that answer instead.
    async fn record_if_final(mut self, mut answer: CallAnswer) -> Result<CallAnswer, Fault> {
        // If the answer is already recorded, wait until this node has applied that effect: it may lag behind the
        // leader.
        if let Some(position) = answer.recorded_at {
            self.node.context.wait_applied(position.offset).await;
        }
        if let Some(recorded) = self.recorded_answer().await? {
            return Ok(recorded);
        }
        // The answer is recorded, but this node cannot read it. The caller must ask again.
        if answer.recorded_at.is_some() {
            return Err(answer_not_visible());
        }

        fail_if_too_large(&mut answer.said, self.node.context.limits.answer_bytes);
        match answer.said {
            Said::Reply(reply) => {
                self.record(WorkMark::Answered, RecordedAnswer::Reply(reply)).await
            }
            Said::Rejection(error) if self.is_final(&error) => {
                let rejection = RecordedAnswer::Rejection(error.payload);
                let code = error.code.as_deref();
                self.claim_key(WorkMark::Answered, rejection, code).await?;
                self.recorded_answer().await?.ok_or_else(answer_not_visible)
            }
            Said::Fault(fault) if fault.is_permanent() => {
                // The text of the fault may quote personal data, so only its code is recorded.
                let code = Bytes::from_static(fault.code().as_str().as_bytes());
                let mut recorded =
                    self.record(WorkMark::Failed, RecordedAnswer::Rejection(code)).await?;
                // Still send the full fault, with its text, in this response, unless another request has recorded a
                // different result first.
                if recorded.fault().is_some_and(|stored| stored.code() == fault.code()) {
                    recorded.said = Said::Fault(fault);
                }
                Ok(recorded)
            }
            // Do not pass `expired` on: the caller would conclude that the work item itself has expired. Make it ask
            // again.
            Said::Fault(fault) if fault.code() == FaultCode::Expired => Err(answer_not_visible()),
            // Another attempt may succeed, so nothing is recorded.
            _ => Ok(CallAnswer { is_external: self.is_external, ..answer }),
        }
    }

    /// True if `rejection` ends the work item, because it can be decoded and is not transient.
    fn is_final(&self, rejection: &EncodedRejection) -> bool {
        let is_json = false;
        (self.message.rejected)(rejection, is_json).is_some_and(|rejected| !rejected.is_transient)
            && !Failpoint::UnrecordedRejectionEndsJob.is_active()
    }

    /// Records `answer` with `mark`, unless the key already has an effect. Returns whichever answer is recorded under
    /// the key afterwards; another request may have written it.
    async fn record(mut self, mark: WorkMark, answer: RecordedAnswer) -> Result<CallAnswer, Fault> {
        self.claim_key(mark, answer, None).await?;
        self.recorded_answer().await?.ok_or_else(answer_not_visible)
    }

    /// Records that a handler without a `Tx` begins. Returns false if another request has written under the key first.
    async fn record_begin(&self) -> Result<bool, Fault> {
        let node = &self.node.context;
        let name = self.message.message.name;
        // The note shows afterwards whether the effect under the key is that of this request.
        let note = format!("{} {}", node.host.wall_ms(), node.name);
        let answer = RecordedAnswer::Reply(note.clone().into());
        self.claim_key(WorkMark::HandlerBegun, answer, None).await?;

        let key = work_key(name, self.key());
        let Some((offset, _)) = node.journal.recorded(MessageId::default(), Some(&key)).await?
        else {
            return Ok(false);
        };
        Ok(node.outcome(offset).await?.payload == note)
    }

    /// The answer of the work item, as far as this node has applied the journal; `None` if the item has no answer yet.
    ///
    /// If the item has begun a saga, this gets the saga's answer from [`join_saga`](Self::join_saga). If a handler
    /// without a `Tx` has begun, this sets `is_external`, and switches the item to its second key.
    async fn recorded_answer(&mut self) -> Result<Option<CallAnswer>, Fault> {
        // The loop repeats only to read the second key.
        loop {
            match self.read_key().await? {
                None => return Ok(None),
                Some(Recorded::Answer(said, offset)) => {
                    return self.answer_at(said, offset).map(Some);
                }
                Some(Recorded::SagaBegun(offset)) => {
                    let answer = self.join_saga().await?.ok_or_else(answer_not_visible)?;
                    return Ok(Some(CallAnswer { saga_begun: Some(offset.0), ..answer }));
                }
                Some(Recorded::HandlerBegun) => {
                    self.context.key = Some(format!("{}/answer", self.key()).into());
                    self.is_external = true;
                }
            }
        }
    }

    /// Reads the effect under the current key; `None` if this node has applied no such effect.
    async fn read_key(&self) -> Result<Option<Recorded>, Fault> {
        let node = &self.node.context;
        let key = work_key(self.message.message.name, self.key());
        let Some((offset, _)) = node.journal.recorded(MessageId::default(), Some(&key)).await?
        else {
            return Ok(None);
        };

        // An effect stores its `WorkMark` as a reserved payload hash. `lookup_key` returns `Known` only if the hash
        // matches, and so tells whether the effect has that mark.
        let has_mark = |mark: WorkMark| -> Result<bool, Fault> {
            let lookup = node.journal.lookup_key(&key, mark.hashes().exact)?;
            Ok(matches!(lookup, Lookup::Known { .. }))
        };
        if has_mark(WorkMark::SagaBegun)? {
            return Ok(Some(Recorded::SagaBegun(offset)));
        }
        if has_mark(WorkMark::HandlerBegun)? {
            return Ok(Some(Recorded::HandlerBegun));
        }

        let said = if has_mark(WorkMark::Withdrawn)? {
            Said::Withdrawn
        } else if has_mark(WorkMark::Failed)? {
            Said::Fault(recorded_fault(&node.outcome(offset).await?.payload))
        } else {
            match (self.message.recorded)(&node.outcome(offset).await?, offset) {
                // This release cannot decode the answer. That is a failure of this request, and does not end the work
                // item.
                Said::Fault(unreadable) => return Err(for_caller(unreadable)),
                said => said,
            }
        };
        Ok(Some(Recorded::Answer(said, offset)))
    }

    /// Returns the answer of the work item's saga; `None` if this node knows no such saga. If the request is a
    /// *withdrawal* (the caller gives the item up), this first cancels the saga.
    ///
    /// The answer is the fault `saga-running` if the saga has not ended by the time that this request stops waiting.
    async fn join_saga(&self) -> Result<Option<CallAnswer>, Fault> {
        let is_withdrawal = self.headers.is_withdrawal;
        let saga = self.saga();
        let schemas = &self.message.schemas;
        let until = if self.waits_for_saga() { self.until } else { Duration::ZERO };
        let Some(JoinedSaga { result, offset, got }) =
            saga.join(schemas, is_withdrawal, until).await?
        else {
            return Ok(None);
        };

        let said = match Said::from(result) {
            Said::Fault(fault) if is_withdrawal && fault.code() == FaultCode::SagaCancelled => {
                Said::Withdrawn
            }
            Said::Fault(fault) if fault.code() == FaultCode::SagaRunning => {
                Said::Fault(for_caller(fault))
            }
            // A job is done once its saga has begun. Do not pass on why a quick saga has failed, or the caller would
            // take that for the failure of its job.
            Said::Rejection(_) | Said::Fault(_) if !self.headers.waits_for_saga => {
                Said::Fault(Fault::new(FaultCode::SagaFailed, "the saga has begun, and has failed"))
            }
            Said::Fault(fault) => Said::Fault(for_caller(fault)),
            said => said,
        };
        // `got` lists the events that the saga has received, so that the caller's later sagas skip them. A withdrawn
        // saga may have received events without acting on them, so report the list as unknown instead.
        let got = if is_withdrawal && !got.is_empty() { GotEvents::unknown() } else { got };
        Ok(Some(CallAnswer { got, ..self.answer_at(said, offset)? }))
    }

    /// Builds the answer for the caller from what the journal has recorded at `offset`.
    fn answer_at(&self, said: Said, offset: Offset) -> Result<CallAnswer, Fault> {
        let said = match said {
            // The reply is in the current schema. Fail if the caller's version of the message is too old to decode it.
            Said::Reply(_) if self.headers.version < self.message.description.version => {
                self.message.check_version(self.headers.version)?;
                said
            }
            // The handler may have had side effects, so report a timeout. `Withdrawn` would promise that nothing has
            // happened, and the caller would not compensate the step.
            Said::Withdrawn if self.is_external => Said::Fault(Fault::new(
                FaultCode::StepTimedOut,
                "the job was withdrawn after its handler had begun",
            )),
            said => said,
        };
        Ok(CallAnswer {
            recorded_at: Some(self.node.context.position(offset)),
            is_external: self.is_external,
            ..CallAnswer::unrecorded(said)
        })
    }

    /// Tries to commit an effect with `mark` and `answer` under the current key. If the answer is a rejection, `code`
    /// is its code.
    ///
    /// Returns once this node has applied an effect with that key. That effect may come from another request.
    async fn claim_key(
        &self,
        mark: WorkMark,
        answer: RecordedAnswer,
        code: Option<&str>,
    ) -> Result<(), Fault> {
        let commands = &self.node.commands;
        let command = self.message.message.name;
        let mut context = NO_CONTEXT.clone();
        context.key = Some(self.key().into());
        context.key_owner = Some(OWNER.into());
        context.key_retention = Some(KEY_RETENTION);
        // The other marks say that no handler has run, or follow this one.
        if mark == WorkMark::HandlerBegun {
            context.receipt.clone_from(&self.context.receipt);
        }

        let mut call = commands.admission.admit(command, &[], mark.hashes(), &context).await?;
        match commands.committer.append_answer(&mut call, answer, code, &context).await {
            // A different effect has taken the key first. Wait until this node has applied that effect.
            Err(fault) if fault.code() == FaultCode::PayloadMismatch => {
                commands.node.confirmed_head(commands.node.limits.deadline).await.map(drop)
            }
            // Do not pass `expired` on: the caller would conclude that the work item itself has expired. Make it ask
            // again.
            Err(fault) if fault.code() == FaultCode::Expired => Err(answer_not_visible()),
            appended => appended,
        }
    }
}

impl HandlerKind {
    fn of(node: &NodeInner, command: &str) -> Self {
        match node.scheduling.scheduler.catalog.get(command).ok().map(|entry| &entry.handler) {
            Some(Handler::Plain(_)) => Self::Plain,
            Some(Handler::Durable) => Self::Durable,
            _ => Self::Other,
        }
    }

    /// True if the handler runs in the request's own task, and so must be run under the supervisor from here. False for
    /// a saga, which the scheduler runs.
    fn is_supervised(self) -> bool {
        matches!(self, Self::Plain | Self::Durable)
    }
}

/// The answer that tells the caller to wait, since an earlier attempt may still be running.
fn still_running() -> CallAnswer {
    CallAnswer::unrecorded(Said::NotRepeated)
}

/// Replaces a reply or a rejection of more than `limit` bytes by the fault `answer-too-large`.
fn fail_if_too_large(said: &mut Said, limit: usize) {
    let bytes = match said {
        Said::Reply(reply) => reply.len(),
        Said::Rejection(rejection) => rejection.payload.len(),
        _ => return,
    };
    if bytes > limit {
        let message = format!(
            "the handler has run, and its answer exceeds {limit} bytes (`limits.answer_bytes`)"
        );
        *said = Said::Fault(Fault::new(FaultCode::AnswerTooLarge, message));
    }
}

/// The fault of a work item that has failed permanently. The journal has only the `code` of the original fault.
fn recorded_fault(code: &[u8]) -> Fault {
    let code = FaultCode::parse(&String::from_utf8_lossy(code));
    Fault::new(code.unwrap_or(FaultCode::InvalidMessage), "an earlier attempt has failed for good")
}

/// The fault that makes the caller ask again, because the work item may have an answer that this node cannot read yet.
fn answer_not_visible() -> Fault {
    Fault::new(FaultCode::InDoubt, "this node cannot read the answer of the job yet")
        .with_outcome(Outcome::Unknown)
}
