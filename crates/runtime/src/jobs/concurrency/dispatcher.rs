//! Starts one command's jobs that have a concurrency limit, and notices when each has ended. The jobs wait in
//! [lanes](super::lanes), one queue for each key, which choose the next job to start. Each entry of a lane stands for
//! a *pointer*, the record in the journal that says when a job is due.
//!
//! A job counts against its limit during its attempt. If it begins a saga, it counts until that saga has ended.

use std::sync::Arc;

use catga_vocabulary::{Fault, StreamName};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::lanes::{Entry, Lanes};
use super::{LanePlace, LimitedJobs, drive};
use crate::base::race::unless;
use crate::base::supervisor::Work;
use crate::command::Commands;
use crate::jobs::scheduled::QUEUE;
use crate::scheduler::Tasks;
use crate::scheduler::limiter::Limit;
use crate::scheduler::pointer::{nonce_of, parse};
use crate::scheduler::runner::Runner;
use crate::scheduler::slots::{Slot, Slots};
use crate::scheduler::time::{Clock, Now, Time};
use crate::scheduler::workers::LimitGuard;

/// The most jobs of one command that count against their limits at once.
///
/// In practice only open sagas can reach this number. A running attempt needs one of the scheduler's few slots, but a
/// saga that a job has begun counts against the limit without keeping that job's slot.
const RUNNING_MAX: usize = 100_000;

/// Dispatches the limited jobs of one command.
pub(super) struct Dispatcher {
    command: String,
    lanes: Mutex<Lanes>,
    /// Notified when an entry is added to the lanes, and when a job ends.
    changed: Notify,
    /// The jobs that [`try_start`](Self::try_start) has started, and whose end nothing awaits yet.
    resumed: Mutex<Vec<(Entry, oneshot::Receiver<()>)>>,
    /// Notified when a job is added to `resumed`.
    resumed_added: Notify,
    /// The most entries that may wait in the lanes.
    waiting_max: usize,
    /// How far the wall clock was ahead of the journal time when the dispatcher was created.
    wall_ahead_ms: u64,
}

impl Dispatcher {
    pub(super) fn new(commands: &Commands, command: &str) -> Self {
        let now = Now::of(commands);
        Self {
            command: command.to_owned(),
            lanes: Mutex::default(),
            changed: Notify::new(),
            resumed: Mutex::default(),
            resumed_added: Notify::new(),
            // Twice the limit of jobs, since the lanes also have entries for jobs that were replaced or removed:
            // their pointers stay in the journal until they are due and handled.
            waiting_max: commands.node.limits.sends.saturating_mul(2),
            wall_ahead_ms: now.wall.as_millis().saturating_sub(now.journal_ms),
        }
    }

    /// Queues the due pointer `key`. Returns false if the lanes are full.
    pub(super) fn try_add(
        &self,
        clock: Clock,
        key: &StreamName,
        limit: Limit,
        is_urgent: bool,
    ) -> bool {
        let mut lanes = self.lanes.lock();
        if lanes.waiting() >= self.waiting_max {
            return false;
        }
        if let Some(entry) = self.entry(clock, key, limit, is_urgent) {
            lanes.add(entry);
            self.changed.notify_one();
        }
        true
    }

    /// Counts the due pointer `key` against its limit until the guard is dropped. Returns `None` if there is no room.
    pub(super) fn try_start(
        &self,
        clock: Clock,
        key: &StreamName,
        limit: Limit,
        is_urgent: bool,
    ) -> Option<LimitGuard> {
        let entry = self.entry(clock, key, limit, is_urgent)?;
        let mut lanes = self.lanes.lock();
        if lanes.running() >= RUNNING_MAX || !lanes.try_start(entry) {
            return None;
        }
        let (limit_guard, handled) = oneshot::channel();
        self.resumed.lock().push((entry, handled));
        self.resumed_added.notify_one();
        Some(limit_guard)
    }

    /// The entry for the pointer `key`; `None` if that key is malformed.
    fn entry(
        &self,
        clock: Clock,
        key: &StreamName,
        limit: Limit,
        is_urgent: bool,
    ) -> Option<Entry> {
        let order = parse(key.as_str())?.due_ms + self.shift_ms(clock);
        let nonce = nonce_of(key.as_str())?;
        let Limit { lane, most } = limit;
        Some(Entry { lane, can_wait: !is_urgent, order, nonce, clock, most })
    }

