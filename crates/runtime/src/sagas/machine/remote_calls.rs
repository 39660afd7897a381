//! Starts and polls a saga's attempts in other applications. The application that runs a command is its *callee*.
//!
//! The effect that plans a step also *binds* it to its callee, by a `Called` event. The step is then *unsettled* until
//! the callee has recorded an answer, since only the callee knows whether the command has run. The state of the step
//! decides the [`Purpose`] of its next attempt:
//!
//! | state of the step | the next attempt |
//! |---|---|
//! | unsettled, and the function waits for it | calls the command |
//! | unsettled, but dropped, timed out or replaced, or its run is cancelled or over | withdraws the call |
//! | its compensation is bound to a callee, and comes next | calls the compensation |
//! | the same, but an operator has replaced the compensation | withdraws the former compensation |
//!
//! A *withdrawal* makes the callee promise never to run the command, or else return the answer that it has recorded.
//! [`finishing`](super::finishing) records how an attempt has ended.
//!
//! No attempt is started while its callee is away, unless the step has its own `Retry`. The attempt stays due.

use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Position, payload_hash};

use super::attempts::PARALLEL_MAX;
use super::retry_policy::policy_of;
use super::run::Run;
use crate::base::attempt_failure::AttemptFailure;
use crate::calls::receipt::Receipt;
use crate::calls::{RemoteWork, WorkAnswer, WorkCall};
use crate::command::jobs::GotEvents;
use crate::command::stored::StoredCommand;
use crate::sagas::replay::function::Function;
use crate::scheduler::gate::{Callee, Need};
use crate::scheduler::runner::Runner;

/// How one attempt in another application has ended.
pub(super) type RemoteResult = Result<WorkAnswer, AttemptFailure>;

/// What an attempt asks of the callee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Purpose {
    /// True if the attempt is about the step's compensation, and not about the step's own command.
    pub(super) is_compensation: bool,
    /// True if the attempt withdraws the command instead of calling it.
    pub(super) is_withdrawal: bool,
}

/// A saga's attempts in other applications, until their ends are recorded. The keys are the numbers of the steps.
#[derive(Default)]
pub(super) struct RemoteCalls {
    running: BTreeMap<u32, RunningCall>,
    ended: BTreeMap<u32, EndedCall>,
    /// The steps whose withdrawal this machine has tried. A step's first withdrawal is sent at once, even if a later
    /// retry time is recorded, since that time may belong to the failed call and not to the withdrawal.
    tried_withdrawals: BTreeSet<u32>,
    /// The callees for which [`start`](Self::start) has last left out a due attempt.
    pub(super) away: Vec<Callee>,
}

/// The other applications that a saga waits for.
pub(crate) struct AwaitedCallees {
    /// The callees of the running attempts.
    pub(crate) called: Vec<Callee>,
    /// The callees of the due attempts that cannot start.
    pub(crate) away: Vec<Callee>,
}

struct RunningCall {
    purpose: Purpose,
    /// `None` if this release does not import the application. The attempt then ends at once.
    callee: Option<Callee>,
    future: BoxFuture<'static, RemoteResult>,
}

/// An attempt that has ended, before the machine has recorded that.
pub(super) struct EndedCall {
    pub(super) purpose: Purpose,
    pub(super) result: RemoteResult,
}

