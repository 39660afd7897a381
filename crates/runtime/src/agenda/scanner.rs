use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catga_core::Fault;
use catga_journal::failpoints::Failpoint;

use super::owner::Owner;
use super::pointer::{JobKind, parse};
use super::restore::RESUMED;
use super::time::{Clock, Now, Time};
use crate::race::{unless, yield_now};

/// The number of pointers per read.
const PAGE: usize = 64;

/// The longest sleep before the next pointer is read again, since it may have been deleted.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Reads the pointers of one kind and clock in order, and dispatches each when it is due.
pub(super) struct Scanner<'o> {
    owner: &'o Arc<Owner>,
    pub(super) kind: JobKind,
    clock: Clock,
    pub(super) prefix: String,
    has_timers: AtomicBool,
}

impl<'o> Scanner<'o> {
    pub(super) fn new(owner: &'o Arc<Owner>, kind: JobKind, clock: Clock) -> Self {
        Self { owner, kind, clock, prefix: kind.prefix(clock), has_timers: AtomicBool::new(false) }
    }

    /// Runs until a read fails.
    pub(super) async fn run(&self) -> Result<(), Fault> {
        let committer = &self.owner.agenda.committer;
        let journal = &committer.journal;
        let (pointers, resumed) =
            (journal.watch_records(&self.prefix), journal.watch_records(RESUMED));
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
            let wait = Now::of(committer).sleep_before(self.time_of(from));
            if wait.is_zero() {
                cursor = self.dispatch_page(from).await?;
                yield_now().await;
                continue;
            }
            self.has_timers.store(self.clock == Clock::Journal, Ordering::Relaxed);
            if unless(changed, committer.host.sleep(wait.min(RECHECK_INTERVAL))).await.is_some() {
                cursor = self.dispatch_page(from).await?;
            }
        }
    }

    /// True if a pointer waits for a journal time.
    pub(super) fn has_timers(&self) -> bool {
        self.has_timers.load(Ordering::Relaxed)
    }

    /// Dispatches the due pointers of one page, and returns the next cursor.
    async fn dispatch_page(&self, from: &str) -> Result<Option<String>, Fault> {
        let agenda = &self.owner.agenda;
        let page = agenda.committer.journal.records(&self.prefix, from, PAGE).await?;
        for (key, _) in page.records {
            let Some((ms, job)) = parse(key.as_str()) else { continue };
            let time = Time::new(self.clock, ms);
            let now = Now::of(&agenda.committer);
            if !now.has_reached(time) {
                if now.sleep_before(time).is_zero() {
                    agenda.committer.confirm_wall().await;
                }
                return Ok(Some(key.to_string()));
            }
            self.owner.dispatch(self.kind, job, &key).await;
            if self.clock != Clock::Ready {
                agenda.metrics.late.observe(Now::of(&agenda.committer).since(time).as_secs_f64());
            }
        }
        Ok(page.next)
    }

    fn time_of(&self, cursor: &str) -> Time {
        Time::new(self.clock, parse(cursor).map_or(0, |(ms, _)| ms))
    }
}
