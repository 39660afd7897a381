//! Spawns and runs the workers of one kind of work. A runner lasts as long as its [owner](super::owner): one period in
//! which this node runs work items, such as a term as the leader.
//!
//! A *pointer* is a record that says when an item is due, and an item's *mailbox* collects its due pointers. A worker
//! is a task that calls [`ScheduledWork::run`] for one item, until that item's mailbox is empty.

use std::sync::Arc;

use catga_host::BoxFuture;
use catga_journal::Watermark;

use super::gate::{Callee, Gate};
use super::scheduled_work::{Queue, ScheduledWork};
use super::waiting_room::WaitingRoom;
use super::workers::{Mailbox, WorkerPlace, Workers};
use super::{SIGNALLED, Scheduler, refusals};
use crate::base::race::unless;

/// One kind of work with its workers. Each worker is a task of its own, and has an `Arc` of the runner.
pub(crate) struct Runner {
    pub(crate) scheduler: Arc<Scheduler>,
    pub(crate) workers: Workers,
    pub(super) queue: &'static Queue,
    pub(super) scheduled: Box<dyn ScheduledWork>,
    pub(super) waiting_room: WaitingRoom,
    /// Signalled when the owner ends, which ends the workers.
    ended: Arc<Watermark>,
}

impl Runner {
    pub(super) fn new(
        scheduler: &Arc<Scheduler>,
        queue: &'static Queue,
        scheduled: Box<dyn ScheduledWork>,
        ended: Arc<Watermark>,
    ) -> Arc<Self> {
        let node = &scheduler.node;
        let workers = Workers::new(&node.supervisor, queue.work, (queue.running_max)(&node.limits));
        let waiting_room = WaitingRoom::default();
        let runner = Arc::new(Self {
            scheduler: Arc::clone(scheduler),
            workers,
            queue,
            scheduled,
            waiting_room,
            ended,
        });
        let mut runners = scheduler.runners.lock();
        runners.retain(|former| former.strong_count() > 0);
        runners.push(Arc::downgrade(&runner));
        runner
    }

    /// True if this node runs all or some work items of this kind. A node that was started with `CATGA_HOLD_JOBS` runs
    /// none.
    pub(super) fn is_owned(&self) -> bool {
        let commands = &self.scheduler.commands;
        !commands.node.supervisor.is_in_safe_mode()
            && self.queue.workload.is_none_or(|workload| commands.balancer.owns(workload))
    }

    /// Starts the worker of a mailbox that [`Workers::open`] has returned.
    pub(crate) fn spawn_worker(self: &Arc<Self>, mailbox: Arc<Mailbox>) {
        let runner = Arc::clone(self);
        let worker = async move {
            unless(runner.ended.reach(SIGNALLED), runner.work(&mailbox)).await;
        };
        drop(self.scheduler.node.host.spawn(self.queue.name, Box::pin(worker)));
    }

    /// Runs `task` until the owner ends or the node drains.
    pub(super) fn spawn_until_drain(self: &Arc<Self>, task: BoxFuture<'static, ()>) {
        let runner = Arc::clone(self);
        let task = async move {
            unless(runner.ended.reach(SIGNALLED), unless(runner.scheduler.draining(), task)).await;
        };
        drop(self.scheduler.node.host.spawn(self.queue.name, Box::pin(task)));
    }

    /// False if no work item can be parked, because the waiting room is full or the node drains. An item then calls its
    /// callee in any case.
    pub(crate) fn can_park(&self) -> bool {
        !self.scheduler.drain.has_begun() && !self.waiting_room.is_full()
    }

    /// True if a work item must not call `callee` now, but wait for it.
    pub(crate) fn is_away(&self, callee: &Callee) -> bool {
        !callee.is_open(self.scheduler.node.host.now()) && self.can_park()
    }

    /// Moves the worker of `mailbox` into a slot of the callee of `gate`. Returns false if no such slot is free.
    pub(crate) fn try_move_to(&self, gate: &Arc<Gate>, command: &str, mailbox: &Mailbox) -> bool {
        // A work item must not overtake those that wait.
        (mailbox.is_at(gate) || !self.waiting_room.has_line(gate, command))
            && self.try_move_ahead(gate, command, mailbox)
    }

    /// As [`try_move_to`](Self::try_move_to), but takes a free slot even if other work items are parked. A slot that
    /// their line already waits for is not free.
    pub(crate) fn try_move_ahead(
        &self,
        gate: &Arc<Gate>,
        command: &str,
        mailbox: &Mailbox,
    ) -> bool {
        if mailbox.is_at(gate) {
            return true;
        }
        let Some(slot) = self.workers.slots_at(gate, command).try_take() else { return false };
        *mailbox.place.lock() = WorkerPlace::new(slot, Some(Arc::clone(gate)));
        true
    }

    /// Moves the worker of `mailbox` back into an ordinary slot of `command`, as soon as one is free.
    pub(crate) async fn move_back(&self, command: &str, mailbox: &Mailbox) {
        let slot = self.workers.slots(command).take().await;
        *mailbox.place.lock() = WorkerPlace::new(slot, None);
    }

    /// Runs the work item of `mailbox` until no due pointer is left.
    async fn work(self: &Arc<Self>, mailbox: &Mailbox) {
        let run = || {
            let turn = mailbox.place.lock().turn.take();
            refusals::scope(self.can_park(), turn, self.scheduled.run(self, mailbox))
        };
        while !self.workers.release(mailbox) {
            // Keep the guards until this iteration ends, so that the work counts against its concurrency limit while it
            // runs.
            let _limit_guards = mailbox.take_limit_guards();
            if self.is_draining() || self.scheduler.retrying(&mailbox.work, run).await.is_none() {
                // The node is shutting down. Empty the mailbox, which ends this loop. The pointers stay in the journal,
                // for the next owner.
                mailbox.take();
            }

            let wait = mailbox.place.lock().wait.take();
            if let Some(wait) = wait {
                let park = wait.callees[0].gate.park;
                park(self, *wait);
            }
        }
    }

    /// True if the work items of this kind must begin nothing more, because the node shuts down.
    /// [Awaited](Queue::is_awaited) items, such as sagas, go on as long as other work, such as a delivery, waits for
    /// one of them.
    fn is_draining(&self) -> bool {
        if self.queue.is_awaited {
            self.scheduler.is_draining()
        } else {
            self.scheduler.drain.has_begun()
        }
    }
}
