//! Runs a saga until it waits or ends: commits the machine's plans, and then starts their steps.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use catga_core::saga::StepResult;
use catga_core::{CatchPanic, Context, Failure, Fault, Offset, StreamName};
use catga_host::timeout;
use catga_journal::failpoints::Failpoint;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tracing::Instrument;

use super::hook::{Moment, SagaHook};
use super::machine::Machine;
use super::records::event::SagaEvent;
use super::records::instance::Instance;
use super::resting::RestingSagas;
use super::start::local_start::AnswerWithOffset;
use super::start::unawaited;
use super::{EventWaits, SagaId, SagaRuntime};
use crate::base::job_error::JobError;
use crate::base::race::{unless, yield_now};
use crate::base::supervisor::{Attempt, Interrupted};
use crate::command::commit::{JoinedJob, changed_meanwhile};
use crate::command::stored::{StoredCommand, unreadable};
use crate::scheduler::Scheduler;
use crate::scheduler::workers::Mailbox;

const LOG_TARGET: &str = "catga_runtime::jobs::saga::worker";

/// How long a waiting saga keeps its worker if a replay would be long.
const LINGER: Duration = Duration::from_secs(1);

/// The number of steps from which a replay counts as long.
const LONG_REPLAY_STEPS: usize = 32;

/// Runs the saga of `mailbox`.
pub(super) async fn run(
    sagas: &Arc<SagaRuntime>,
    event_waits: &EventWaits,
    resting: &RestingSagas,
    mailbox: &Mailbox,
) -> Result<(), Fault> {
    let scheduler = &*sagas.scheduler;
    let id = SagaId::of_job(&mailbox.job);
    let journal = scheduler.journal();
    let mut may_run_ahead = true;
    let mut interrupted = None;
    let mut report_to_schedule = None;
    if let Some((command, key)) = mailbox.job.split_once('/')
        && sagas.sends.has_schedule(command)
    {
        report_to_schedule = sagas.sends.find_schedule(command, key).await?;
    }
    loop {
        let (mut machine, caller) = match sagas.local_starts.take(&id, journal).await? {
            Some(start) => (start.machine, Some(start.answer)),
            None => (load(sagas, resting, &id, mailbox).await?, None),
        };
        if !machine.run.saga.has_ended()
            && scheduler.holds(machine.run.saga.record.incarnation).await?
        {
            // Check again after taking the pointers, so that a concurrent resume is not lost.
            let pointers = mailbox.take();
            if matches!(scheduler.holds(machine.run.saga.record.incarnation).await, Ok(true)) {
                return Ok(());
            }
            mailbox.put(pointers);
            continue;
        }
        let context = machine.run.context.clone();
        let trace_id = context.trace.map(|trace| format!("{:032x}", trace.trace_id));
        let span = tracing::debug_span!(target: LOG_TARGET, "saga", saga = %id, trace_id);
        machine.take_over();
        if let Some(why) = &interrupted {
            machine.block_after(why);
        }
        let machine = Mutex::new(machine);
        let mut worker = Worker {
            scheduler,
            hook: sagas.hook.as_deref(),
            event_waits,
            mailbox,
            machine,
            context,
            may_run_ahead,
            pointers: Vec::new(),
            caller,
        };
        let ran = pin!(worker.run()).instrument(span).await;
        match ran {
            Ok(()) => {
                let machine = worker.machine.into_inner();
                if let Some(report) = report_to_schedule
                    && let Some(answer) = machine.run.saga.history.answer()
                {
                    report(answer.is_success()).await;
                } else if let Some(failed) =
                    unawaited::Failed::of(&machine.run.saga.history, &scheduler.catalog)
                {
                    Box::pin(unawaited::report(&scheduler.node, &id, failed)).await?;
                }
                if machine.run.saga.history.steps.len() >= LONG_REPLAY_STEPS && machine.is_waiting()
                {
                    resting.put(machine);
                }
                // The saga's own pointer may arrive during the effect that removes it.
                mailbox.forget_removed(journal).await;
                return Ok(());
            }
            Err(stop) => {
                mailbox.put(worker.pointers);
                mailbox.has_failed.store(true, Ordering::Relaxed);
                match stop {
                    Stop::RanAhead => may_run_ahead = false,
                    Stop::Interrupted(
                        why @ (Interrupted::Crashed(_) | Interrupted::Panicked(_)),
                    ) if interrupted.is_none() => interrupted = Some(why),
                    Stop::Interrupted(why) => {
                        return Err(Fault::internal(format!("saga {id}: {why}")));
                    }
                    Stop::Failed(fault) => return Err(fault),
                }
            }
        }
    }
}

async fn load(
    sagas: &Arc<SagaRuntime>,
    resting: &RestingSagas,
    id: &SagaId,
    mailbox: &Mailbox,
) -> Result<Box<Machine>, Fault> {
    let journal = sagas.scheduler.journal();
    if let Some(machine) = resting.take(id.job())
        && machine.run.saga.is_current(journal).await?
    {
        return Ok(machine);
    }
    let missing = || unreadable(id.stream(), "it has a pointer and no record");
    // Each child may leave a wake-up for an ended saga. Only a worker that has missed its own end needs the answer.
    let saga = Instance::load_into(journal, id, mailbox.has_failed.load(Ordering::Relaxed), None);
    Ok(Machine::new(sagas, saga.await?.ok_or_else(missing)?))
}

