//! Makes up for a *downtime*: a period in which no node ran. Timers run on journal time, a clock that only a running
//! leader advances, so they stand still during a downtime. Afterwards they are *brought forward*: made due earlier.
//!
//! Suppose a timer of 5 minutes is set, and then all nodes are off for an hour. The timer should fire right after the
//! restart, although no journal time has passed.
//!
//! 1. Each effect that sets a timer also records a [`Reading`] of the journal time and the wall clock.
//! 2. A node that is the leader right from its own start compares the last reading with its own clocks. If the wall
//!    clock has advanced further than the journal time, the node adds the difference to the record [`Downtimes`].
//! 3. The timers that were set up to that reading are then due earlier by this difference.
//!
//! The stored timers are not rewritten. [`uncounted`] warns if a downtime was not recorded.
//!
//! Advancing journal time would be simpler, but would let a wrong wall clock expire idempotency keys and forget events.

mod uncounted;

use std::ops::Range;
use std::time::Duration;

use catga_host::timeout;
use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Fault, NO_CONTEXT, Offset, StreamName};
use prost::Message;

pub(crate) use self::uncounted::report_if_uncounted;
use super::scheduled_work::Queue;
use super::time::{Clock, Now, Time};
use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};

/// The key of the last [`Reading`].
const READING: &str = "catga.agenda/clocks";

/// The key of the [`Downtimes`].
pub(super) const DOWNTIMES: &str = "catga.agenda/downtimes";

/// The most downtimes that are kept. Whenever a node begins to run the work items, it scans the timers once more for
/// each kept downtime.
const DOWNTIMES_MAX: usize = 8;

/// The shortest downtime that is recorded. A shorter difference may be the skew between the clocks of two machines.
const DOWNTIME_MIN_MS: u64 = 1000;

/// Subtracted from a downtime, so that no timer fires early. A downtime is computed from four clock values, each of
/// which is rounded to a millisecond.
const ROUNDING_MS: u64 = 4;

/// How long a new leader waits for the members to confirm its wall clock. It starts no work item during this wait.
const CONFIRMATION_WAIT: Duration = Duration::from_secs(5);

/// The journal time and the wall clock at one moment.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Reading {
    #[prost(uint64, tag = "1")]
    journal_ms: u64,
    #[prost(uint64, tag = "2")]
    wall_ms: u64,
}

/// The last downtimes, oldest first.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Downtimes {
    #[prost(message, repeated, tag = "1")]
    all: Vec<Downtime>,
}

/// One period in which no node ran.
#[derive(Clone, Copy, PartialEq, Message)]
struct Downtime {
    /// The offset of the last reading before the downtime. The downtime applies to exactly those timers whose
    /// [`set_after`](Time::set_after) is below this offset.
    #[prost(uint64, tag = "1")]
    offset: u64,
    /// The length of the downtime.
    #[prost(uint64, tag = "2")]
    ms: u64,
}

/// The timers that were set between two consecutive downtimes. They are all brought forward by the same amount, so
/// their *pointers* (the records that say when a work item is due) keep their order.
#[derive(Clone, Debug)]
pub(crate) struct Cohort {
    /// The range in which the [`set_after`](Time::set_after) of these timers lies.
    pub(super) set_after: Range<u64>,
    /// The sum of all downtimes since these timers were set.
    pub(crate) downtime_ms: u64,
}

/// The reading that a node has found in the journal at its start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastReading {
    /// The offset at which the reading was recorded.
    offset: Offset,
    reading: Reading,
    /// The journal's leadership term when the node started. If it is still the same, no other leader was elected since.
    term: u64,
    /// True if a timer was pending when the node started: some work item had a pointer on `Clock::Journal`.
    had_timers: bool,
}

/// Adds a reading of the clocks to `writes`, unless they have one already.
pub(crate) fn record_clocks(now: Now, writes: &mut Writes) {
    if let Some(index) = writes.records.iter().rposition(|write| write.key.as_str() == READING) {
        // Move the reading to the end. An effect may set many timers, and calls this function for each. The search
        // above begins at the end, so it stays short.
        writes.records[index..].rotate_left(1);
    } else {
        let reading = Reading { journal_ms: now.journal_ms, wall_ms: now.wall.as_millis() };
        writes.put(StreamName::from_stored(READING), encode(&reading));
    }
}

impl Downtimes {
    /// Reads the recorded downtimes. There are none if the record is missing.
    pub(crate) async fn read(journal: &dyn Journal) -> Result<Self, Fault> {
        let found = read(journal, &StreamName::from_stored(DOWNTIMES)).await?;
        let (_, downtimes) = found.unwrap_or_default();
        Ok(downtimes)
    }

    /// Brings a timer forward by the downtimes since it was set.
    ///
    /// The result counts as set after these downtimes, so applying them a second time changes nothing.
    pub(crate) fn apply(&self, mut time: Time) -> Time {
        for downtime in &self.all {
            if time.set_after.is_some_and(|offset| offset < downtime.offset) {
                let below_zero_ms = downtime.ms.saturating_sub(time.ms);
                time.below_zero_ms = time.below_zero_ms.saturating_add(below_zero_ms);
                time.ms = time.ms.saturating_sub(downtime.ms);
                time.set_after = Some(downtime.offset);
            }
        }
        time
    }