    /// Starts jobs whenever a lane has room and a slot is free. Runs until the node shuts down.
    pub(super) async fn run(&self, runner: &Arc<Runner>, limited: &LimitedJobs) {
        let scheduler = &runner.scheduler;
        let slots = runner.workers.slots(&self.command);
        let work = &slots.work;
        let mut running = Tasks::new();

        // First count the sagas that are still open from before this dispatcher, such as those begun under the previous
        // leader. They count against the limits too.
        let read_places = || LanePlace::read_all(scheduler.journal(), &self.command);
        let Some(open_sagas) = scheduler.retrying(work, read_places).await else { return };
        for entry in open_sagas {
            self.lanes.lock().start(entry);
            running.push(Box::pin(self.run_entry(runner, work, entry, None)));
        }
        running.push(Box::pin(self.await_resumed(runner, work)));

        loop {
            // Wait for a slot, and poll the running jobs meanwhile. `drive` never returns, so `slot` is `Some`.
            let mut slot = unless(drive(&mut running), self.next_slot(limited, &slots)).await;
            let mut lanes = self.lanes.lock();
            // Start jobs until no slot is free, too many are running, or no lane has room.
            while slot.is_some()
                && lanes.running() < RUNNING_MAX
                && let Some(entry) = lanes.start_next()
            {
                running.push(Box::pin(self.run_entry(runner, work, entry, slot)));
                slot = slots.try_take();
            }
            limited.room_freed.notify_waiters();
        }
    }

    /// Makes room in a lane whenever a job from [`try_start`](Self::try_start) has ended. Never returns.
    async fn await_resumed(&self, runner: &Arc<Runner>, work: &Work) -> Result<(), Fault> {
        let mut running = Tasks::new();
        loop {
            for (entry, handled) in self.resumed.lock().drain(..) {
                running.push(Box::pin(async move {
                    let _ = handled.await;
                    self.run_entry(runner, work, entry, None).await
                }));
            }
            unless(drive(&mut running), self.resumed_added.notified()).await;
        }
    }

    /// Waits until a lane can start a job, and then for a slot for that job.
    async fn next_slot(&self, limited: &LimitedJobs, slots: &Slots) -> Slot {
        while self.lanes.lock().peek().is_none() {
            self.changed.notified().await;
        }

        // From here on, tell the supervisor that jobs are waiting, so that it can report a stall. The wait above is no
        // stall, since it only enforces the limits that the program has asked for.
        let _waiting = slots.waiting();
        while self.lanes.lock().running() >= RUNNING_MAX {
            self.changed.notified().await;
        }
        let slot = slots.take().await;
        limited.wait_for_scanners(Now::of(&limited.commands)).await;
        slot
    }

    /// Runs the job of `entry`, waits for the end of its saga if it begins one, and then makes room in its lane.
    ///
    /// `slot` is `None` if the job has run already, so that only its saga is left to wait for.
    async fn run_entry(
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
            let vacate = || LanePlace::vacate_after_saga(scheduler, &self.command, entry.nonce);
            scheduler.retrying(work, vacate).await;
        }
        self.lanes.lock().end(entry);
        self.changed.notify_one();
        Ok(())
    }

    /// Gives the pointer of `entry` to a worker, and waits until the worker has handled it.
    ///
    /// Returns early if the pointer was deleted meanwhile, or if the node shuts down. The result has no meaning.
    async fn attempt(
        &self,
        runner: &Arc<Runner>,
        work: &Work,
        entry: Entry,
        slot: Slot,
    ) -> Option<()> {
        let scheduler = &runner.scheduler;
        let workers = &runner.workers;

        // Find the pointer by the prefix of its key. The key ends with the job's name, which an entry does not store,
        // but the time and the nonce before the name are enough.
        let time = Time::new(entry.clock, entry.order - self.shift_ms(entry.clock));
        let prefix = QUEUE.pointer(time, entry.nonce, "");
        let read = || scheduler.journal().records(prefix.as_str(), prefix.as_str(), 1);
        let (pointer, _) = scheduler.retrying(work, read).await?.records.pop()?;
        let name = parse(pointer.as_str())?.name;

        // The worker drops the guard when it has handled the pointer, which wakes `handled`.
        let (limit_guard, handled) = oneshot::channel();
        if let Some(mailbox) = workers.open(name, &pointer, work, slot, Some(limit_guard)) {
            runner.spawn_worker(mailbox);
        }
        handled.await.ok()
    }

    /// What must be added to a time on `clock` to get roughly the wall time.
    ///
    /// A lane sorts the pointers of all clocks together. Journal times are far smaller than wall times, so without the
    /// shift the jobs that are due at a wall time would always come last.
    fn shift_ms(&self, clock: Clock) -> u64 {
        if clock == Clock::Wall { 0 } else { self.wall_ahead_ms }
    }
}
