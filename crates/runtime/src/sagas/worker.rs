//! Runs one saga until it waits or ends. The scheduler calls [`run`] when one of the saga's *pointers* is due. A
//! pointer is a record that says when to run the saga, for example for a timer or after an awaited event.
//!
//! The saga's [`Machine`] decides what happens next. The worker commits the machine's writes, and only then lets it
//! start the planned steps. That order is the guarantee of a saga: a step begins only after its plan is committed. If
//! the machine and the journal may disagree, the worker drops the machine, and the saga is loaded again; [`StopReason`]
//! lists these cases.
//!
//! # Steps with a `Tx`
//!
//! The handler of a step or a compensation may take a `Tx`. The command's writes and the step's result commit in one
//! effect, so the command takes effect exactly once.
//!
//! When the handler has answered, the command's `propose` calls back for the saga's part of that effect. The docs of
//! the [machine](crate::sagas::machine) have a diagram. The callback works in one of two ways:
//!
//! | | running ahead | with a draft |
//! |---|---|---|
//! | used | if no other attempt runs | otherwise, and after running ahead has failed |
//! | the function gets the answer | before the commit | after the commit |
//! | the saga's part of the effect | the result, and the next plans | only the result |
//! | if the commit fails | the saga is loaded again | the machine records a failed attempt |
//!
//! A *draft* is a set of writes that is built without changing the machine, so it can simply be dropped if the commit
//! fails.
//!
//! Running ahead saves one effect for each step. It is not used while other attempts run, since loading the saga again
//! would repeat them.
//!
//! # Steps in other applications
//!
//! A saga that only waits for other applications, its *callees*, stays out of the slots that other sagas need.
//!
//! | the saga | its worker |
//! |---|---|
//! | runs an attempt on this node | is in an ordinary slot |
//! | only calls other applications | is in a slot of one of them |
//! | has only callees that are away, or have no free slot | ends, and [parks](crate::scheduler::waiting_room) the saga |
//!
//! A circuit breaker or a rate limit that has refused a step counts as a callee that is away.
//!
//! A parked saga is still *running* in the journal, so parking costs no effect. It drops its open calls, which is as
//! safe as a failover: the next attempt has the same key.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use catga_host::timeout;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{CatchPanic, Context, Failure, Fault, Offset, StreamName};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tracing::{Instrument, Span};

use super::hook::{Moment, SagaHook};
use super::machine::{AwaitedCallees, Machine, TxCommand};
use super::records::event::SagaEvent;
use super::records::instance::Instance;
use super::resting::RestingSagas;
use super::scheduled::{QUEUE, command_in};
use super::start::local_start::AnswerWithOffset;
use super::start::unawaited;
use super::{EventWaits, SagaId, SagaRuntime, step_slots};
use crate::base::attempt_failure::AttemptFailure;
use crate::base::race::{unless, yield_now};
use crate::base::supervisor::{Attempt, Interrupted};
use crate::command::catalog::{AttemptResult, JoinedError};
use crate::command::commit::{JoinedWork, changed_meanwhile};
use crate::command::stored::{StoredCommand, unreadable};
use crate::scheduler::gate::Callee;
use crate::scheduler::runner::Runner;
use crate::scheduler::waiting_room::Wait;
use crate::scheduler::workers::Mailbox;
use crate::scheduler::{Scheduler, refusals};

/// With at least this many steps, a replay counts as long, so the saga stays in memory while it waits.
const LONG_REPLAY_STEPS: usize = 32;

/// How long a waiting saga keeps its worker if a replay would be long.
const LINGER: Duration = Duration::from_secs(1);

/// How often a saga that has other attempts running checks whether a callee is still away.
const AWAY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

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
    /// True if the function may get the answer of a command before the commit; see the [module](self).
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

/// Why [`Worker::run_steps`] has returned.
enum Halt {
    /// The saga waits for a wake-up, an alarm or an operator.
    Waiting,
    /// The saga has ended or is parked, the node drains, or the journal is held.
    Finished,
}

