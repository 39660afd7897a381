//! Lists jobs in the order in which they are due.
//!
//! The listing reads the [pointers](crate::scheduler::pointer) of the jobs, which the journal keeps sorted by time for
//! each clock. A pointer also names its command. So the records of only a few more jobs than a page has are read.
//!
//! A [downtime](crate::scheduler::downtime) brings timers forward without changing their keys. The timers that it has
//! moved by the same time keep their order, so each such cohort has a scan of its own.
//!
//! Each scan is bounded. One that reaches its bound ends the page early, and the next page begins there.

use catga_host::BoxFuture;
use catga_journal::Journal;
use catga_vocabulary::{Fault, StreamName, Timestamp};

use super::{SendFilter, SendStatus, Sends};
use crate::Listing;
use crate::jobs::scheduled::QUEUE;
use crate::jobs::stored::StoredJob;
use crate::scheduler::downtime::Downtimes;
use crate::scheduler::listing::RecordScan;
use crate::scheduler::time::{Clock, Time};

/// The most pointers that one scan looks at. They are read in pages.
const POINTERS_MAX: usize = 20_000;

/// The most records that one scan reads in vain, as for the pointers of cancelled reminders.
const MISSES_MAX: usize = 2000;

/// The place of a job in the listing.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// The wall time at which the job is due.
    due_ms: i128,
    /// `NONCE/NAME`, the end of the key of its pointer. It orders the jobs of one millisecond.
    tail: String,
}

/// Where a page begins. As text it is `WALL_AHEAD_MS/LISTED_MS/DUE_MS/TAIL`.
struct PageStart {
    /// The wall time minus the journal time, when the first page was read. Later pages use the same value, since each
    /// node measures a slightly different one. They would otherwise repeat or skip jobs.
    wall_ahead_ms: i64,
    /// The wall time at which the first page was read.
    listed_ms: u64,
    first: Rank,
}

/// Collects the earliest jobs from the start of a page on.
struct Search<'a> {
    journal: &'a dyn Journal,
    downtimes: &'a Downtimes,
    filter: &'a SendFilter,
    start: PageStart,
    /// One more than the page has: the last one begins the next page.
    wanted: usize,
    /// Sorted by rank.
    found: Vec<FoundJob>,
    /// The lowest rank at which a scan has reached its bound. Jobs from there on may be missing in `found`.
    unscanned: Option<Rank>,
}

struct FoundJob {
    rank: Rank,
    name: String,
    job: StoredJob,
}

impl<'a> Sends<'a> {
    /// Lists at most `limit` jobs in the order in which they are due.
    pub(super) fn page_by_time(
        self,
        filter: &'a SendFilter,
        from: &'a str,
        limit: usize,
    ) -> BoxFuture<'a, Result<Listing<SendStatus>, Fault>> {
        Box::pin(async move {
            let journal = self.0.scheduler.node.current_journal().await?;
            let downtimes = &Downtimes::read(journal).await?;
            let now = self.0.scheduler.now();
            let start = if from.is_empty() {
                PageStart::of_first_page(now.wall, now.journal_ms, filter.since)
            } else {
                let invalid = || Fault::invalid("`from` is not the `next` of a list by time");
                PageStart::parse(from).ok_or_else(invalid)?
            };

            let found = Vec::new();
            let mut search = Search {
                journal,
                downtimes,
                filter,
                start,
                wanted: limit + 1,
                found,
                unscanned: None,
            };
            for clock in Clock::ALL {
                search.scan(clock, 0).await?;
            }
            for cohort in downtimes.cohorts() {
                search.scan(Clock::Journal, cohort.downtime_ms).await?;
            }

            let next = search.end().map(|rank| search.start.text_at(rank));
            let mut listing = Listing { items: Vec::new(), next };
            for FoundJob { name, job, .. } in search.found.into_iter().take(limit) {
                listing.items.push(self.status(&name, job, downtimes).await?);
            }
            Ok(listing)
        })
    }
}

impl PageStart {
    fn of_first_page(wall: Timestamp, journal_ms: u64, since: Option<Timestamp>) -> Self {
        let wall_ahead_ms = wall.as_millis().wrapping_sub(journal_ms).cast_signed();
        let due_ms = since.map_or(i128::MIN, |since| since.as_millis().into());
        let first = Rank { due_ms, tail: String::new() };
        Self { wall_ahead_ms, listed_ms: wall.as_millis(), first }
    }

