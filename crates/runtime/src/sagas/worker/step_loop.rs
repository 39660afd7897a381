//! The loop of a saga's worker. Each pass advances the machine, commits its writes, and then runs or awaits attempts.
//!
//! That order is the guarantee of a saga: a step begins only after its plan (the `Planned` event that describes it) is
//! committed.
//!
//! A *pointer* is a record that tells the scheduler when the saga is due. Due pointers arrive in the worker's mailbox.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;

use catga_host::timeout;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{CatchPanic, Fault, Offset};

use super::callees::Next;
use super::{LONG_REPLAY_STEPS, StopReason, Worker};
use crate::base::race::{unless, yield_now};
use crate::base::supervisor::{Attempt, Interrupted};
use crate::command::commit::changed_meanwhile;
use crate::sagas::hook::Moment;
use crate::sagas::machine::TxCommand;
use crate::sagas::start::local_start::AnswerWithOffset;
use crate::sagas::step_slots;

/// How long a waiting saga keeps its worker if a replay would be long.
const LINGER: Duration = Duration::from_secs(1);

/// How often a saga that has other attempts running checks whether a callee is still away.
const AWAY_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Why [`Worker::run_steps`] has returned.
enum Halt {
    /// The saga waits for a wake-up, an alarm or an operator.
    Waiting,
    /// The saga has ended or is parked, the node drains, or the journal is held.
    Finished,
}

impl Worker<'_> {
    /// Runs the saga under the supervisor, until the saga ends or no longer needs this worker.
    pub(super) async fn run(&mut self) -> Result<(), StopReason> {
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
    pub(super) fn note_committed(&mut self, offset: Offset) {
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
    pub(super) async fn while_polling_attempts<F: Future>(&self, future: Pin<&mut F>) -> F::Output {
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
}
