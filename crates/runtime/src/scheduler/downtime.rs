//! Lets timers count the time in which no node ran, while journal time stood still.
//!
//! Each effect that sets a timer records a reading of both clocks. A node that leads from its start compares the last
//! reading with its own clocks, and records the difference as a downtime. The timers that were set before that reading
//! are then due so much earlier. No timer is rewritten, so an older build fires them all by journal time.

mod uncounted;

use std::ops::Range;
use std::time::Duration;

use catga_core::{Fault, NO_CONTEXT, Offset, StreamName};
use catga_host::timeout;
use catga_journal::Journal;
use catga_journal::failpoints::Failpoint;
use prost::Message;

pub(crate) use self::uncounted::report_if_uncounted;
use super::job::Queue;
use super::time::{Clock, Now, Time};
use crate::base::context::NodeContext;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};

const LOG_TARGET: &str = "catga_runtime::jobs::agenda::downtime";

const READING: &str = "catga.agenda/clocks";
pub(super) const DOWNTIMES: &str = "catga.agenda/downtimes";

/// The most downtimes that are kept. Each costs a new owner one pass over the timers.
const DOWNTIMES_MAX: usize = 8;

/// A shorter difference may be the skew between two machines.
const DOWNTIME_MIN_MS: u64 = 1000;

/// Subtracted from a downtime, since all four readings are rounded and a timer must not fire early.
const ROUNDING_MS: u64 = 4;

/// How long jobs wait for the members to confirm the wall clock.
const CONFIRMATION_WAIT: Duration = Duration::from_secs(5);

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

#[derive(Clone, Copy, PartialEq, Message)]
struct Downtime {
    /// The offset of the last reading before it. Exactly the timers that count it were set after a lower offset.
    #[prost(uint64, tag = "1")]
    offset: u64,
    #[prost(uint64, tag = "2")]
    ms: u64,
}

/// The timers that were set between two downtimes, and the downtime that they count.
#[derive(Clone, Debug)]
pub(crate) struct Cohort {
    pub(super) set_after: Range<u64>,
    pub(super) downtime_ms: u64,
}

/// The reading that a node has found at its start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastReading {
    offset: Offset,
    reading: Reading,
    term: u64,
    /// True if a timer with a duration was pending.
    had_timers: bool,
}

/// Adds a reading of the clocks to an effect, unless it has one.
pub(crate) fn record_clocks(now: Now, writes: &mut Writes) {
    if let Some(index) = writes.records.iter().rposition(|write| write.key.as_str() == READING) {
        // Moved to the end, so that the search for the next timer is short.
        writes.records[index..].rotate_left(1);
    } else {
        let reading = Reading { journal_ms: now.journal_ms, wall_ms: now.wall.as_millis() };
        writes.put(StreamName::from_stored(READING), encode(&reading));
    }
}

impl Downtimes {
    pub(crate) async fn read(journal: &dyn Journal) -> Result<Self, Fault> {
        Ok(read(journal, &StreamName::from_stored(DOWNTIMES)).await?.unwrap_or_default().1)
    }

    /// The journal time at which a timer is due after these downtimes. The result counts only later ones.
    pub(crate) fn apply(&self, mut time: Time) -> Time {
        for downtime in &self.all {
            if time.set_after.is_some_and(|offset| offset < downtime.offset) {
                let below_zero_ms = downtime.ms.saturating_sub(time.ms);
                time.below_zero_ms = time.below_zero_ms.saturating_add(below_zero_ms);
                (time.ms, time.set_after) =
                    (time.ms.saturating_sub(downtime.ms), Some(downtime.offset));
            }
        }
        time
    }

    pub(crate) fn cohorts(&self) -> Vec<Cohort> {
        let cohort = |index: usize| Cohort {
            set_after: self.all[..index].last().map_or(0, |former| former.offset)
                ..self.all[index].offset,
            downtime_ms: self.all[index..].iter().fold(0, |sum: u64, it| sum.saturating_add(it.ms)),
        };
        (0..self.all.len()).map(cohort).collect()
    }
}

impl LastReading {
    /// Must be called before this node runs handlers, since their timers replace the reading.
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

    /// Records the downtime since the reading, if this node has led since its start. Otherwise another node was running.
    pub(super) async fn count(self, commands: &Commands, queues: &[&Queue]) -> Result<(), Fault> {
        let journal = &*commands.node.journal;
        let is_first_leader = commands.node.runs_here()
            && journal.term() == self.term
            && !Failpoint::DowntimeNotCounted.is_active();
        let Some(ms) = self.downtime_ms(commands).filter(|_| is_first_leader) else {
            return Ok(());
        };
        if !has_pointers(journal, queues, clocks_with_timers).await? {
            return uncounted::dismiss(commands, ms).await;
        }
        if timeout(&*commands.node.host, CONFIRMATION_WAIT, commands.clock.confirm_wall())
            .await
            .is_err()
        {
            tracing::warn!(target: LOG_TARGET,
                "timers do not count the downtime: the members do not confirm the wall clock"
            );
            return Ok(());
        }
        let key = StreamName::from_stored(DOWNTIMES);
        let (written, downtimes) = read::<Downtimes>(journal, &key).await?.unzip();
        let mut all = downtimes.unwrap_or_default().all;
        // A former try may have been recorded in spite of its fault.
        let is_new = all.last().is_none_or(|last| last.offset < self.offset.0);
        let Some(ms) = self.downtime_ms(commands).filter(|_| is_new) else { return Ok(()) };
        all.push(Downtime { offset: self.offset.0, ms });
        all.drain(..all.len().saturating_sub(DOWNTIMES_MAX));
        let mut writes = Writes::default();
        writes.require(key.clone(), written);
        writes.put(key, encode(&Downtimes { all }));
        record_clocks(Now::of(commands), &mut writes);
        if commands.committer.commit_writes(writes, &NO_CONTEXT).await?.is_some() {
            tracing::info!(target: LOG_TARGET, seconds = ms / 1000, "timers count the time in which no node ran");
        }
        Ok(())
    }

    fn downtime_ms(self, commands: &Commands) -> Option<u64> {
        let now = Now::of(commands);
        let passed = now.wall.as_millis().saturating_sub(self.reading.wall_ms);
        let counted = now.journal_ms.saturating_sub(self.reading.journal_ms);
        Some(passed.saturating_sub(counted + ROUNDING_MS)).filter(|ms| *ms >= DOWNTIME_MIN_MS)
    }
}

/// The clocks on which a job of `queue` has a pointer while one of its timers is pending. A saga that runs, for
/// example, has only a ready pointer.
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
