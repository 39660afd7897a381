//! Reads the pointers of one kind of work on one clock, in the order of their times, and dispatches each when it is
//! due.
//!
//! A pointer is a small record whose key says when a work item is due. To dispatch it, the scanner follows the first
//! row that applies:
//!
//! | if | the scanner |
//! |---|---|
//! | the item's command is paused | skips the pointer, and scans again after the pause |
//! | the item has a concurrency limit | passes the pointer to the [limiter](super::limiter) |
//! | the item has a worker | puts the pointer into the mailbox of that worker |
//! | the item's command has a free slot and no backlog | starts a worker |
//! | none applies, or the limiter is full | adds the pointer to the command's [backlog](super::backlogs) |
//!
//! A *slot* is the permission to run one worker, and a *backlog* is a command's due items that wait for a slot. The
//! scan itself never waits for a slot, so a slow command does not hold up the others. The waiting is done by a separate
//! future for each backlog.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, ready};
use std::time::Duration;

use catga_journal::RecordWatch;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Fault, StreamName};
use futures_util::StreamExt;

use super::Tasks;
use super::backlogs::{BacklogKey, Backlogs, PointerRange};
use super::downtime::Cohort;
use super::pointer::{ParsedPointer, PointerValue, parse};
use super::restore::RESUMED;
use super::runner::Runner;
use super::slots::{Slot, Slots};
use super::time::{Clock, Now, Time};
use crate::base::race::{unless, yield_now};

/// The number of pointers per read.
const PAGE: usize = 64;

/// The longest sleep before the scanner reads the next pointer again, since that pointer may have been deleted.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Dispatches the pointers of one kind of work on one clock.
pub(super) struct Scanner<'r> {
    runner: &'r Arc<Runner>,
    clock: Clock,
    /// The prefix of the keys of the pointers.
    prefix: String,
    /// The name in findings and logs.
    pub(crate) name: String,
    /// See [`has_timers`](Self::has_timers).
    has_timers: AtomicBool,
    /// If set, the scanner dispatches only this *cohort*: the timers that were set between two particular downtimes
    /// (periods in which no node ran). These timers are due earlier than their keys say.
    cohort: Option<Cohort>,
}

impl<'r> Scanner<'r> {
    pub(crate) fn new(runner: &'r Arc<Runner>, clock: Clock) -> Self {
        let prefix = runner.queue.prefix(clock);
        let has_timers = AtomicBool::new(false);
        let name = format!("due {}s ({})", runner.queue.name, clock.name());
        Self { runner, clock, prefix, name, has_timers, cohort: None }
    }

    /// A scanner for the timers of `cohort` only.
    pub(super) fn of_cohort(runner: &'r Arc<Runner>, cohort: Cohort) -> Self {
        Self { cohort: Some(cohort), ..Self::new(runner, Clock::Journal) }
    }

    /// Runs the scan, and beside it one future for each command that has a backlog. Ends with the first fault.
    pub(crate) async fn run(&self) -> Result<(), Fault> {
        let (backlogs, mut new_backlogs) = Backlogs::new();
        let mut tasks = Tasks::new();
        let backlogs = &backlogs;
        tasks.push(Box::pin(self.scan(backlogs)));

        let run = poll_fn(move |cx| {
            loop {
                while let Poll::Ready(Some(backlog)) = new_backlogs.poll_recv(cx) {
                    tasks.push(Box::pin(self.dispatch_backlog(backlogs, backlog)));
                }
                let Some(ended) = ready!(tasks.poll_next_unpin(cx)) else {
                    return Poll::Ready(Ok(()));
                };
                // A fault ends the scanner. `Ok` only means that one backlog is empty, so the other futures go on.
                ended?;
            }
        });
        run.await
    }