    /// One cohort for each downtime: the timers that were set before it, and after the previous downtime.
    pub(crate) fn cohorts(&self) -> Vec<Cohort> {
        let cohort_before = |index: usize| {
            let (earlier, from_here) = self.all.split_at(index);
            let first_offset = earlier.last().map_or(0, |previous| previous.offset);
            let downtime_ms =
                from_here.iter().fold(0, |sum: u64, downtime| sum.saturating_add(downtime.ms));
            Cohort { set_after: first_offset..self.all[index].offset, downtime_ms }
        };
        (0..self.all.len()).map(cohort_before).collect()
    }
}

impl LastReading {
    /// Loads the last [`Reading`] from the journal. This must be done before the node runs handlers, since a handler
    /// that sets a timer overwrites the reading.
    ///
    /// Returns `None` if the journal has no clock or no reading. A failed read also gives `None`, and a finding.
    pub(crate) async fn read(node: &NodeContext, queues: &[&Queue]) -> Option<Self> {
        let journal = &*node.journal;
        journal.time_ms()?;
        let found = async {
            let had_timers = has_pointers(journal, queues, |_| &[Clock::Journal]).await?;
            let term = journal.term();
            let found = read(journal, &StreamName::from_stored(READING)).await?;
            Ok(found.map(|(offset, reading)| Self { offset, reading, term, had_timers }))
        };
        found.await.inspect_err(|fault| uncounted::report_unread(node, fault)).ok()?
    }

    /// Records the downtime since this reading, if this node has led since its start.
    ///
    /// If it has not, another node may have run since the reading, so the difference between the clocks need not be a
    /// downtime.
    pub(super) async fn record_downtime(
        self,
        commands: &Commands,
        queues: &[&Queue],
    ) -> Result<(), Fault> {
        let journal = &*commands.node.journal;
        let is_first_leader = commands.node.runs_here()
            && journal.term() == self.term
            && !Failpoint::DowntimeNotCounted.is_active();
        let Some(ms) = self.downtime_ms(commands) else { return Ok(()) };
        if !is_first_leader {
            return Ok(());
        }
        if !has_pointers(journal, queues, clocks_with_timers).await? {
            return uncounted::dismiss(commands, ms).await;
        }

        // A wall clock that is ahead looks like a downtime, and would make timers fire early.
        let host = &*commands.node.host;
        if timeout(host, CONFIRMATION_WAIT, commands.clock.confirm_wall()).await.is_err() {
            tracing::warn!(
                "timers do not count the downtime: the members do not confirm the wall clock"
            );
            return Ok(());
        }

        let key = StreamName::from_stored(DOWNTIMES);
        let (written_at, downtimes) = read::<Downtimes>(journal, &key).await?.unzip();
        let mut all = downtimes.unwrap_or_default().all;
        // Do not record the downtime twice: this function is called again after a fault, and the failed call's effect
        // may have been committed.
        let is_recorded = all.last().is_some_and(|last| last.offset >= self.offset.0);
        // Measured again, since the wall clock may have been corrected before it was confirmed.
        let Some(ms) = self.downtime_ms(commands) else { return Ok(()) };
        if is_recorded {
            return Ok(());
        }

        all.push(Downtime { offset: self.offset.0, ms });
        all.drain(..all.len().saturating_sub(DOWNTIMES_MAX));
        let mut writes = Writes::default();
        writes.require(key.clone(), written_at);
        writes.put(key, encode(&Downtimes { all }));
        // The next downtime is measured from this new reading.
        record_clocks(Now::of(commands), &mut writes);
        if commands.committer.commit_writes(writes, &NO_CONTEXT).await?.is_some() {
            tracing::info!(seconds = ms / 1000, "timers count the time in which no node ran");
        }
        Ok(())
    }

    /// How much further the wall clock has advanced than the journal time since this reading. Returns `None` if that is
    /// less than [`DOWNTIME_MIN_MS`].
    fn downtime_ms(self, commands: &Commands) -> Option<u64> {
        let now = Now::of(commands);
        let wall_passed_ms = now.wall.as_millis().saturating_sub(self.reading.wall_ms);
        let journal_passed_ms = now.journal_ms.saturating_sub(self.reading.journal_ms);
        let downtime_ms = wall_passed_ms.saturating_sub(journal_passed_ms + ROUNDING_MS);
        (downtime_ms >= DOWNTIME_MIN_MS).then_some(downtime_ms)
    }
}

/// The clocks whose pointers must be checked to find out whether a work item of `queue` may have a pending timer.
/// `Clock::Journal` is not always enough: while a saga's steps run, its only pointer is on `Clock::Ready`, even if the
/// saga has a timer too.
fn clocks_with_timers(queue: &Queue) -> &'static [Clock] {
    if queue.has_inner_timers { &Clock::ALL } else { &[Clock::Journal] }
}

/// True if one of the `queues` has a pointer on one of the clocks that `clocks_of` returns for it.
async fn has_pointers(
    journal: &dyn Journal,
    queues: &[&Queue],
    clocks_of: fn(&Queue) -> &'static [Clock],
) -> Result<bool, Fault> {
    for queue in queues {
        for clock in clocks_of(queue) {
            let prefix = queue.prefix(*clock);
            let page = journal.records(&prefix, &prefix, 1).await?;
            if !page.records.is_empty() || page.next.is_some() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
