//! Runs or withdraws a job of another application: a send, a step or a compensation whose command is handled here.
//!
//! The caller repeats its request, always with the same idempotency key, until this application has recorded an answer.
//! If the caller gives the job up, it sends a *withdrawal* with that key. The engine commits only the first effect with
//! a key. So if a charge and its withdrawal arrive at two nodes at once, exactly one of them takes effect.
//!
//! # The states of a job
//!
//! The state is in the journal, under the key of the job. Each request reads the state anew, on whichever node.
//!
//! | state            | what happens                                                  | next state       |
//! |------------------|---------------------------------------------------------------|------------------|
//! | new              | a handler with a `Tx` commits                                 | answered         |
//! | new              | a handler with a `Tx` or an edge layer gives a final answer   | answered         |
//! | new              | the attempt ends with a permanent fault                       | failed           |
//! | new              | the attempt fails in any other way                            | new              |
//! | new              | the command is a saga, and the saga begins                    | saga running     |
//! | new              | the handler takes no `Tx`, and a node takes the first turn    | handler running  |
//! | new              | a withdrawal arrives                                          | withdrawn        |
//! | new              | the job becomes older than [`AGE_MAX`]                        | expired          |
//! | saga running     | a withdrawal arrives, and requests that the saga be cancelled | saga running     |
//! | saga running     | the saga ends as cancelled by the withdrawal                  | withdrawn        |
//! | saga running     | the saga ends in any other way                                | answered         |
//! | handler running  | a request or a withdrawal arrives, and is told to wait        | handler running  |
//! | handler running  | the handler gives a final answer                              | answered         |
//! | handler running  | the handler fails with a permanent fault                      | failed           |
//! | handler running  | the handler fails in any other way, or its turn times out     | between attempts |
//! | between attempts | a request arrives, and its node takes the next turn           | handler running  |
//! | between attempts | a withdrawal arrives                                          | timed out        |
//!
//! A *final answer* is a reply, or a rejection that is not transient. The states "answered", "failed", "withdrawn" and
//! "timed out" are recorded ends, and every later request gets the same result. "Timed out" is a withdrawal that the
//! caller gets as the fault `step-timed-out`, since the handler may have had an effect. "Expired" is not recorded.
//!
//! A handler without a `Tx` needs two keys. The key of the job records that the handler has begun, and the *second key*
//! `KEY/answer` records the end.
//!
//! # Modules
//!
//! - [`recorded`] reads the state of a job from the journal, and writes effects under its keys.
//! - [`turns`] lets one node at a time run a handler without a `Tx`.
//! - [`attempt`] runs the handler once, and records its answer if that is final.

mod attempt;
mod recorded;
mod turns;

use std::time::Duration;

use bytes::Bytes;
use catga_core::{Context, Fault, FaultCode, Outcome};
use catga_engine::RecordedAnswer;
use catga_journal::Survives;
use catga_journal::failpoints::Failpoint;

use self::attempt::{EndedAttempt, HandlerKind};
use self::turns::{JobTurns, TurnState};
use super::exported::ExportedMessage;
use super::running_jobs::{RunningJob, RunningJobs};
use crate::applications::shards::passed_job;
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::request::CallHeaders;
use crate::command::admission::job_keys::{JobMark, OWNER, SENT};
use crate::node::NodeInner;
use crate::sagas::SagaOfJob;
use crate::sends::of_shard;

/// The greatest age at which a job may still begin. An older job may have run under a key that is forgotten by now.
const AGE_MAX: Duration = Duration::from_hours(7 * 24);

/// How long the key of a job is remembered. It is a day longer than [`AGE_MAX`], to allow for clocks that differ.
const KEY_RETENTION: Duration = Duration::from_hours(8 * 24);

/// How far the caller's clock may be ahead of this node's clock.
const AHEAD_MAX: Duration = Duration::from_hours(1);

/// One request of a job, or of its withdrawal, while this node answers the request.
pub(super) struct CalleeJob<'a> {
    node: &'a NodeInner,
    message: &'a ExportedMessage,
    headers: &'a CallHeaders,
    /// The context for the handler. Its key is the one under which the answer is recorded: at first the key of the job,
    /// and the second key once `is_external` is true.
    context: Context,
    /// True once the journal shows that a handler without a `Tx` may have run.
    is_external: bool,
    /// The time on the host's clock at which the caller stops waiting for this request.
    until: Duration,
}

