//! Runs or withdraws the job of another application. The first effect with its key decides which.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use catga_core::{
    Context, EncodedRejection, Fault, FaultCode, MessageId, NO_CONTEXT, Offset, Outcome,
};
use catga_engine::{Lookup, RecordedAnswer};
use catga_host::timeout;
use catga_journal::Survives;
use catga_journal::failpoints::Failpoint;

use super::exported::{ExportedMessage, for_caller};
use super::job_turns::{JobTurns, Turn};
use super::running_jobs::{Running, RunningJobs};
use crate::applications::shards::passed_job;
use crate::base::race::unless;
use crate::base::supervisor::Interrupted;
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::request::CallHeaders;
use crate::command::admission::job_keys::{JobMark, OWNER, SENT, job_key};
use crate::command::catalog::Handler;
use crate::command::sends::GotEvents;
use crate::node::NodeInner;
use crate::sagas::SagaOfJob;
use crate::sends::of_shard;

/// How long a key is remembered. The last day is for clocks that differ.
const KEY_RETENTION: Duration = Duration::from_hours(8 * 24);
const AGE_MAX: Duration = Duration::from_hours(7 * 24);

/// How far the caller's clock may be ahead.
const AHEAD_MAX: Duration = Duration::from_hours(1);

pub(super) struct CalleeJob<'a> {
    node: &'a NodeInner,
    message: &'a ExportedMessage,
    headers: &'a CallHeaders,
    /// With the key under which the answer is recorded.
    context: Context,
    /// True once a handler without a `Tx` may have run.
    is_external: bool,
    until: Duration,
}

/// What the journal has under a key.
enum Recorded {
    Answer(Said, Offset),
    HandlerBegun,
    SagaBegun,
}

impl<'a> CalleeJob<'a> {
    pub(crate) fn new(
        node: &'a NodeInner,
        message: &'a ExportedMessage,
        headers: &'a CallHeaders,
    ) -> Self {
        let mut context = headers.context.clone();
        context.key_retention = Some(KEY_RETENTION);
        if !passed_job::is_marked(&context) {
            context.key_owner = Some(OWNER.into());
        }
        if !headers.waits_for_saga {
            context.key = context.key.map(|key| [&key, SENT].concat().into());
        }
        message.job_of(node, headers).iter().for_each(|job| context.job = job.handle());
        let until =
            node.context.host.now() + context.deadline.unwrap_or(node.context.limits.deadline);
        Self { node, message, headers, context, is_external: false, until }
    }

    pub(crate) async fn answer(
        mut self,
        running: &RunningJobs,
        body: Bytes,
    ) -> Result<CallAnswer, Fault> {
        self.check_incarnation()?;
        let node = &*self.node.context;
        let name = self.message.message.name;
        let mut turns = JobTurns::new(self.node, name, self.key());
        if let Some(answer) = self.recorded_answer().await? {
            return Ok(answer);
        }
        if !self.is_external && self.is_old()? {
            return self.answer_old().await;
        }
        let handler = self.node.jobs.scheduler.catalog.get(name).ok().map(|it| &it.handler);
        let is_plain = matches!(handler, Some(Handler::Plain(_)));
        let is_durable = matches!(handler, Some(Handler::Durable));
        let key = self.headers.context.key.as_deref().unwrap_or_default();
        let mut entered = is_plain.then(|| running.enter(key)).flatten();
        let turn = match is_plain && entered.is_none() {
            true => Turn::Taken,
            false => self.turn(&mut turns).await?,
        };
        // A withdrawal takes the turn, so that no attempt begins beside it.
        let needs_turn = self.headers.is_withdrawal && self.is_external;
        if turn == Turn::Taken || (needs_turn && !turns.take().await?) {
            return Ok(self.recorded_answer().await?.unwrap_or_else(at_work));
        }
        if self.headers.is_withdrawal {
            if Failpoint::WithdrawalUnrecorded.is_active() {
                return Ok(CallAnswer::unrecorded(Said::Withdrawn));
            }
            return self.record(JobMark::Withdrawn, RecordedAnswer::None).await;
        }
        let payload = self.message.payload(&self.node.context, self.headers, body)?;
        if self.headers.saga_key.is_some() {
            let answer = of_shard::answer(&self.node.jobs.scheduler, (name, payload), self.headers);
            return Box::pin(answer).await;
        }
        if (is_plain || is_durable) && node.supervisor.is_held() {
            let message = "the callee holds its jobs (`CATGA_HOLD_JOBS`)";
            return Err(Fault::new(FaultCode::DependencyUnavailable, message));
        }
        if let Some(entered) = &mut entered {
            if let Some(failure) = self.late_failure(turn, entered) {
                turns.end(None).await;
                return Ok(failure);
            }
            entered.admit(node, (!self.headers.waits_for_saga).then_some(name))?;
            let has_turn = turns.take().await?;
            if let Some(answer) = self.recorded_answer().await?.or((!has_turn).then(at_work)) {
                return Ok(answer);
            }
        }
        let (answer, is_late) = self.attempt(running, &payload, (is_plain, is_durable)).await;
        let is_recorded = answer.as_ref().is_ok_and(|it| it.recorded_at.is_some());
        if let Some(entered) = entered.filter(|_| !is_recorded) {
            let late = answer.as_ref().ok().filter(|_| is_late);
            late.into_iter().for_each(|it| entered.keep_failure(it.clone()));
            let counted = late.filter(|it| it.postponed.is_none_or(|wait| wait.is_zero()));
            turns.end(counted.map(|it| it.fault().map_or(FaultCode::Internal, Fault::code))).await;
        }
        answer
    }