/// What a worker does after it has started the due attempts.
enum Next {
    AwaitAttempts,
    /// The saga may have something to record before it can be parked.
    Advance,
    /// The saga is parked.
    End,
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
            // Empty the mailbox, and then check again. If the hold has ended in between, the pointers must be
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

    /// Runs the saga under the supervisor, until the saga ends or no longer needs this worker.
    async fn run(&mut self) -> Result<(), StopReason> {
        let mailbox = self.mailbox;

        loop {
            // The supervisor counts process crashes per `item`, to find work that keeps crashing the node. Include the
            // saga's version, so that a saga which advances between two crashes counts as a new item and is not blamed.
            let item = (mailbox.name.as_str(), self.machine().run.saga.record.version);
            let halt = {
                let (supervised, pass_turn) =
                    mailbox.work.admit(item).await.map_err(StopReason::Interrupted)?;
                let steps = pin!(self.run_steps(supervised));
                let ran = unless(pass_turn, mailbox.work.timed(CatchPanic::new(steps))).await;
                let ran = ran.expect("passing the turn never ends");
                ran.map_err(|panic| StopReason::Interrupted(Interrupted::Panicked(panic)))??
            };

            let continues = matches!(halt, Halt::Waiting) && self.linger().await;
            if !continues {
                return Ok(());
            }
        }
    }

    /// Runs the function and its steps. `supervised` tells the supervisor whether this worker makes progress.
    async fn run_steps(&mut self, mut supervised: Attempt) -> Result<Halt, StopReason> {
        let scheduler = self.scheduler;
        let event_waits = self.event_waits;
        let runner = self.runner;
        let mailbox = self.mailbox;

        loop {
            let pointers = self.mailbox.take();
            self.pointers.extend_from_slice(&pointers);
            let machine = self.machine();
            machine.wake(&pointers).await?;
            machine.advance();

            // Search for awaited events only when the saga has no uncommitted events of its own. One of those may plan
            // a wait, and a wait must be committed before its stream is read. Otherwise an event between the read and
            // the commit would neither be found nor wake the saga.
            if machine.run.signals.is_unread
                && (machine.run.saga.pending.events.is_empty()
                    || Failpoint::WaitAfterRead.is_active())
            {
                machine.read_signals(event_waits).await?;
                machine.advance();
            }

            machine.free_step_slots();
            if machine.run.saga.has_changes() {
                if Failpoint::StepBeforePlan.is_active() {
                    machine.start_attempts(runner);
                }
                self.call_hook(Moment::BeforeEffect).await?;
                self.commit().await?;
                supervised.advanced();
                self.call_hook(Moment::AfterEffect).await?;
            }

            // `is_draining` is read only once. If a drain began between two reads, the worker would wait for attempts
            // that it has never started.
            // A hold begins no attempt either, and `resume` finds the saga by its pointers.
            let is_draining = !scheduler.has_checked_databases().await
                || scheduler.is_journal_held().await?
                || scheduler.is_draining();
            let has_new_pointers = !self.mailbox.is_empty();
            let machine = self.machine();

            // When the node shuts down, let the awaited attempts finish first. Otherwise the node that takes over would
            // have to repeat them.
            if machine.run.saga.has_ended() || (is_draining && !machine.awaits_attempts()) {
                return Ok(Halt::Finished);
            }

            if has_new_pointers || machine.run.must_advance_again || machine.run.signals.is_unread {
                // The next pass has work at once. Yield first, so that this loop does not starve other tasks.
                yield_now().await;
            } else if !machine.run.saga.record.is_running() {
                return Ok(Halt::Waiting);
            } else if !is_draining && mailbox.is_at_callee() && machine.has_local_attempt_due() {
                Box::pin(self.leave_callee()).await;
            } else if !is_draining
                && let Some(TxCommand { step, command }) = machine.start_attempts(runner)
            {
                self.call_hook(Moment::BeforeEffect).await?;
                self.run_tx_command(step, &command, &mut supervised).await?;
                self.call_hook(Moment::AfterEffect).await?;
            } else {
                match self.choose_slot() {
                    Next::AwaitAttempts => self.wait_for_attempts(&mut supervised).await,
                    Next::Advance => yield_now().await,
                    Next::End => return Ok(Halt::Finished),
                }
            }
        }
    }