    /// Moves a cursor through the pointers, and sleeps whenever the next one is not due. Runs until a read fails.
    async fn scan(&self, backlogs: &Backlogs) -> Result<(), Fault> {
        let commands = &self.runner.scheduler.commands;
        let journal = &commands.node.journal;
        let pointers = match self.cohort {
            // A cohort's scanner does not watch for new pointers. If a timer's pointer is written after a downtime, the
            // time in its key is already corrected for that downtime, so the ordinary scanner finds it in time.
            Some(_) => Arc::default(),
            None => journal.watch_records(&self.prefix),
        };
        let resumed = journal.watch_records(RESUMED);
        if self.runner.queue.pausable.is_some() {
            commands.pauses.notify_on_change(&resumed);
        }

        // All pointers below the cursor are dispatched. `None` means that no pointer is left.
        let mut cursor = Some(self.prefix.clone());
        loop {
            cursor = self.rewind(cursor, &pointers, &resumed);
            let changed = unless(pointers.changed(), resumed.changed());
            let Some(from) = &cursor else {
                self.has_timers.store(false, Ordering::Relaxed);
                changed.await;
                continue;
            };

            let wait = Now::of(commands).sleep_before(self.time_of(from));
            if wait.is_zero() {
                cursor = self.dispatch_page(from, backlogs).await?;
                // Before yielding, tell the limiter that more due pointers may follow, so that it waits for them before
                // it chooses the next work item.
                let _reported = match (self.runner.scheduled.limiter(), &cursor) {
                    (Some(limiter), Some(next)) => limiter.report_cursor(self.time_of(next)),
                    _ => None,
                };
                yield_now().await;
                continue;
            }

            self.has_timers.store(self.clock == Clock::Journal, Ordering::Relaxed);
            let slept = unless(changed, commands.node.host.sleep(wait.min(RECHECK_INTERVAL))).await;
            if slept.is_some() {
                // The sleep has ended. If it was cut to `RECHECK_INTERVAL`, nothing is due yet, and this call only
                // moves the cursor on in case the pointer was deleted.
                cursor = self.dispatch_page(from, backlogs).await?;
            }
        }
    }

    /// Moves `cursor` back to the lowest pointer that was written since the last call.
    ///
    /// `resumed` reports that an operator has let work items run again, after a pause or a restore. The cursor then
    /// goes back to the beginning, since the scan has already passed the pointers of those items.
    fn rewind(
        &self,
        cursor: Option<String>,
        pointers: &RecordWatch,
        resumed: &RecordWatch,
    ) -> Option<String> {
        let beginning = resumed.take_lowest().map(|_| self.prefix.clone());
        let misses_written = Failpoint::PointerBelowCursor.is_active() && cursor.is_some();
        let mut lowest_written = pointers.take_lowest();
        if misses_written {
            lowest_written = None;
        }
        cursor.into_iter().chain(lowest_written).chain(beginning).min()
    }

    /// True if the scanner has found a pointer that waits for a journal time.
    pub(super) fn has_timers(&self) -> bool {
        self.has_timers.load(Ordering::Relaxed)
    }

    /// Dispatches the due pointers of one page, and returns the next cursor. It never waits for a slot.
    async fn dispatch_page(
        &self,
        from: &str,
        backlogs: &Backlogs,
    ) -> Result<Option<String>, Fault> {
        let commands = &self.runner.scheduler.commands;
        let workers = &self.runner.workers;
        let page = commands.node.journal.records(&self.prefix, from, PAGE).await?;
        for (key, head) in page.records {
            let value = PointerValue::read(&head.value);
            let Some((time, name)) = self.parse(&key, &value) else { continue };

            let now = Now::of(commands);
            if !now.has_reached(time) {
                // If the time has come by this node's wall clock, wait until the other members confirm that clock.
                if now.sleep_before(time).is_zero() {
                    commands.clock.confirm_wall().await;
                }
                // The pointers sort by time, so no later one is due either.
                return Ok(Some(key.to_string()));
            }

            if self.is_paused(&value.command) {
                continue;
            }
            if let Some(limit) = value.limit
                && let Some(limiter) = self.runner.scheduled.limiter()
            {
                if !limiter.try_add(&value.command, self.clock, &key, limit, value.is_urgent) {
                    backlogs.add(&self.backlog_of(name, value).await, key.as_str());
                }
                continue;
            }
            if workers.post(name, &key) {
                continue;
            }

            let backlog = self.backlog_of(name, value).await;
            let slots = workers.slots(&backlog.command);
            // A work item must not overtake its backlog.
            let slot = if backlogs.contains(&backlog) { None } else { slots.try_take() };
            match slot {
                Some(slot) => self.start_worker(name, &key, time, &slots, slot),
                None => backlogs.add(&backlog, key.as_str()),
            }
        }
        Ok(page.next)
    }