    /// Runs the handler and records its answer. Also returns whether the handler has ended after the deadline.
    async fn attempt(
        self,
        running: &RunningJobs,
        payload: &[u8],
        (is_plain, is_durable): (bool, bool),
    ) -> (Result<CallAnswer, Fault>, bool) {
        let key = self.headers.context.key.as_deref().unwrap_or_default();
        let node = &*self.node.context;
        let name = self.message.message.name;
        let answer = {
            let run = pin!(self.run(payload, (is_plain, is_durable)));
            match is_plain || is_durable {
                true => running.supervise(node, (name, key), run).await,
                false => Ok(run.await),
            }
        };
        let is_late = self.time_left().is_zero();
        let answer = match answer {
            Ok(answer) if is_durable && answer.recorded_at.is_some() => {
                Ok(CallAnswer { is_external: self.is_external, ..answer })
            }
            Ok(answer) => self.conclude(answer).await,
            Err(fault) => Err(fault),
        };
        (answer, is_late)
    }

    async fn turn(&self, turns: &mut JobTurns<'_>) -> Result<Turn, Fault> {
        if !self.is_external || turns.read().await? == Turn::Free {
            return Ok(Turn::Free);
        }
        // This node may lag behind the end of that turn.
        self.node.context.confirmed_head(self.time_left()).await?;
        turns.read().await
    }

    /// The failure of the last attempt, if its caller has not got it. Only the node of that attempt has its text.
    fn late_failure(&self, turn: Turn, entered: &Running<'_>) -> Option<CallAnswer> {
        match (turn, entered.take_failure()) {
            (_, kept) if self.node.context.peers.is_none() => kept,
            (Turn::FailedLate(code), kept) => kept.or_else(|| {
                let fault = Fault::new(code, "the handler has failed; see the log of the callee");
                let answer = CallAnswer::from(fault.with_outcome(Outcome::Unknown));
                Some(CallAnswer { is_external: true, postponed: Some(Duration::ZERO), ..answer })
            }),
            _ => None,
        }
    }

    fn check_incarnation(&self) -> Result<(), Fault> {
        let journal = &self.node.context.journal;
        if self.headers.incarnation.is_none_or(|it| it == journal.incarnation())
            || journal.guarantees().survives == Survives::Nothing
            || Failpoint::IncarnationIgnored.is_active()
        {
            return Ok(());
        }
        let message = "the callee was restored or has a new journal, so jobs wait until `imports resume` at the caller";
        Err(Fault::new(FaultCode::PositionUnknown, message))
    }

    /// True if the key of the job may be forgotten.
    fn is_old(&self) -> Result<bool, Fault> {
        let since = self.headers.job_since.unwrap_or_default();
        let now = self.node.context.host.wall_ms();
        if Duration::from_millis(since.saturating_sub(now)) > AHEAD_MAX {
            let message = "the time of the job is more than an hour ahead; check the clocks of both applications";
            return Err(Fault::internal(message));
        }
        Ok(Duration::from_millis(now.saturating_sub(since)) > AGE_MAX
            && !Failpoint::JobTimeUnchecked.is_active())
    }