    /// Lets the hook of a test delay or fail the worker at `moment`.
    async fn call_hook(&self, moment: Moment) -> Result<(), Fault> {
        let Some(hook) = self.hook else { return Ok(()) };
        self.while_polling_attempts(pin!(hook.at(moment))).await
    }

    /// Commits the saga's pending writes as one effect.
    ///
    /// A fault of the commit is retried here, since loading the saga again would repeat its running attempts.
    async fn commit(&mut self) -> Result<(), Fault> {
        let scheduler = self.scheduler;
        let writes = self.machine().run.saga.take_writes();
        let commit = || scheduler.commands.committer.commit_writes(writes.clone(), &self.context);
        let committed =
            self.while_polling_attempts(pin!(scheduler.retrying(&self.mailbox.work, commit))).await;

        // There is no offset if the node drains, or if a condition of the effect does not hold.
        let offset = committed.flatten().ok_or_else(changed_meanwhile)?;
        self.note_committed(offset);
        Ok(())
    }

    /// Notes that the saga's writes are committed at `offset`. If the saga has answered, a local caller gets the
    /// answer.
    fn note_committed(&mut self, offset: Offset) {
        self.pointers.clear();
        let saga = &mut self.machine.get_mut().run.saga;
        saga.committed(offset);

        if let Some(answer) = saga.history.answer()
            && let Some(caller) = self.caller.take()
        {
            // The caller may be gone.
            let _ = caller.send(AnswerWithOffset { answer: answer.clone(), offset });
        }
    }

    /// Runs `future`, and polls the running attempts meanwhile. The machine keeps their results for its next advance.
    ///
    /// `future` is passed pinned, since it is too large to be stored both here and in the caller.
    async fn while_polling_attempts<F: Future>(&self, future: Pin<&mut F>) -> F::Output {
        let attempts = poll_fn(|cx| {
            let _ = self.machine.lock().poll_attempts(cx);
            Poll::<()>::Pending
        });
        unless(attempts, future).await.expect("the attempts are always pending")
    }

    /// Waits until an attempt may have a result, a pointer arrives, a step gets a slot or a turn, or a timer, a timeout
    /// or a retry is due.
    async fn wait_for_attempts(&self, supervised: &mut Attempt) {
        let commands = &self.scheduler.commands;

        // If the saga only waits for other applications, tell the supervisor not to blame it for any crash in that
        // time.
        let is_harmless = self.machine.lock().only_calls_applications();
        if is_harmless {
            supervised.set_harmless(true);
        }

        // This block is polled last, so it does no work if an attempt ends at its first poll.
        let next_due_time = async {
            // The supervisor watches each attempt for a stall, in place of the worker as a whole.
            self.machine.lock().watch_attempts(&self.mailbox.work);
            supervised.set_resting(true);

            let mut times = self.machine.lock().next_due_times();
            let guards = self.machine.lock().refusing_guards();
            // A saga that cannot be parked must notice that it is no longer needed during a drain.
            let is_unparked = !guards.is_empty() && !self.runner.can_park();
            if self.machine.lock().has_callee_away() || is_unparked {
                times.push(self.scheduler.now().after(AWAY_CHECK_INTERVAL));
            }
            let mut sleeps: Vec<_> =
                times.iter().map(|time| Box::pin(time.wait(commands))).collect();
            let mut turns: Vec<_> =
                guards.iter().map(|guard| Box::pin(self.await_turn(guard))).collect();
            poll_fn(|cx| {
                let is_due = sleeps.iter_mut().any(|sleep| sleep.as_mut().poll(cx).is_ready())
                    || turns.iter_mut().any(|turn| turn.as_mut().poll(cx).is_ready());
                if is_due { Poll::Ready(()) } else { step_slots::poll_lacking(cx) }
            })
            .await;
        };
        let attempts = poll_fn(|cx| self.machine.lock().poll_attempts(cx));
        unless(attempts, unless(self.mailbox.filled(), next_due_time)).await;

        supervised.set_resting(false);
        if is_harmless {
            supervised.set_harmless(false);
        }
        // A call that keeps waking itself must not starve other tasks.
        tokio::task::coop::consume_budget().await;
    }

