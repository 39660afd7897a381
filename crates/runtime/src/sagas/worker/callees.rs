//! Keeps a saga that only waits for other applications, its *callees*, out of the slots that other sagas need.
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

use std::pin::pin;

use super::Worker;
use crate::sagas::machine::AwaitedCallees;
use crate::sagas::scheduled::{QUEUE, command_in};
use crate::scheduler::gate::Callee;
use crate::scheduler::refusals;
use crate::scheduler::waiting_room::Wait;

/// What a worker does after it has started the due attempts.
pub(super) enum Next {
    AwaitAttempts,
    /// The saga may have something to record before it can be parked.
    Advance,
    /// The saga is parked.
    End,
}

impl Worker<'_> {
    /// If the saga only waits for other applications, moves the worker into a slot of one, or parks the saga.
    pub(super) fn choose_slot(&mut self) -> Next {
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
    pub(super) async fn await_turn(&self, guard: &Callee) {
        if let Some(turnstile) = &guard.gate.turnstile {
            let is_urgent = false;
            refusals::add_turn(turnstile.turn(&*self.scheduler.node.host, is_urgent).await);
        }
        self.machine.lock().admit_refused(guard);
    }

    /// Moves the worker from the slot of a callee into an ordinary one, which an attempt on this node needs.
    pub(super) async fn leave_callee(&self) {
        let moved = self.runner.move_back(command_in(&self.mailbox.name), self.mailbox);
        self.while_polling_attempts(pin!(moved)).await;
    }
}