impl<'a> CalleeJob<'a> {
    pub(super) fn new(
        node: &'a NodeInner,
        message: &'a ExportedMessage,
        headers: &'a CallHeaders,
    ) -> Self {
        let mut context = headers.context.clone();
        context.key_retention = Some(KEY_RETENTION);
        // The job of another shard already has this owner. A new string would remove the mark that such a job carries.
        if !passed_job::is_marked(&context) {
            context.key_owner = Some(OWNER.into());
        }
        if !headers.waits_for_saga {
            context.key = context.key.map(|key| [&key, SENT].concat().into());
        }
        if let Some(job) = message.job_of(node, headers) {
            context.job = job.handle();
        }

        let deadline = context.deadline.unwrap_or(node.context.limits.deadline);
        let until = node.context.host.now() + deadline;
        Self { node, message, headers, context, is_external: false, until }
    }

    /// Answers the request: with the recorded answer if the job has one, and otherwise by an attempt or a withdrawal.
    pub(super) async fn answer(
        mut self,
        running: &RunningJobs,
        body: Bytes,
    ) -> Result<CallAnswer, Fault> {
        self.check_incarnation()?;
        let node = &*self.node.context;
        let name = self.message.message.name;
        // The turns belong to the key of the job, so they are created before `recorded_answer` may switch keys.
        let mut turns = JobTurns::new(self.node, name, self.key());

        // The journal is read before the body is decoded or the handler is looked up. So a release that changes the
        // encoding or the handler does not repeat a job.
        if let Some(answer) = self.recorded_answer().await? {
            return Ok(answer);
        }
        // If a handler has begun, the key is still known, and the age of the job does not matter.
        if !self.is_external && self.is_too_old()? {
            return self.answer_too_old().await;
        }

        // An earlier request may still run a handler without a `Tx`, on this node or on another one.
        let handler = HandlerKind::of(self.node, name);
        let is_plain = handler == HandlerKind::Plain;
        let mut running_job = if is_plain { running.enter(self.callers_key()) } else { None };
        let runs_here_already = is_plain && running_job.is_none();
        let turn =
            if runs_here_already { TurnState::Taken } else { self.read_turn(&mut turns).await? };
        // A withdrawal takes the turn too, so that no attempt begins while the withdrawal is being recorded.
        let withdrawal_needs_turn = self.headers.is_withdrawal && self.is_external;
        if turn == TurnState::Taken || (withdrawal_needs_turn && !turns.take().await?) {
            return Ok(self.recorded_answer().await?.unwrap_or_else(still_running));
        }

        if self.headers.is_withdrawal {
            if Failpoint::WithdrawalUnrecorded.is_active() {
                return Ok(CallAnswer::unrecorded(Said::Withdrawn));
            }
            return self.record(JobMark::Withdrawn, RecordedAnswer::None).await;
        }

        let payload = self.message.payload(&self.node.context, self.headers, body)?;
        // The send of another shard has chosen the key of its saga. That key makes a repetition safe, so this job
        // records nothing under its own key.
        if self.headers.saga_key.is_some() {
            let answer = of_shard::answer(&self.node.jobs.scheduler, name, payload, self.headers);
            return Box::pin(answer).await;
        }
        if handler.is_supervised() && node.supervisor.is_held() {
            let message = "the callee holds its jobs (`CATGA_HOLD_JOBS`)";
            return Err(Fault::new(FaultCode::DependencyUnavailable, message));
        }

        if let Some(running_job) = &mut running_job {
            // The caller must learn of the last failure before another attempt begins.
            if let Some(failure) = self.late_failure(turn, running_job) {
                turns.end(None).await;
                return Ok(failure);
            }
            let is_send = !self.headers.waits_for_saga;
            running_job.admit(node, is_send.then_some(name))?;

            let has_turn = turns.take().await?;
            // Another request may have ended the job meanwhile. After the first turn, this read also switches to the
            // second key.
            if let Some(answer) = self.recorded_answer().await? {
                return Ok(answer);
            }
            if !has_turn {
                return Ok(still_running());
            }
        }

        let attempt = self.attempt(running, &payload, handler).await;
        // Without a recorded answer the job goes on, so the turn must end for the next attempt.
        if let Some(running_job) = running_job
            && !attempt.is_recorded()
        {
            let late_failure = keep_late_failure(&attempt, &running_job);
            turns.end(late_failure).await;
        }
        attempt.answer
    }

    /// Fails if the job is meant for another incarnation of this journal. This journal may then lack the key of a job
    /// that has already run.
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

