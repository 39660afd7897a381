use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Poll, ready};
use std::time::Duration;

use catga_core::{Fault, StreamName};
use catga_journal::failpoints::Failpoint;
use futures_util::StreamExt;

use super::Tasks;
use super::backlogs::Backlogs;
use super::downtime::Cohort;
use super::pointer::{PointerValue, parse};
use super::restore::RESUMED;
use super::runner::Runner;
use super::slots::{Slot, Slots};
use super::time::{Clock, Now, Time};
use crate::base::race::{unless, yield_now};

/// The number of pointers per read.
const PAGE: usize = 64;

/// The longest sleep before the next pointer is read again, since it may have been deleted.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Reads the pointers of one kind and clock in order, and dispatches each when it is due.
pub(super) struct Scanner<'r> {
    runner: &'r Arc<Runner>,
    clock: Clock,
    prefix: String,
    /// The name in findings and logs.
    pub(crate) name: String,
    has_timers: AtomicBool,
    /// Some if it dispatches only timers that count a downtime, and so earlier than their keys say.
    cohort: Option<Cohort>,
}

impl<'r> Scanner<'r> {
    pub(crate) fn new(runner: &'r Arc<Runner>, clock: Clock) -> Self {
        let prefix = runner.queue.prefix(clock);
        let has_timers = AtomicBool::new(false);
        let name = format!("due {}s ({})", runner.queue.name, clock.name());
        Self { runner, clock, prefix, name, has_timers, cohort: None }
    }

    pub(super) fn of_cohort(runner: &'r Arc<Runner>, cohort: Cohort) -> Self {
        Self { cohort: Some(cohort), ..Self::new(runner, Clock::Journal) }
    }

    /// Runs until a read fails.
    pub(crate) async fn run(&self) -> Result<(), Fault> {
        let (backlogs, mut commands) = Backlogs::new();
        let mut tasks = Tasks::new();
        let backlogs = &backlogs;
        tasks.push(Box::pin(self.scan(backlogs)));
        let run = poll_fn(move |cx| {
            loop {
                while let Poll::Ready(Some(command)) = commands.poll_recv(cx) {
                    tasks.push(Box::pin(self.drain(backlogs, command)));
                }
                let Some(ended) = ready!(tasks.poll_next_unpin(cx)) else {
                    return Poll::Ready(Ok(()));
                };
                ended?;
            }
        });
        run.await
    }

    async fn scan(&self, backlogs: &Backlogs) -> Result<(), Fault> {
        let commands = &self.runner.scheduler.commands;
        let journal = &commands.node.journal;
        let pointers = match self.cohort {
            // A pointer that is written after a downtime has counted it already.
            Some(_) => Arc::default(),
            None => journal.watch_records(&self.prefix),
        };
        let resumed = journal.watch_records(RESUMED);
        if self.runner.queue.pausable.is_some() {
            commands.pauses.report_to(&resumed);
        }
        // All pointers below the cursor are dispatched. `None` means that no pointer is left.
        let mut cursor = Some(self.prefix.clone());
        loop {
            let held_ones = resumed.take_lowest().map(|_| self.prefix.clone());
            let is_missed = Failpoint::PointerBelowCursor.is_active() && cursor.is_some();
            let written = pointers.take_lowest().filter(|_| !is_missed);
            cursor = cursor.into_iter().chain(written).chain(held_ones).min();
            let changed = unless(pointers.changed(), resumed.changed());
            let Some(from) = &cursor else {
                self.has_timers.store(false, Ordering::Relaxed);
                changed.await;
                continue;
            };
            let wait = Now::of(commands).sleep_before(self.time_of(from));
            if wait.is_zero() {
                cursor = self.dispatch_page(from, backlogs).await?;
                let _reading = match (self.runner.job.limiter(), &cursor) {
                    (Some(limiter), Some(next)) => limiter.reading(self.time_of(next)),
                    _ => None,
                };
                yield_now().await;
                continue;
            }
            self.has_timers.store(self.clock == Clock::Journal, Ordering::Relaxed);
            if unless(changed, commands.node.host.sleep(wait.min(RECHECK_INTERVAL))).await.is_some()
            {
                cursor = self.dispatch_page(from, backlogs).await?;
            }
        }
    }

