//! Runs one saga until it waits or ends. The scheduler calls [`run`] when one of the saga's *pointers* is due. A
//! pointer is a record that says when to run the saga, for example for a timer or after an awaited event.
//!
//! The saga's [`Machine`] decides what happens next. The worker commits the machine's writes, and only then lets it
//! start the planned steps. If the machine and the journal may disagree, the worker drops the machine, and the saga is
//! loaded again; [`StopReason`] lists these cases.
//!
//! This file loads the saga, and handles the end of a worker. [`step_loop`] is the loop of commits and attempts in
//! between, and [`tx_command`] runs a step whose handler takes a `Tx`. [`callees`] frees the worker's slot while the
//! saga waits for other applications.

mod callees;
mod step_loop;
mod tx_command;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use catga_vocabulary::{Context, Fault, StreamName};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tracing::{Instrument, Span};

use super::hook::SagaHook;
use super::machine::Machine;
use super::records::instance::Instance;
use super::resting::RestingSagas;
use super::start::local_start::AnswerWithOffset;
use super::start::unawaited;
use super::{EventWaits, SagaId, SagaRuntime};
use crate::base::supervisor::Interrupted;
use crate::command::stored::unreadable;
use crate::scheduler::Scheduler;
use crate::scheduler::runner::Runner;
use crate::scheduler::workers::Mailbox;

/// With at least this many steps, a replay counts as long, so the saga stays in memory while it waits.
const LONG_REPLAY_STEPS: usize = 32;

/// Drives one machine, from the load of its saga until the saga waits, ends or must be loaded again.
struct Worker<'a> {
    scheduler: &'a Scheduler,
    /// Set only in the test of a saga.
    hook: Option<&'a dyn SagaHook>,
    event_waits: &'a EventWaits,
    runner: &'a Runner,
    /// Receives the saga's pointers when they are due.
    mailbox: &'a Mailbox,
    /// Only the futures of one task share the machine, so the lock is never contended.
    machine: Mutex<Box<Machine>>,
    /// The context of the call that began the saga. It is a copy of the machine's, so that a commit can borrow it
    /// without the lock.
    context: Context,
    /// True if the function may get the answer of a command before the commit; see [`tx_command`].
    may_run_ahead: bool,
    /// The pointers that were taken from the mailbox since the last effect. They are put back if the worker fails.
    pointers: Vec<StreamName>,
    /// Sends the saga's answer to its caller, if that caller is on this node. `None` once the answer is sent.
    caller: Option<oneshot::Sender<AnswerWithOffset>>,
}

/// Why a worker has dropped its machine, so that the saga must be loaded again.
enum StopReason {
    /// The function has seen the answer of a command whose effect failed to commit.
    RanAhead,
    /// The worker has panicked, or earlier workers of this saga have repeatedly crashed the process.
    Interrupted(Interrupted),
    /// A read or a commit has failed, or another effect has changed the saga.
    Failed(Fault),
}

/// What the next load of a saga does differently, so that its worker does not stop for the same reason again.
struct Recovery {
    /// False after [`StopReason::RanAhead`]. The function then gets each answer only after its commit.
    may_run_ahead: bool,
    /// A panic or a crash for which the saga is to be blocked.
    interrupted: Option<Interrupted>,
}