    /// True if the job is so old that this journal may have forgotten its key. Fails if the job is from the future.
    fn is_too_old(&self) -> Result<bool, Fault> {
        let since_ms = self.headers.job_since.unwrap_or_default();
        let now_ms = self.node.context.host.wall_ms();
        // A job from the future would still look young after its key is forgotten, and could then run again.
        if Duration::from_millis(since_ms.saturating_sub(now_ms)) > AHEAD_MAX {
            let message = "the time of the job is more than an hour ahead; check the clocks of both applications";
            return Err(Fault::internal(message));
        }

        let age = Duration::from_millis(now_ms.saturating_sub(since_ms));
        Ok(age > AGE_MAX && !Failpoint::JobTimeUnchecked.is_active())
    }

    /// Answers a job that is too old to begin: with its answer if the journal still has one, or else with `expired`.
    async fn answer_too_old(mut self) -> Result<CallAnswer, Fault> {
        // This node may lag behind the effect that has recorded the answer.
        self.node.context.confirmed_head(self.time_left()).await?;
        if let Some(answer) = self.recorded_answer().await? {
            return Ok(answer);
        }

        // The stream of a saga is kept for longer than the key that began the saga.
        let answer = self.join_saga().await?;
        answer.ok_or_else(|| {
            Fault::new(FaultCode::Expired, "the job is over a week old, and its key is not known")
        })
    }

    /// Finds out whether another node may be running the handler.
    async fn read_turn(&self, turns: &mut JobTurns<'_>) -> Result<TurnState, Fault> {
        // A job whose handler has never begun has no turns to read.
        if !self.is_external || turns.read().await? == TurnState::Free {
            return Ok(TurnState::Free);
        }
        // This node may not have applied the end of that turn yet, so catch up and read again.
        self.node.context.confirmed_head(self.time_left()).await?;
        turns.read().await
    }

    /// The failure of the previous attempt, if that attempt ended after the caller had stopped waiting.
    fn late_failure(&self, turn: TurnState, running_job: &RunningJob<'_>) -> Option<CallAnswer> {
        let kept = running_job.take_failure();
        // A node without peers does not record the ends of turns, and its memory has every late failure.
        if self.node.context.peers.is_none() {
            return kept;
        }

        // In a cluster the journal decides, since another node may have reported the kept failure already.
        let TurnState::FailedLate(code) = turn else { return None };
        // Only the node that made the attempt has the text of the failure. The journal has just its code.
        kept.or_else(|| {
            let fault = Fault::new(code, "the handler has failed; see the log of the callee");
            let answer = CallAnswer::from(fault.with_outcome(Outcome::Unknown));
            Some(CallAnswer { is_external: true, postponed: Some(Duration::ZERO), ..answer })
        })
    }

    /// True if this request waits for the end of the job's saga. A send never waits. A step does not wait in a brief
    /// request, and asks again later.
    fn waits_for_saga(&self) -> bool {
        self.headers.waits_for_saga && !self.headers.is_brief
    }

    /// The saga that the job begins, if its command is a saga.
    fn saga(&self) -> SagaOfJob<'a> {
        SagaOfJob::new(&self.node.jobs.scheduler, self.message.message.name, self.key())
    }

    /// The key under which the answer is recorded.
    fn key(&self) -> &str {
        self.context.key.as_deref().unwrap_or_default()
    }

    /// The key as the caller has sent it. Unlike [`key`](Self::key), it is the same in every state of the job.
    fn callers_key(&self) -> &'a str {
        self.headers.context.key.as_deref().unwrap_or_default()
    }

    /// How much longer the caller waits for this request.
    fn time_left(&self) -> Duration {
        self.until.saturating_sub(self.node.context.host.now())
    }
}

/// Keeps the unrecorded answer of `attempt` for the next request, if the caller has stopped waiting for it.
///
/// Returns the fault code that the end of the turn must record for the other nodes. There is none if the attempt was
/// postponed, since the caller does not count such an attempt.
fn keep_late_failure(attempt: &EndedAttempt, running_job: &RunningJob<'_>) -> Option<FaultCode> {
    let failure = attempt.answer.as_ref().ok()?;
    if !attempt.is_late {
        return None;
    }
    running_job.keep_failure(failure.clone());

    let is_counted = failure.postponed.is_none_or(|wait| wait.is_zero());
    is_counted.then(|| failure.fault().map_or(FaultCode::Internal, Fault::code))
}

/// The answer that tells the caller to wait, since an earlier attempt may still be running.
fn still_running() -> CallAnswer {
    CallAnswer::unrecorded(Said::NotRepeated)
}