    fn parse(text: &str) -> Option<Self> {
        let (wall_ahead_ms, rest) = text.split_once('/')?;
        let (listed_ms, rest) = rest.split_once('/')?;
        let (due_ms, tail) = rest.split_once('/')?;
        let first = Rank { due_ms: due_ms.parse().ok()?, tail: tail.to_owned() };
        Some(Self {
            wall_ahead_ms: wall_ahead_ms.parse().ok()?,
            listed_ms: listed_ms.parse().ok()?,
            first,
        })
    }

    /// The start of the later page that begins at `rank`, as text.
    fn text_at(&self, rank: &Rank) -> String {
        format!("{}/{}/{}/{}", self.wall_ahead_ms, self.listed_ms, rank.due_ms, rank.tail)
    }

    /// What turns a time on `clock` into a wall time.
    fn shift_ms(&self, clock: Clock) -> i128 {
        if clock == Clock::Wall { 0 } else { self.wall_ahead_ms.into() }
    }
}

impl Rank {
    /// The end of the lowest key that a pointer from this rank on can have. `shift_ms` turns its time into a rank.
    fn lowest_key(&self, shift_ms: i128) -> String {
        let ms = self.due_ms.saturating_sub(shift_ms);
        if ms < 0 {
            return String::new();
        }
        format!("{:016x}/{}", u64::try_from(ms).unwrap_or(u64::MAX), self.tail)
    }
}

impl Search<'_> {
    /// Adds the earliest jobs on `clock` whose rank is brought forward by `downtime_ms`.
    async fn scan(&mut self, clock: Clock, downtime_ms: u64) -> Result<(), Fault> {
        let prefix = QUEUE.prefix(clock);
        let shift_ms = self.start.shift_ms(clock) - i128::from(downtime_ms);
        let mut first = self.start.first.clone();
        if downtime_ms > 0 {
            first = first.max(Rank { due_ms: self.start.listed_ms.into(), tail: String::new() });
        }

        let mut scan = RecordScan::new(self.journal, &prefix, &first.lowest_key(shift_ms));
        let mut pointers = 0;
        let mut misses = 0;
        while let Some(pointer) = scan.next_pointer(clock).await? {
            let Some((_, tail)) = pointer.key.as_str()[prefix.len()..].split_once('/') else {
                continue;
            };
            let rank = Rank { due_ms: pointer.due.signed_ms() + shift_ms, tail: tail.to_owned() };
            let is_too_late =
                self.filter.until.is_some_and(|until| rank.due_ms >= until.as_millis().into());
            if is_too_late || self.end().is_some_and(|end| *end <= rank) {
                break;
            }
            if pointers == POINTERS_MAX || misses == MISSES_MAX {
                self.found.retain(|found| found.rank < rank);
                self.unscanned = Some(rank);
                break;
            }
            pointers += 1;

            // A pointer with an empty value names no command.
            let is_wanted =
                pointer.command.is_empty() || self.filter.wants_command(&pointer.command);
            if !is_wanted || self.brought_forward_ms(pointer.due) != i128::from(downtime_ms) {
                continue;
            }

            // A job that was replaced or removed leaves its pointer behind.
            let Some((_, name)) = tail.split_once('/') else { continue };
            if let Some(job) = StoredJob::read(self.journal, name).await?
                && is_next_pointer(&job, name, &pointer.key)
                && self.filter.wants(&job.record)
            {
                let index = self.found.partition_point(|earlier| earlier.rank < rank);
                self.found.insert(index, FoundJob { rank, name: name.to_owned(), job });
                self.found.truncate(self.wanted);
            } else {
                misses += 1;
            }
        }
        Ok(())
    }

    /// By how much downtimes bring forward the rank of a pointer for `due`.
    ///
    /// An overdue timer keeps the rank of its key. Otherwise each first page after a downtime of a day would have to
    /// look for such timers among all pointers of the next day.
    fn brought_forward_ms(&self, due: Time) -> i128 {
        let real_ms = self.downtimes.apply(due).signed_ms();
        let is_overdue = real_ms + self.start.shift_ms(due.clock()) < self.start.listed_ms.into();
        if is_overdue { 0 } else { due.signed_ms() - real_ms }
    }

    /// The rank at which the next page begins, by the scans so far.
    fn end(&self) -> Option<&Rank> {
        let beyond_page = self.found.get(self.wanted - 1).map(|found| &found.rank);
        beyond_page.or(self.unscanned.as_ref())
    }
}

/// True if `pointer` starts the next attempt at `job`. A large job that has failed also keeps its first pointer.
fn is_next_pointer(job: &StoredJob, name: &str, pointer: &StreamName) -> bool {
    let is_superseded =
        job.has_separate_failures() && job.record.pointer(name).as_ref() == Some(pointer);
    job.has_pointer(pointer) && !is_superseded
}