    /// The stream of a saga outlasts its key.
    async fn answer_old(mut self) -> Result<CallAnswer, Fault> {
        self.node.context.confirmed_head(self.time_left()).await?;
        if let Some(answer) = self.recorded_answer().await? {
            return Ok(answer);
        }
        let answer = self.join_saga().await?;
        answer.ok_or_else(|| {
            Fault::new(FaultCode::Expired, "the job is over a week old, and its key is not known")
        })
    }

    async fn run(&self, payload: &[u8], (is_plain, is_durable): (bool, bool)) -> CallAnswer {
        let node = self.node;
        let mut context = self.context.clone();
        // A handler has the time that this node allows, and a later request gets its answer.
        context.deadline = (!is_plain && !is_durable).then(|| self.time_left());
        let run = pin!(self.message.run(node, payload, context, self.headers));
        let running =
            || Fault::new(FaultCode::DeadlineInDoubt, "the handler has not returned").into();
        if is_plain {
            let limit = node.context.limits.attempt_timeout;
            let timed_out = |_| {
                let why = Interrupted::TimedOut(limit).to_string();
                Fault::internal(why).with_outcome(Outcome::Unknown).into()
            };
            return timeout(&*node.context.host, limit, run).await.unwrap_or_else(timed_out);
        }
        if self.waits_for_saga() {
            return run.await;
        }
        let watch = node.context.journal.watch_records(self.saga().stream().as_str());
        unless(watch.changed(), run).await.unwrap_or_else(running)
    }

    /// Records `answer` if it is final, unless the key has another one.
    async fn conclude(mut self, mut answer: CallAnswer) -> Result<CallAnswer, Fault> {
        if let Some(position) = answer.recorded_at {
            self.node.context.wait_applied(position.offset).await;
        }
        if let Some(recorded) = self.recorded_answer().await? {
            return Ok(recorded);
        }
        let limit = self.node.context.limits.answer_bytes;
        if matches!(&answer.said, Said::Reply(it) | Said::Rejection(EncodedRejection { payload: it, .. }) if it.len() > limit)
        {
            let message = format!(
                "the handler has run, and its answer exceeds {limit} bytes (`limits.answer_bytes`)"
            );
            answer.said = Said::Fault(Fault::new(FaultCode::AnswerTooLarge, message));
        }
        match answer.said {
            _ if answer.recorded_at.is_some() => Err(unseen()),
            Said::Reply(reply) => {
                self.record(JobMark::Answered, RecordedAnswer::Reply(reply)).await
            }
            Said::Rejection(error)
                if (self.message.rejected)(&error, false).is_some_and(|it| !it.is_transient)
                    && !Failpoint::UnrecordedRejectionEndsJob.is_active() =>
            {
                let rejection = RecordedAnswer::Rejection(error.payload);
                let key = (self.message.message.name, self.key());
                claim(self.node, key, JobMark::Answered, (rejection, error.code.as_deref()))
                    .await?;
                self.recorded_answer().await?.ok_or_else(unseen)
            }
            // Its text may quote personal data, so only this response has it.
            Said::Fault(fault) if fault.is_permanent() => {
                let code = Bytes::from_static(fault.code().as_str().as_bytes());
                let mut recorded =
                    self.record(JobMark::Failed, RecordedAnswer::Rejection(code)).await?;
                if matches!(&recorded.said, Said::Fault(it) if it.code() == fault.code()) {
                    recorded.said = Said::Fault(fault);
                }
                Ok(recorded)
            }
            // It would say that this job has expired.
            Said::Fault(fault) if fault.code() == FaultCode::Expired => Err(unseen()),
            _ => Ok(CallAnswer { is_external: self.is_external, ..answer }),
        }
    }

    /// Claims the key, and returns the answer that it has then.
    async fn record(mut self, mark: JobMark, answer: RecordedAnswer) -> Result<CallAnswer, Fault> {
        claim(self.node, (self.message.message.name, self.key()), mark, (answer, None)).await?;
        self.recorded_answer().await?.ok_or_else(unseen)
    }

    /// The answer that this node has applied. It moves on to the second key if a handler without a `Tx` has begun.
    async fn recorded_answer(&mut self) -> Result<Option<CallAnswer>, Fault> {
        loop {
            match self.recorded().await? {
                None => return Ok(None),
                Some(Recorded::Answer(said, offset)) => {
                    return self.answer_at(said, offset).map(Some);
                }
                Some(Recorded::SagaBegun) => {
                    return self.join_saga().await?.ok_or_else(unseen).map(Some);
                }
                Some(Recorded::HandlerBegun) => {
                    self.context.key = Some(format!("{}/answer", self.key()).into());
                    self.is_external = true;
                }
            }
        }
    }