impl RemoteCalls {
    /// True if no attempt is running, and none waits to be recorded.
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.ended.is_empty()
    }

    /// Polls the running attempts. Ready if [`next_ended`](Self::next_ended) has an attempt to return.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.running.retain(|step, call| {
            let Poll::Ready(result) = call.future.as_mut().poll(cx) else { return true };
            self.ended.insert(*step, EndedCall { purpose: call.purpose, result });
            false
        });
        if self.ended.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Takes the ended attempt of the step with the lowest number.
    #[inline]
    pub(super) fn next_ended(&mut self) -> Option<(u32, EndedCall)> {
        self.ended.pop_first()
    }

    /// True if an attempt waits to be recorded.
    pub(super) fn has_ended(&self) -> bool {
        !self.ended.is_empty()
    }

    /// The applications that the attempts wait for; `None` if an attempt is about to end.
    pub(super) fn callees(&self) -> Option<AwaitedCallees> {
        let mut called = Vec::new();
        for call in self.running.values() {
            add_once(&mut called, call.callee.as_ref()?);
        }
        Some(AwaitedCallees { called, away: self.away.clone() })
    }

    /// The steps for which a first attempt or a retry is due.
    pub(super) fn due(&self, run: &Run, function: Option<&Function>) -> impl Iterator<Item = u32> {
        let history = &run.saga.history;
        let compensation =
            if history.has_remote_steps { history.next_compensation() } else { None };
        let compensated_step = compensation.map(|(step, _)| step);
        let candidates = compensated_step.into_iter().chain(history.unsettled.iter().copied());
        candidates.filter(move |step| self.is_due(run, function, *step))
    }

    fn is_due(&self, run: &Run, function: Option<&Function>, step: u32) -> bool {
        if self.running.contains_key(&step) || self.ended.contains_key(&step) {
            return false;
        }
        let Some(purpose) = Purpose::of(run, step) else { return false };

        let has_waited = run.saga.failures.is_due(step, run.now);
        if purpose.is_compensation {
            has_waited
        } else if purpose.is_withdrawal {
            has_waited || !self.tried_withdrawals.contains(&step)
        } else {
            has_waited && function.is_some_and(|function| function.awaits(step))
        }
    }

    /// Drops each running attempt whose [`Purpose`] is out of date. For example, once a step has timed out, its call is
    /// dropped so that a withdrawal can begin.
    pub(super) fn drop_stale(&mut self, run: &Run) {
        self.running.retain(|step, call| Purpose::of(run, *step) == Some(call.purpose));
    }

    /// Starts the attempts that are due, as far as [`PARALLEL_MAX`] allows. Returns true if the saga's function may
    /// have been polled for that.
    pub(super) fn start(
        &mut self,
        run: &mut Run,
        mut function: Option<&mut Function>,
        runner: &Runner,
    ) -> bool {
        let free_slots = PARALLEL_MAX.saturating_sub(self.running.len());
        let mut startable = Vec::new();
        let mut left_out = Vec::new();
        let mut away = Vec::new();
        for step in self.due(run, function.as_deref()) {
            if startable.len() == free_slots {
                break;
            }
            match callee_of(run, function.as_deref(), step) {
                Some(callee) if runner.is_away(&callee) => {
                    add_once(&mut away, &callee);
                    left_out.push(step);
                }
                callee => startable.push((step, callee)),
            }
        }
        self.away = away;
        // Begin the time limit of a queued step that is left out, or the step would never time out.
        for step in left_out {
            run.dequeue(step, function.as_deref());
        }

        let mut has_polled_function = false;
        for (step, callee) in startable {
            let Some(purpose) = Purpose::of(run, step) else { continue };

            // Skip the step if the function no longer awaits it, as after it has lost a `select`. `due` only knows that
            // the step was polled earlier; `probe` polls the function again to find out.
            if purpose.is_step_call() {
                has_polled_function = true;
                if !function.as_mut().is_some_and(|function| function.probe(step)) {
                    continue;
                }
                run.dequeue(step, function.as_deref());
            }
            if purpose.is_withdrawal {
                self.tried_withdrawals.insert(step);
            }

            if let Some(future) = new_attempt(run, function.as_deref(), step, purpose) {
                self.running.insert(step, RunningCall { purpose, callee, future });
            }
        }
        has_polled_function
    }
}

impl Purpose {
    /// The purpose that an attempt at the step `number` would have now. `None` if the step needs no remote attempt, or
    /// if the saga is blocked.
    pub(super) fn of(run: &Run, number: u32) -> Option<Self> {
        if run.saga.record.block.is_some() {
            return None;
        }
        let history = &run.saga.history;
        let step = history.steps.get(number as usize)?;
        let remote = step.remote.as_ref()?;

        // A step that is settled, or that has run locally, can only need an attempt at its compensation.
        if !remote.is_unsettled {
            remote.compensation.as_ref()?;
            let (next_to_compensate, _) = history.next_compensation()?;
            let purpose =
                Self { is_compensation: true, is_withdrawal: remote.is_compensation_replaced };
            return (next_to_compensate == number).then_some(purpose);
        }

        let is_withdrawal = history.outcome.is_some()
            || !step.is_open()
            || run.cancel_reason.is_some()
            || run.is_late(number)
            // An operator has accepted another command in place of the one that was called.
            || remote.work.as_ref()?.command != step.plan.operation;
        Some(Self { is_compensation: false, is_withdrawal })
    }