    /// Dispatches `backlog` as slots become free, and returns when the backlog is empty.
    ///
    /// A backlog is only a range of keys, so the pointers are read from the journal a second time.
    async fn dispatch_backlog(
        &self,
        backlogs: &Backlogs,
        backlog: BacklogKey,
    ) -> Result<(), Fault> {
        let commands = &self.runner.scheduler.commands;
        let workers = &self.runner.workers;
        let command = &backlog.command;
        let slots = workers.slots(command);
        let _waiting = slots.waiting();
        while let Some(PointerRange { first, last }) = backlogs.take(&backlog) {
            let mut cursor = Some(first);
            // A pause drops the rest of the range. The scan finds these pointers again after the pause.
            while let Some(from) = cursor
                && from <= last
                && !self.is_paused(command)
            {
                let page = commands.node.journal.records(&self.prefix, &from, PAGE).await?;
                for (key, head) in page.records {
                    let value = PointerValue::read(&head.value);
                    let Some((time, name)) = self.parse(&key, &value) else { continue };
                    let limit = value.limit;
                    let is_in_backlog = key.as_str() <= last.as_str()
                        && self.backlog_of(name, value).await == backlog;
                    if !is_in_backlog {
                        continue;
                    }
                    if !Now::of(commands).sleep_before(time).is_zero() {
                        // The pointer was due when it joined the backlog, and is not due now. Fail, so that the scanner
                        // restarts and waits for the pointer's time again.
                        return Err(Fault::internal("the clock was set back"));
                    }

                    if let Some(limit) = limit
                        && let Some(limiter) = self.runner.scheduled.limiter()
                    {
                        while !limiter.try_add(command, self.clock, &key, limit, backlog.is_urgent)
                        {
                            limiter.room_freed().notified().await;
                        }
                    } else if !workers.post(name, &key) {
                        let slot = slots.take().await;
                        self.start_worker(name, &key, time, &slots, slot);
                    }
                }
                cursor = page.next;
                yield_now().await;
            }
        }
        Ok(())
    }

    /// True if an operator has paused the work items of `command`.
    ///
    /// Paused items wait only in the journal, and take no memory. The scan begins again when they are resumed.
    fn is_paused(&self, command: &str) -> bool {
        let pauses = &self.runner.scheduler.commands.pauses;
        self.runner.queue.pausable.is_some_and(|pausable| pauses.is_paused(pausable, command))
    }

    /// Starts a worker for `name` in `slot`, and records how long after its `due` time that happens.
    fn start_worker(&self, name: &str, pointer: &StreamName, due: Time, slots: &Slots, slot: Slot) {
        let scheduler = &self.runner.scheduler;
        if let Some(mailbox) = self.runner.workers.open(name, pointer, &slots.work, slot, None) {
            self.runner.spawn_worker(mailbox);
        }
        if self.clock != Clock::Ready {
            scheduler.lateness.observe(scheduler.now().since(due).as_secs_f64());
        }
    }

    /// The due time and the work item of a pointer. Returns `None` for an invalid key, and for a timer outside the
    /// cohort of this scanner.
    fn parse<'k>(&self, key: &'k StreamName, value: &PointerValue) -> Option<(Time, &'k str)> {
        let ParsedPointer { due_ms: ms, name } = parse(key.as_str())?;
        if let Some(cohort) = &self.cohort
            && !cohort.set_after.contains(&value.set_after?)
        {
            return None;
        }
        Some((self.time_at(ms), name))
    }

    /// The backlog in which `name` would wait. Its command comes from the pointer's `value`, or from
    /// `ScheduledWork::command_of` if that value is empty.
    async fn backlog_of(&self, name: &str, value: PointerValue) -> BacklogKey {
        let PointerValue { mut command, is_urgent, .. } = value;
        if command.is_empty() {
            command = self.runner.scheduled.command_of(name).await;
        }
        BacklogKey { command, is_urgent }
    }

    /// The due time of the pointer at `cursor`. A cursor that is no whole key, such as the prefix, is due at once.
    fn time_of(&self, cursor: &str) -> Time {
        self.time_at(parse(cursor).map_or(0, |pointer| pointer.due_ms))
    }

    /// The due time of a pointer whose key has the time `ms`. For a cohort, it is earlier by the cohort's downtime.
    fn time_at(&self, ms: u64) -> Time {
        let downtime_ms = self.cohort.as_ref().map_or(0, |cohort| cohort.downtime_ms);
        Time::new(self.clock, ms.saturating_sub(downtime_ms))
    }
}