    async fn recorded(&self) -> Result<Option<Recorded>, Fault> {
        let node = &self.node.context;
        let key = job_key(self.message.message.name, self.key());
        let Some((offset, _)) = node.journal.recorded(MessageId::default(), Some(&key)).await?
        else {
            return Ok(None);
        };
        let is = |mark: JobMark| {
            Ok::<_, Fault>(matches!(
                node.journal.lookup_key(&key, mark.hashes().exact)?,
                Lookup::Known { .. }
            ))
        };
        let said = match () {
            () if is(JobMark::SagaBegun)? => return Ok(Some(Recorded::SagaBegun)),
            () if is(JobMark::HandlerBegun)? => return Ok(Some(Recorded::HandlerBegun)),
            () if is(JobMark::Withdrawn)? => Said::Withdrawn,
            () if is(JobMark::Failed)? => {
                let code = FaultCode::parse(&String::from_utf8_lossy(
                    &node.outcome(offset).await?.payload,
                ));
                Said::Fault(Fault::new(
                    code.unwrap_or(FaultCode::InvalidMessage),
                    "an earlier attempt has failed for good",
                ))
            }
            () => match (self.message.recorded)(&node.outcome(offset).await?, offset) {
                Said::Fault(unreadable) => return Err(for_caller(unreadable)),
                said => said,
            },
        };
        Ok(Some(Recorded::Answer(said, offset)))
    }

    /// Waits for the end of the job's saga, which a withdrawal cancels; none if there is no such saga.
    async fn join_saga(&self) -> Result<Option<CallAnswer>, Fault> {
        let is_withdrawal = self.headers.is_withdrawal;
        let saga = self.saga();
        let schemas = &self.message.schemas;
        let until = if self.waits_for_saga() { self.until } else { Duration::ZERO };
        let Some((result, offset, got)) = saga.join(schemas, is_withdrawal, until).await? else {
            return Ok(None);
        };
        let said = match Said::from(result) {
            Said::Fault(fault) if is_withdrawal && fault.code() == FaultCode::SagaCancelled => {
                Said::Withdrawn
            }
            Said::Fault(fault) => Said::Fault(for_caller(fault)),
            said => said,
        };
        // A saga that was given up may have dropped its events.
        let got = if is_withdrawal && !got.is_empty() { GotEvents::unknown() } else { got };
        Ok(Some(CallAnswer { got, ..self.answer_at(said, offset)? }))
    }

    fn answer_at(&self, said: Said, offset: Offset) -> Result<CallAnswer, Fault> {
        let said = match said {
            Said::Reply(_) if self.headers.version < self.message.description.version => {
                self.message.check_version(self.headers.version).map(|()| said)?
            }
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

    fn waits_for_saga(&self) -> bool {
        self.headers.waits_for_saga && !self.headers.is_brief
    }

    fn saga(&self) -> SagaOfJob<'a> {
        SagaOfJob::new(&self.node.jobs.scheduler, self.message.message.name, self.key())
    }

    fn key(&self) -> &str {
        self.context.key.as_deref().unwrap_or_default()
    }

    fn time_left(&self) -> Duration {
        self.until.saturating_sub(self.node.context.host.now())
    }
}

/// Ready once this node has applied an effect with `key`.
pub(super) async fn claim(
    node: &NodeInner,
    (command, key): (&str, &str),
    mark: JobMark,
    answer: (RecordedAnswer, Option<&str>),
) -> Result<(), Fault> {
    let commands = &node.commands;
    let mut context = NO_CONTEXT.clone();
    context.key = Some(key.into());
    (context.key_owner, context.key_retention) = (Some(OWNER.into()), Some(KEY_RETENTION));
    let mut call = commands.admission.admit(command, &[], mark.hashes(), &context).await?;
    match commands.committer.append_answer(&mut call, answer, &context).await {
        Err(fault) if fault.code() == FaultCode::PayloadMismatch => {
            commands.node.confirmed_head(commands.node.limits.deadline).await.map(drop)
        }
        // It would say that this job has expired.
        Err(fault) if fault.code() == FaultCode::Expired => Err(unseen()),
        appended => appended,
    }
}

/// Tells the caller to wait for its former attempt.
fn at_work() -> CallAnswer {
    CallAnswer::unrecorded(Said::NotRepeated)
}

fn unseen() -> Fault {
    Fault::new(FaultCode::InDoubt, "this node cannot read the answer of the job yet")
        .with_outcome(Outcome::Unknown)
}