/// Why a saga must be loaded again.
enum Stop {
    /// The function has seen the answer of a command whose effect failed to commit.
    RanAhead,
    Interrupted(Interrupted),
    Failed(Fault),
}

impl From<Fault> for Stop {
    fn from(fault: Fault) -> Self {
        Self::Failed(fault)
    }
}

struct Worker<'a> {
    scheduler: &'a Scheduler,
    hook: Option<&'a dyn SagaHook>,
    event_waits: &'a EventWaits,
    mailbox: &'a Mailbox,
    /// Shared by the futures of one task, so the lock is never contended.
    machine: Mutex<Box<Machine>>,
    context: Context,
    may_run_ahead: bool,
    /// The pointers from the mailbox since the last effect.
    pointers: Vec<StreamName>,
    /// The caller of a local start, until it has the answer.
    caller: Option<oneshot::Sender<AnswerWithOffset>>,
}

impl Worker<'_> {
    async fn run(&mut self) -> Result<(), Stop> {
        let mailbox = self.mailbox;

        loop {
            // With the version, a saga that advances between crashes is not suspected of them.
            let item = (mailbox.job.as_str(), self.machine().run.saga.record.version);
            let is_waiting = {
                let (attempt, turn) = mailbox.work.admit(item).await.map_err(Stop::Interrupted)?;
                let steps = pin!(self.run_steps(attempt));
                let ran = unless(turn, mailbox.work.timed(CatchPanic::new(steps))).await;
                let ran = ran.expect("passing the turn never ends");
                ran.map_err(|panic| Stop::Interrupted(Interrupted::Panicked(panic)))??
            };
            if !is_waiting || !self.linger().await {
                return Ok(());
            }
        }
    }

    /// Runs the function and its steps. Returns true once the saga waits, and false if it ends or the node drains.
    async fn run_steps(&mut self, mut attempt: Attempt) -> Result<bool, Stop> {
        let scheduler = self.scheduler;
        let event_waits = self.event_waits;
        loop {
            let pointers = self.mailbox.take();
            self.pointers.extend_from_slice(&pointers);
            let machine = self.machine();
            machine.wake(&pointers).await?;
            machine.advance();
            if machine.run.signals.is_unread
                && (machine.run.saga.pending.events.is_empty()
                    || Failpoint::WaitAfterRead.is_active())
            {
                machine.read_signals(event_waits).await?;
                machine.advance();
            }
            if machine.run.saga.has_changes() {
                if Failpoint::StepBeforePlan.is_active() {
                    machine.start_attempts();
                }
                self.call_hook(Moment::BeforeEffect).await?;
                self.commit().await?;
                attempt.advanced();
                self.call_hook(Moment::AfterEffect).await?;
            }
            // Read once: a drain that began between two reads would wait for attempts that were never started.
            let is_draining = scheduler.is_draining();
            let has_mail = !self.mailbox.is_empty();
            let machine = self.machine();
            if machine.run.saga.has_ended() || (is_draining && !machine.is_calling()) {
                return Ok(false);
            }
            if has_mail || machine.run.has_more || machine.run.signals.is_unread {
                yield_now().await;
            } else if !machine.run.saga.record.is_running() {
                return Ok(true);
            } else if !is_draining && let Some((step, command)) = machine.start_attempts() {
                self.call_hook(Moment::BeforeEffect).await?;
                self.run_command(step, &command, &mut attempt).await?;
                self.call_hook(Moment::AfterEffect).await?;
            } else {
                self.wait_for_attempts(&mut attempt).await;
            }
        }
    }

    async fn call_hook(&self, moment: Moment) -> Result<(), Fault> {
        let Some(hook) = self.hook else { return Ok(()) };
        self.while_calling(pin!(hook.at(moment))).await
    }

    /// Commits the next effect. Faults are retried here, since loading the saga again would repeat its calls.
    async fn commit(&mut self) -> Result<(), Fault> {
        let scheduler = self.scheduler;
        let writes = self.machine().run.saga.take_writes();
        let commit = || scheduler.commands.committer.commit_writes(writes.clone(), &self.context);
        let committed =
            self.while_calling(pin!(scheduler.retrying(&self.mailbox.work, commit))).await;
        self.committed(committed.flatten().ok_or_else(changed_meanwhile)?);
        Ok(())
    }

    fn committed(&mut self, offset: Offset) {
        self.pointers.clear();
        let saga = &mut self.machine.get_mut().run.saga;
        saga.committed(offset);
        if let Some(answer) = saga.history.answer()
            && let Some(caller) = self.caller.take()
        {
            // The caller may be gone.
            let _ = caller.send((answer.clone(), offset));
        }
    }

    /// Runs a command whose handler takes a `Tx`, in one effect with its result.
    ///
    /// If no other attempt runs, the function gets the answer before the commit, so that the same effect has the next
    /// plans.
    async fn run_command(
        &mut self,
        step: u32,
        command: &StoredCommand,
        attempt: &mut Attempt,
    ) -> Result<(), Stop> {
        let scheduler = self.scheduler;
        let runs_ahead = self.may_run_ahead && self.machine().is_idle();
        let span = self.machine().run.span(step);
        let saga = &self.machine().run.saga;
        let origin = saga.origin(step, saga.history.step(step).identity);
        let cause = saga.cause_of_step(step);
        let last = Mutex::new(None);
        let has_event = AtomicBool::new(false);
        let joined = |answer: StepResult| {
            let is_rerun = last.lock().replace(answer.clone()).is_some();
            let mut machine = self.machine.lock();
            machine.run.now = scheduler.now();
            if !runs_ahead {
                let change = machine.run.change_for(step, answer).ok();
                let event = change.map(|change| SagaEvent {
                    note: machine.run.note_of(step),
                    ..SagaEvent::new(machine.run.now.wall, step, change)
                });
                has_event.store(event.is_some(), Ordering::Relaxed);
                return Ok(machine.run.saga.draft(event.as_ref()));
            }
            if is_rerun {
                return Err(changed_meanwhile());
            }
            machine.finish_command(step, answer);
            machine.advance();
            Ok(machine.run.saga.take_writes())
        };
        let handler = &scheduler.joined_handlers[command.name.as_str()];
        let joined = JoinedJob { origin: &origin, cause: Some(&cause), writes: &joined };
        let run = handler.try_joined(&command.payload, &self.context, &joined, None);
        let committed = self.while_calling(pin!(run.instrument(span))).await;
        if committed.is_ok() {
            attempt.advanced();
        }
        match (committed, last.into_inner()) {
            (Ok(offset), Some(_)) if runs_ahead => self.committed(offset),
            (Ok(offset), Some(answer)) => {
                self.machine().finish_command(step, answer);
                self.machine()
                    .run
                    .saga
                    .draft_committed(offset, has_event.load(Ordering::Relaxed))?;
            }
            (Err(_), Some(_)) if runs_ahead => return Err(Stop::RanAhead),
            // If the command's effect is still in flight, either it or the record of this failure conflicts.
            (Err(error), _) => {
                let attempted = match error {
                    Failure::Fault(fault) if fault.is_permanent() => Ok(StepResult::Fault(fault)),
                    error => Err(JobError::transient(error)),
                };
                self.machine().finish(step, attempted);
            }
            (Ok(_), None) => return Err(changed_meanwhile().into()),
        }
        Ok(())
    }

    /// Runs `future` while polling the attempts. It is passed pinned, since it is too large to store twice.
    async fn while_calling<F: Future>(&self, future: Pin<&mut F>) -> F::Output {
        let attempts = poll_fn(|cx| {
            let _ = self.machine.lock().poll_attempts(cx);
            Poll::<()>::Pending
        });
        unless(attempts, future).await.expect("the attempts are always pending")
    }

    async fn wait_for_attempts(&self, attempt: &mut Attempt) {
        let commands = &self.scheduler.commands;
        let is_harmless = self.machine.lock().only_calls_applications();
        if is_harmless {
            attempt.set_harmless(true);
        }
        let timer = async {
            self.machine.lock().watch_attempts(&self.mailbox.work);
            attempt.set_resting(true);
            let times = self.machine.lock().next_times();
            let mut waits: Vec<_> = times.iter().map(|it| Box::pin(it.wait(commands))).collect();
            poll_fn(|cx| match waits.iter_mut().any(|wait| wait.as_mut().poll(cx).is_ready()) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            })
            .await;
        };
        let attempts = poll_fn(|cx| self.machine.lock().poll_attempts(cx));
        unless(attempts, unless(self.mailbox.filled(), timer)).await;
        attempt.set_resting(false);
        if is_harmless {
            attempt.set_harmless(false);
        }
        // A call that wakes itself must not starve other tasks.
        tokio::task::coop::consume_budget().await;
    }

    /// Keeps a waiting saga in memory for a moment, if that saves work. Returns true if it was woken meanwhile.
    async fn linger(&mut self) -> bool {
        let scheduler = self.scheduler;
        let machine = self.machine();
        let time = match machine.is_idle() {
            true if machine.run.saga.history.steps.len() < LONG_REPLAY_STEPS => return false,
            true => LINGER,
            // The function holds running steps that it may await later.
            false => scheduler.node.limits.attempt_timeout,
        };
        self.machine.get_mut().watch_attempts(&self.mailbox.work);
        let attempts = poll_fn(|cx| self.machine.lock().poll_attempts(cx));
        let woken = timeout(&*scheduler.node.host, time, unless(attempts, self.mailbox.filled()));
        unless(scheduler.draining(), woken).await.is_some_and(|woken| woken.is_ok())
    }

    fn machine(&mut self) -> &mut Machine {
        self.machine.get_mut()
    }
}