    /// True if the attempt calls the step's own command.
    pub(super) fn is_step_call(self) -> bool {
        !self.is_compensation && !self.is_withdrawal
    }

    /// The recorded call that an attempt with this purpose is about: the step's own, or its compensation's. `None` if
    /// that call is already settled.
    pub(super) fn work(self, run: &Run, step: u32) -> Option<&RemoteWork> {
        let remote = run.saga.history.steps.get(step as usize)?.remote.as_ref()?;
        if self.is_compensation {
            remote.compensation.as_ref()
        } else if remote.is_unsettled {
            remote.work.as_ref()
        } else {
            None
        }
    }
}

pub(super) fn add_once(callees: &mut Vec<Callee>, callee: &Callee) {
    if !callees.contains(callee) {
        callees.push(callee.clone());
    }
}

/// The application that the next attempt at `step` calls.
fn callee_of(run: &Run, function: Option<&Function>, step: u32) -> Option<Callee> {
    let purpose = Purpose::of(run, step)?;
    let has_own_retry = purpose.is_step_call() && policy_of(run, function, step).is_some();
    let need = if has_own_retry { Need::Nothing } else { Need::Readiness };
    run.sagas.calls.links.callee(&purpose.work(run, step)?.application, need)
}

/// What is left of the `within` of `step`, if it has one.
pub(super) fn time_left(run: &Run, step: u32) -> Option<Duration> {
    let due_ms = run.now.wall_at(run.step(step).plan.due?).as_millis();
    Some(Duration::from_millis(due_ms.saturating_sub(run.now.wall.as_millis())))
}

/// Creates the future of one attempt at `step`. `None` if the step has no callee or no command for `purpose`.
fn new_attempt(
    run: &Run,
    function: Option<&Function>,
    step: u32,
    purpose: Purpose,
) -> Option<BoxFuture<'static, RemoteResult>> {
    let Purpose { is_compensation, is_withdrawal } = purpose;
    let calls = Arc::clone(&run.sagas.calls);

    // These two failpoints skip a withdrawal, to prove that the simulator notices that.
    if is_withdrawal && is_compensation && Failpoint::ReplacedWithoutWithdrawal.is_active() {
        return Some(Box::pin(ready(Ok(WorkAnswer::Withdrawn(GotEvents::default())))));
    }
    if is_withdrawal && function.is_none() && Failpoint::CompensatedWithoutWithdrawal.is_active() {
        let result = StepResult::Reply(Bytes::new());
        return Some(Box::pin(ready(Ok(WorkAnswer::Recorded {
            result,
            is_external: false,
            got: GotEvents::default(),
            at: Position::default(),
            saga_begun: None,
        }))));
    }

    let work = purpose.work(run, step)?.clone();
    let command = if is_withdrawal {
        // A withdrawal needs only the version of the command, and no payload.
        let schema = calls.catalog.get(&work.command).map_or(1, |entry| entry.schemas.version);
        StoredCommand { schema, ..StoredCommand::default() }
    } else {
        run.command_of(step, function)?
    };

    let origin = run.saga.origin_as(step, run.step(step).identity, is_compensation);
    let receipt = Receipt {
        name: run.saga.id.name().to_owned(),
        command: work.command.clone(),
        step: Some(step),
        is_compensation,
        run: run.saga.history.began.run,
        origin: payload_hash(origin.as_bytes()),
        ..Receipt::default()
    };
    let call = WorkCall {
        receipt,
        cause: purpose.is_step_call().then(|| run.saga.cause_of_remote_work(step, &work)),
        work,
        origin,
        command,
        context: run.context_of_attempt(step),
        is_withdrawal,
        waits_for_saga: true,
        saga_key: None,
        time_limit: if purpose.is_step_call() { time_left(run, step) } else { None },
        has_expired: false,
    };
    Some(Box::pin(async move { call.attempt(&calls).await }))
}