    /// Keeps the worker of a waiting saga for a while, if that may save a long replay or a repeated attempt.
    ///
    /// Returns true if the saga was woken in that time.
    async fn linger(&mut self) -> bool {
        step_slots::drop_unneeded();
        let scheduler = self.scheduler;
        let machine = self.machine();
        let time = if !machine.is_idle() {
            // Attempts are still running for steps that the function does not await now, but may await later.
            scheduler.node.limits.attempt_timeout
        } else if machine.run.saga.history.steps.len() >= LONG_REPLAY_STEPS {
            LINGER
        } else {
            return false;
        };

        self.machine.get_mut().watch_attempts(&self.mailbox.work);
        let attempts = poll_fn(|cx| self.machine.lock().poll_attempts(cx));
        let woken = timeout(&*scheduler.node.host, time, unless(attempts, self.mailbox.filled()));
        unless(scheduler.draining(), woken).await.is_some_and(|woken| woken.is_ok())
    }

    /// Makes one attempt at `command`, which is the command of `step` or its compensation.
    async fn run_tx_command(
        &mut self,
        step: u32,
        command: &StoredCommand,
        supervised: &mut Attempt,
    ) -> Result<(), StopReason> {
        let scheduler = self.scheduler;
        let runs_ahead = self.may_run_ahead && self.machine().is_idle();
        let span = self.machine().run.span(step);
        let saga = &self.machine().run.saga;
        let origin = saga.origin(step, saga.history.step(step).identity);
        let cause = saga.cause_of_step(step);
        self.context.failed_attempts = saga.failures.attempts(step);

        // `propose` calls `saga_writes`. After a conflict, the handler runs again, and so does this callback.
        let last_answer = Mutex::new(None);
        let draft_has_event = AtomicBool::new(false);
        let saga_writes = |answer: StepResult| {
            let is_rerun = last_answer.lock().replace(answer.clone()).is_some();
            let mut machine = self.machine.lock();
            machine.run.now = scheduler.now();

            if !runs_ahead {
                let event = result_event(&machine, step, answer);
                draft_has_event.store(event.is_some(), Ordering::Relaxed);
                return Ok(machine.run.saga.draft(event.as_ref()));
            }
            // Fail a rerun: the saga's function has already seen the first answer, and cannot be given another one.
            if is_rerun {
                return Err(changed_meanwhile());
            }
            machine.record_result(step, answer);
            machine.advance();
            Ok(machine.run.saga.take_writes())
        };

        let handler = &scheduler.joined_handlers[command.name.as_str()];
        let joined = JoinedWork { origin: &origin, cause: Some(&cause), writes: &saga_writes };
        let running = handler.try_joined(&command.payload, &self.context, &joined, None);
        let committed = self.while_polling_attempts(pin!(running.instrument(span))).await;
        if committed.is_ok() {
            supervised.advanced();
        }

        match (committed, last_answer.into_inner()) {
            (Ok(offset), Some(_)) if runs_ahead => self.note_committed(offset),
            // The draft is committed. Now apply the same result to the machine.
            (Ok(offset), Some(answer)) => {
                let machine = self.machine();
                machine.record_result(step, answer);
                let has_event = draft_has_event.load(Ordering::Relaxed);
                machine.run.saga.draft_committed(offset, has_event)?;
            }
            (Err(_), Some(_)) if runs_ahead => return Err(StopReason::RanAhead),
            // Record the failure, although the command's effect may still be in flight. That is safe: both effects
            // require the saga's record to be unchanged, so at most one of them commits.
            (Err(error), _) => self.machine().finish_attempt(step, result_of_error(error)),
            // The command succeeded without calling `saga_writes`, so the committed effect has no writes from this
            // machine. The machine may be out of date, so load the saga again.
            (Ok(_), None) => return Err(changed_meanwhile().into()),
        }
        Ok(())
    }