    /// True if a pointer waits for a journal time.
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
            let Some((time, job)) = self.parse(&key, &value) else { continue };
            let now = Now::of(commands);
            if !now.has_reached(time) {
                if now.sleep_before(time).is_zero() {
                    commands.clock.confirm_wall().await;
                }
                return Ok(Some(key.to_string()));
            }
            if self.is_paused(&value.command) {
                continue;
            }
            if let Some(limit) = value.limit
                && let Some(limiter) = self.runner.job.limiter()
            {
                if !limiter.try_add(&value.command, self.clock, &key, limit) {
                    backlogs.add(&value.command, key.as_str());
                }
                continue;
            }
            if workers.post(job, &key) {
                continue;
            }
            let command = self.command_of(job, value).await;
            let slots = workers.slots(&command);
            match (!backlogs.contains(&command)).then(|| slots.try_take()).flatten() {
                Some(slot) => self.start(job, (&key, time), &slots, slot),
                None => backlogs.add(&command, key.as_str()),
            }
        }
        Ok(page.next)
    }

    /// Dispatches the backlog of one command, as slots become free.
    async fn drain(&self, backlogs: &Backlogs, command: String) -> Result<(), Fault> {
        let commands = &self.runner.scheduler.commands;
        let workers = &self.runner.workers;
        let slots = workers.slots(&command);
        let _waiting = slots.waiting();
        while let Some((first, last)) = backlogs.take(&command) {
            let mut cursor = Some(first);
            while let Some(from) = cursor.filter(|from| *from <= last && !self.is_paused(&command))
            {
                let page = commands.node.journal.records(&self.prefix, &from, PAGE).await?;
                for (key, head) in page.records {
                    let value = PointerValue::read(&head.value);
                    let Some((time, job)) = self.parse(&key, &value) else { continue };
                    let limit = value.limit;
                    if key.as_str() > last.as_str() || self.command_of(job, value).await != command
                    {
                        continue;
                    }
                    if !Now::of(commands).sleep_before(time).is_zero() {
                        // The scanner begins again, and so waits for this pointer.
                        return Err(Fault::internal("the clock was set back"));
                    }
                    if let Some(limit) = limit
                        && let Some(limiter) = self.runner.job.limiter()
                    {
                        while !limiter.try_add(&command, self.clock, &key, limit) {
                            limiter.has_room().notified().await;
                        }
                    } else if !workers.post(job, &key) {
                        let slot = slots.take().await;
                        self.start(job, (&key, time), &slots, slot);
                    }
                }
                cursor = page.next;
                yield_now().await;
            }
        }
        Ok(())
    }

    /// Paused jobs wait only in the journal. The scan begins again when they are resumed.
    fn is_paused(&self, command: &str) -> bool {
        let pauses = &self.runner.scheduler.commands.pauses;
        self.runner.queue.pausable.is_some_and(|pausable| pauses.is_paused(pausable, command))
    }

    fn start(&self, job: &str, (pointer, time): (&StreamName, Time), slots: &Slots, slot: Slot) {
        let scheduler = &self.runner.scheduler;
        if let Some(mailbox) = self.runner.workers.open(job, pointer, &slots.work, slot, None) {
            self.runner.spawn_worker(mailbox);
        }
        if self.clock != Clock::Ready {
            scheduler.lateness.observe(scheduler.now().since(time).as_secs_f64());
        }
    }

    /// The time and the job of a pointer; none if it is not one of this scanner.
    fn parse<'k>(&self, key: &'k StreamName, value: &PointerValue) -> Option<(Time, &'k str)> {
        let is_in =
            |cohort: &Cohort| value.set_after.is_some_and(|it| cohort.set_after.contains(&it));
        let (ms, job) = parse(key.as_str()).filter(|_| self.cohort.as_ref().is_none_or(is_in))?;
        Some((self.time_at(ms), job))
    }

    async fn command_of(&self, job: &str, value: PointerValue) -> String {
        if value.command.is_empty() { self.runner.job.command_of(job).await } else { value.command }
    }

    fn time_of(&self, cursor: &str) -> Time {
        self.time_at(parse(cursor).map_or(0, |(ms, _)| ms))
    }

    fn time_at(&self, ms: u64) -> Time {
        let downtime_ms = self.cohort.as_ref().map_or(0, |cohort| cohort.downtime_ms);
        Time::new(self.clock, ms.saturating_sub(downtime_ms))
    }
}
