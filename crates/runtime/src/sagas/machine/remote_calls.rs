//! The calls, withdrawals and compensations that other applications answer.
//!
//! A step is bound to its callee in the effect of its plan, and is unsettled until the callee has recorded an answer.
//! Once the function no longer waits for it, each attempt is a withdrawal.

use std::future::ready;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use catga_core::Position;
use catga_core::saga::StepResult;
use catga_core::sorted::{VecMap, VecSet};
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;

use super::attempts::PARALLEL_MAX;
use super::run::Run;
use crate::base::job_error::JobError;
use crate::calls::{JobAnswer, JobCall, RemoteJob};
use crate::command::sends::GotEvents;
use crate::command::stored::StoredCommand;
use crate::sagas::replay::function::Function;

pub(super) type Attempted = Result<JobAnswer, JobError>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Purpose {
    pub(super) is_compensation: bool,
    pub(super) is_withdrawal: bool,
}

/// The attempts whose answers are not recorded yet, by step.
#[derive(Default)]
pub(super) struct RemoteCalls {
    running: VecMap<u32, (Purpose, BoxFuture<'static, Attempted>)>,
    ended: VecMap<u32, (Purpose, Attempted)>,
    /// The steps whose withdrawal this machine has tried. Until then, a recorded pause may be that of the call.
    withdrawn: VecSet<u32>,
}

impl RemoteCalls {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.ended.is_empty()
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.running.retain(|step, (purpose, attempt)| {
            let Poll::Ready(attempted) = attempt.as_mut().poll(cx) else { return true };
            self.ended.insert(*step, (*purpose, attempted));
            false
        });
        if self.ended.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    }

    #[inline]
    pub(super) fn next_ended(&mut self) -> Option<(u32, (Purpose, Attempted))> {
        self.ended.pop_first()
    }

    /// The attempts that are due.
    pub(super) fn due(&self, run: &Run, function: Option<&Function>) -> impl Iterator<Item = u32> {
        let history = &run.saga.history;
        let compensation = history.has_remote_steps.then(|| history.next_compensation()).flatten();
        let steps =
            compensation.map(|(step, _)| step).into_iter().chain(history.unsettled.iter().copied());
        let is_due = move |step: &u32| {
            let is_awaited = || function.is_some_and(|function| function.awaits(*step));
            let has_paused = || run.saga.failures.is_due(*step, run.now);
            let is_due = |purpose: Purpose| match purpose {
                Purpose { is_compensation: true, .. } => has_paused(),
                Purpose { is_withdrawal: true, .. } => {
                    !self.withdrawn.contains(step) || has_paused()
                }
                _ => has_paused() && is_awaited(),
            };
            !self.running.contains_key(step)
                && !self.ended.contains_key(step)
                && Purpose::of(run, *step).is_some_and(is_due)
        };
        steps.filter(is_due).take(PARALLEL_MAX.saturating_sub(self.running.len()))
    }

    /// Drops the running attempts that no longer have their purpose.
    pub(super) fn drop_stale(&mut self, run: &Run) {
        self.running.retain(|step, (purpose, _)| Purpose::of(run, *step) == Some(*purpose));
    }

    /// Starts the attempts that are due. Returns true if that has polled the function.
    pub(super) fn start(&mut self, run: &mut Run, mut function: Option<&mut Function>) -> bool {
        let mut is_woken = false;
        for step in self.due(run, function.as_deref()).collect::<Vec<_>>() {
            let Some(purpose) = Purpose::of(run, step) else { continue };
            if !(purpose.is_compensation || purpose.is_withdrawal) {
                is_woken = true;
                if !function.as_mut().is_some_and(|function| function.probe(step)) {
                    continue;
                }
                run.dequeue(step, function.as_deref());
            }
            if purpose.is_withdrawal {
                self.withdrawn.insert(step);
            }
            let attempt = attempt_at(run, function.as_deref(), step, purpose);
            self.running.extend(attempt.map(|attempt| (step, (purpose, attempt))));
        }
        is_woken
    }
}

impl Purpose {
    /// What an attempt at `step` would be for now.
    pub(super) fn of(run: &Run, number: u32) -> Option<Self> {
        let history = &run.saga.history;
        let step =
            history.steps.get(number as usize).filter(|_| run.saga.record.block.is_none())?;
        let remote = step.remote.as_ref()?;
        if !remote.is_unsettled {
            let is_next = remote.undo.is_some() && history.next_compensation()?.0 == number;
            return is_next
                .then_some(Self { is_compensation: true, is_withdrawal: remote.is_undo_replaced });
        }
        let is_withdrawal = history.outcome.is_some()
            || !step.is_open()
            || run.cancel.is_some()
            || run.is_late(number)
            // An operator has accepted another command in its place.
            || remote.job.as_ref()?.command != step.plan.operation;
        Some(Self { is_compensation: false, is_withdrawal })
    }

    pub(super) fn job(self, run: &Run, step: u32) -> Option<&RemoteJob> {
        let remote = run.saga.history.steps.get(step as usize)?.remote.as_ref()?;
        if self.is_compensation {
            remote.undo.as_ref()
        } else {
            remote.job.as_ref().filter(|_| remote.is_unsettled)
        }
    }
}

fn attempt_at(
    run: &Run,
    function: Option<&Function>,
    step: u32,
    purpose: Purpose,
) -> Option<BoxFuture<'static, Attempted>> {
    let Purpose { is_compensation, is_withdrawal } = purpose;
    let calls = Arc::clone(&run.sagas.calls);
    if is_withdrawal && is_compensation && Failpoint::ReplacedWithoutWithdrawal.is_active() {
        return Some(Box::pin(ready(Ok(JobAnswer::Withdrawn(GotEvents::default())))));
    }
    if is_withdrawal && function.is_none() && Failpoint::CompensatedWithoutWithdrawal.is_active() {
        let result = StepResult::Reply(Bytes::new());
        return Some(Box::pin(ready(Ok(JobAnswer::Recorded {
            result,
            is_external: false,
            got: GotEvents::default(),
            at: Position::default(),
        }))));
    }
    let job = purpose.job(run, step)?.clone();
    let command = match is_withdrawal {
        true => {
            let schema = calls.catalog.get(&job.command).map_or(1, |it| it.schemas.version);
            StoredCommand { schema, ..StoredCommand::default() }
        }
        false => run.command_of(step, function)?,
    };
    let origin = run.saga.origin_as(step, run.step(step).identity, is_compensation);
    let call = JobCall {
        cause: (!is_withdrawal && !is_compensation).then(|| run.saga.cause_of_job(step, &job)),
        job,
        origin,
        command,
        context: run.context.clone(),
        is_withdrawal,
        waits_for_saga: true,
        saga_key: None,
    };
    Some(Box::pin(async move { call.attempt(&calls).await }))
}