    /// If the saga only waits for other applications, moves the worker into a slot of one, or parks the saga.
    fn choose_slot(&mut self) -> Next {
        let Self { runner, mailbox, scheduler, .. } = *self;
        let machine = self.machine.get_mut();
        let Some(AwaitedCallees { called, away }) = machine.awaited_callees() else {
            return Next::AwaitAttempts;
        };
        let command = command_in(&mailbox.name);
        let has_slot = called.iter().any(|callee| mailbox.is_at(&callee.gate))
            || called.iter().any(|callee| runner.try_move_to(&callee.gate, command, mailbox));
        if has_slot || !runner.can_park() {
            return Next::AwaitAttempts;
        }
        if machine.may_advance() {
            return Next::Advance;
        }

        // The journal has no pointers for the timers of a running saga, so the waiting room must know the next one.
        let now = scheduler.now();
        let at_most = machine.next_due_times().into_iter().map(|time| now.sleep_before(time)).min();
        if at_most.is_some_and(|time| time.is_zero()) {
            return Next::AwaitAttempts;
        }

        // Wake-ups that no effect has deleted yet are parked too, so that the next worker deletes them.
        let mut pointers = std::mem::take(&mut self.pointers);
        let alarms = &machine.run.saga.record.alarms;
        pointers.extend(alarms.iter().map(|alarm| QUEUE.pointer(*alarm, 0, &mailbox.name)));
        let callees = [called, away].concat();
        mailbox.park(Wait {
            command: command.to_owned(),
            pointers,
            callees,
            is_urgent: false,
            at_most,
            limit: None,
        });
        Next::End
    }

    /// Waits for a turn at `guard` without parking, since other steps are running, and lets one refused step use it.
    async fn await_turn(&self, guard: &Callee) {
        if let Some(turnstile) = &guard.gate.turnstile {
            let is_urgent = false;
            refusals::add_turn(turnstile.turn(&*self.scheduler.node.host, is_urgent).await);
        }
        self.machine.lock().admit_refused(guard);
    }

    /// Moves the worker from the slot of a callee into an ordinary one, which an attempt on this node needs.
    async fn leave_callee(&self) {
        let moved = self.runner.move_back(command_in(&self.mailbox.name), self.mailbox);
        self.while_polling_attempts(pin!(moved)).await;
    }
}

impl Recovery {
    /// Prepares to load the saga again at once. Returns a fault if the scheduler must retry the worker instead.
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

/// The saga's event for the `answer` of `step`. It leaves the machine unchanged.
///
/// `None` if the answer will block the saga instead, for example because it is too large.
fn result_event(machine: &Machine, step: u32, answer: StepResult) -> Option<SagaEvent> {
    let run = &machine.run;
    let change = run.change_for(step, answer).ok()?;
    Some(SagaEvent { note: run.note_of(step), ..SagaEvent::new(run.now.wall, step, change) })
}

/// A permanent fault is the result of the step. Any other error is a failed attempt, which is retried.
fn result_of_error(error: JoinedError) -> AttemptResult {
    match error {
        Failure::Fault(fault) if fault.is_permanent() => Ok(StepResult::Fault(fault)),
        error => Err(AttemptFailure::transient(error)),
    }
}
