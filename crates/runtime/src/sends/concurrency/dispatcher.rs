//! Starts the limited sends of one command, and notices when each has ended.

use std::sync::Arc;

use catga_core::{Fault, StreamName};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::lanes::{Entry, Lanes};
use super::{LimitedSends, Place, drive};
use crate::base::race::unless;
use crate::base::supervisor::Work;
use crate::command::Commands;
use crate::scheduler::Tasks;
use crate::scheduler::limiter::Limit;
use crate::scheduler::pointer::{nonce_of, parse};
use crate::scheduler::runner::Runner;
use crate::scheduler::slots::{Slot, Slots};
use crate::scheduler::time::{Clock, Now, Time};
use crate::sends::job::QUEUE;

/// The most sends that count against their limits at once. Only open sagas reach it, since they need no slot.
const RUNNING_MAX: usize = 100_000;

pub(super) struct Dispatcher {
    command: String,
    lanes: Mutex<Lanes>,
    changed: Notify,
    waiting_max: usize,
    /// How far the wall clock was ahead of the journal time at the start.
    wall_ahead_ms: u64,
}

impl Dispatcher {
    pub(super) fn new(commands: &Commands, command: &str) -> Self {
        let now = Now::of(commands);
        Self {
            command: command.to_owned(),
            lanes: Mutex::default(),
            changed: Notify::new(),
            // The pointer of a replaced or removed send waits for its turn too.
            waiting_max: commands.node.limits.sends.saturating_mul(2),
            wall_ahead_ms: now.wall.as_millis().saturating_sub(now.journal_ms),
        }
    }

    pub(super) fn try_add(&self, clock: Clock, key: &StreamName, limit: Limit) -> bool {
        let mut lanes = self.lanes.lock();
        if lanes.waiting() >= self.waiting_max {
            return false;
        }
        if let Some(((ms, _), nonce)) = parse(key.as_str()).zip(nonce_of(key.as_str())) {
            let order = ms + self.shift_ms(clock);
            lanes.add(Entry { lane: limit.lane, order, nonce, clock, most: limit.most });
            self.changed.notify_one();
        }
        true
    }

    /// Runs until the node drains.
    pub(super) async fn run(&self, runner: &Arc<Runner>, limited: &LimitedSends) {
        let scheduler = &runner.scheduler;
        let slots = runner.workers.slots(&self.command);
        let work = &slots.work;
        let mut turns = Tasks::new();
        let places =
            scheduler.retrying(work, || Place::all(scheduler.journal(), &self.command)).await;
        let Some(places) = places else { return };
        for entry in places {
            self.lanes.lock().start(entry);
            turns.push(Box::pin(self.turn(runner, work, entry, None)));
        }
        loop {
            let mut slot = unless(drive(&mut turns), self.next_slot(limited, &slots)).await;
            let mut lanes = self.lanes.lock();
            while slot.is_some()
                && lanes.running() < RUNNING_MAX
                && let Some(entry) = lanes.start_next()
            {
                turns.push(Box::pin(self.turn(runner, work, entry, slot)));
                slot = slots.try_take();
            }
            limited.has_room.notify_waiters();
        }
    }

    /// Waits until a lane can start a send, and for its slot.
    async fn next_slot(&self, limited: &LimitedSends, slots: &Slots) -> Slot {
        while self.lanes.lock().peek().is_none() {
            self.changed.notified().await;
        }
        // Only from here on is a wait a stall: the program has asked for its own limits.
        let _waiting = slots.waiting();
        while self.lanes.lock().running() >= RUNNING_MAX {
            self.changed.notified().await;
        }
        let slot = slots.take().await;
        limited.read_until(Now::of(&limited.commands)).await;
        slot
    }

    /// Counts `entry` during its attempt and its saga. Without a slot, a former owner has made the attempt.
    async fn turn(
        &self,
        runner: &Arc<Runner>,
        work: &Work,
        entry: Entry,
        slot: Option<Slot>,
    ) -> Result<(), Fault> {
        let scheduler = &runner.scheduler;
        if let Some(slot) = slot {
            self.attempt(runner, work, entry, slot).await;
        }
        if scheduler.catalog.is_saga(&self.command) {
            scheduler
                .retrying(work, || Place::vacated(scheduler, &self.command, entry.nonce))
                .await;
        }
        self.lanes.lock().end(entry);
        self.changed.notify_one();
        Ok(())
    }

    /// Gives the pointer of `entry` to a worker, unless it is gone, and waits until the worker has handled it.
    async fn attempt(
        &self,
        runner: &Arc<Runner>,
        work: &Work,
        entry: Entry,
        slot: Slot,
    ) -> Option<()> {
        let scheduler = &runner.scheduler;
        let workers = &runner.workers;
        let time = Time::new(entry.clock, entry.order - self.shift_ms(entry.clock));
        let prefix = QUEUE.pointer(time, entry.nonce, "");
        let read = || scheduler.journal().records(prefix.as_str(), prefix.as_str(), 1);
        let (pointer, _) = scheduler.retrying(work, read).await?.records.pop()?;
        let (_, job) = parse(pointer.as_str())?;
        let (turn, handled) = oneshot::channel();
        if let Some(mailbox) = workers.open(job, &pointer, work, slot, Some(turn)) {
            runner.spawn_worker(mailbox);
        }
        handled.await.ok()
    }

    /// What turns a time on `clock` into a wall time, so that no clock always comes first in a lane.
    fn shift_ms(&self, clock: Clock) -> u64 {
        if clock == Clock::Wall { 0 } else { self.wall_ahead_ms }
    }
}