/// Runs the saga of `mailbox` until it waits or ends, or the node drains.
pub(super) async fn run(
    sagas: &Arc<SagaRuntime>,
    event_waits: &EventWaits,
    resting: &RestingSagas,
    runner: &Runner,
    mailbox: &Mailbox,
) -> Result<(), Fault> {
    let scheduler = &*sagas.scheduler;
    let id = SagaId::named(&mailbox.name);
    let journal = scheduler.journal();
    let mut recovery = Recovery { may_run_ahead: true, interrupted: None };

    // Find the schedule that has begun the saga, if any. Do that now: once the saga has ended, the schedule may move on
    // to its next occurrence, and no longer name this saga.
    let mut report_to_schedule = None;
    if let Some((command, key)) = mailbox.name.split_once('/')
        && sagas.jobs.has_schedule(command)
    {
        report_to_schedule = sagas.jobs.find_schedule(command, key).await?;
    }

    // Each pass loads the saga anew.
    loop {
        let (mut machine, caller) = match sagas.local_starts.take(&id, journal).await? {
            Some(start) => (start.machine, Some(start.answer)),
            None => (load(sagas, resting, &id, mailbox).await?, None),
        };

        // Do not run a saga that the scheduler holds back. It does that after a restore, until an operator resumes the
        // work items, and while the saga is moving to another application.
        if !machine.run.saga.has_ended()
            && scheduler.holds(machine.run.saga.record.incarnation).await?
        {
            // Empty the mailbox, and then check again. If the work items were resumed in between, the pointers must be
            // put back, or the saga would not run.
            let pointers = mailbox.take();
            if matches!(scheduler.holds(machine.run.saga.record.incarnation).await, Ok(true)) {
                return Ok(());
            }
            mailbox.put(pointers);
            continue;
        }

        let span = saga_span(&id, &machine.run.context);
        machine.take_over();
        if let Some(why) = &recovery.interrupted {
            machine.block_after(why);
        }

        let mut worker =
            Worker::new(sagas, event_waits, runner, mailbox, machine, caller, &recovery);
        let ran = pin!(worker.run()).instrument(span).await;
        match ran {
            Ok(()) => {
                let machine = worker.machine.into_inner();
                let history = &machine.run.saga.history;

                // No caller gets the answer of a saga that a schedule or a job has begun, so it is reported here.
                if let Some(report) = report_to_schedule
                    && let Some(answer) = history.answer()
                {
                    report(answer.is_success()).await;
                } else if let Some(failed) = unawaited::Failed::of(history, &scheduler.catalog) {
                    Box::pin(unawaited::report(&scheduler.node, &id, failed)).await?;
                }

                if history.steps.len() >= LONG_REPLAY_STEPS && machine.is_waiting() {
                    resting.put(machine);
                }
                // Drop pointers that no longer exist. A pointer may have reached the mailbox while the saga's own
                // effect was removing it.
                mailbox.forget_removed(journal).await;
                return Ok(());
            }
            Err(reason) => {
                mailbox.put(worker.pointers);
                mailbox.has_failed.store(true, Ordering::Relaxed);
                recovery.prepare_reload(reason, &id)?;
            }
        }
    }
}

/// Returns the saga's machine from the `resting` cache, if the saga's record has not changed since. Otherwise loads the
/// saga from the journal.
async fn load(
    sagas: &Arc<SagaRuntime>,
    resting: &RestingSagas,
    id: &SagaId,
    mailbox: &Mailbox,
) -> Result<Box<Machine>, Fault> {
    let journal = sagas.scheduler.journal();
    if let Some(machine) = resting.take(id.name())
        && machine.run.saga.is_current(journal).await?
    {
        return Ok(machine);
    }

    // Do not load the history of a saga that has ended. Each of its children may still wake it, and each such load
    // would be wasted. But do load it after a worker has failed. That worker may have committed the saga's end without
    // noticing, so the answer must still be read and reported.
    let needs_ended_run = mailbox.has_failed.load(Ordering::Relaxed);
    let loading = Instance::load_into(journal, id, needs_ended_run, None);
    let missing = || unreadable(id.stream(), "it has a pointer and no record");
    Ok(Machine::new(sagas, loading.await?.ok_or_else(missing)?))
}

fn saga_span(id: &SagaId, context: &Context) -> Span {
    let trace_id = context.trace.map(|trace| format!("{:032x}", trace.trace_id));
    tracing::debug_span!("saga", saga = %id, trace_id)
}

impl<'a> Worker<'a> {
    fn new(
        sagas: &'a SagaRuntime,
        event_waits: &'a EventWaits,
        runner: &'a Runner,
        mailbox: &'a Mailbox,
        machine: Box<Machine>,
        caller: Option<oneshot::Sender<AnswerWithOffset>>,
        recovery: &Recovery,
    ) -> Self {
        Self {
            scheduler: &sagas.scheduler,
            hook: sagas.hook.as_deref(),
            event_waits,
            runner,
            mailbox,
            context: machine.run.context.clone(),
            machine: Mutex::new(machine),
            may_run_ahead: recovery.may_run_ahead,
            pointers: Vec::new(),
            caller,
        }
    }

    /// The machine, without locking.
    fn machine(&mut self) -> &mut Machine {
        self.machine.get_mut()
    }
}

impl Recovery {
    /// Prepares to load the saga again at once. Returns a fault if the scheduler must retry the work item instead.
    fn prepare_reload(&mut self, reason: StopReason, id: &SagaId) -> Result<(), Fault> {
        match reason {
            StopReason::RanAhead => self.may_run_ahead = false,
            StopReason::Interrupted(why @ (Interrupted::Crashed(_) | Interrupted::Panicked(_)))
                if self.interrupted.is_none() =>
            {
                self.interrupted = Some(why);
            }
            // Leave any other interruption to the scheduler. One example is a second panic, in the worker that was only
            // meant to block the saga.
            StopReason::Interrupted(why) => {
                return Err(Fault::internal(format!("saga {id}: {why}")));
            }
            StopReason::Failed(fault) => return Err(fault),
        }
        Ok(())
    }
}

impl From<Fault> for StopReason {
    fn from(fault: Fault) -> Self {
        Self::Failed(fault)
    }
}
