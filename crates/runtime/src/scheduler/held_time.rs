//! Records for how long work items were *held*: kept from running until an operator allows it. Such a *hold* follows a
//! restore, or a start with `CATGA_HOLD_JOBS`.
//!
//! A held saga cannot read the events that it waits for. So retention keeps events longer, by the duration of each
//! hold. The saga then has as much time to get its events as it would have had without the hold.

use catga_journal::Journal;
use catga_vocabulary::{Fault, NO_CONTEXT, Offset, StreamName};
use prost::Message;

use crate::command::Commands;
use crate::command::commit::{Writes, changed_meanwhile};
use crate::command::stored::{encode, read};

/// The key of the [`HeldTime`].
const KEY: &str = "catga.agenda/held-time";

/// The most ended holds that are recorded. Beyond that, the two oldest are merged into one.
const HOLDS_MAX: usize = 16;

/// The record of the periods in which work items were held.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct HeldTime {
    /// The journal time at which the current hold began; `None` if no work items are held.
    #[prost(uint64, optional, tag = "1")]
    since_ms: Option<u64>,
    /// The holds that have ended, oldest first.
    #[prost(message, repeated, tag = "2")]
    ended: Vec<Hold>,
}

/// A hold that has ended.
#[derive(Clone, Copy, PartialEq, Message)]
struct Hold {
    #[prost(uint64, tag = "1")]
    duration_ms: u64,
    /// The applied offset when the hold ended.
    #[prost(uint64, tag = "2")]
    upto: u64,
}

impl HeldTime {
    pub(crate) async fn read(journal: &dyn Journal) -> Result<Self, Fault> {
        let found = read(journal, &StreamName::from_stored(KEY)).await?;
        let (_, held_time) = found.unwrap_or_default();
        Ok(held_time)
    }

    /// Records that a hold begins or ends. Does nothing if the record agrees with `is_held` already.
    pub(crate) async fn record(commands: &Commands, is_held: bool) -> Result<(), Fault> {
        let journal = &*commands.node.journal;
        let key = StreamName::from_stored(KEY);
        let (offset, held_time) = read::<Self>(journal, &key).await?.unzip();
        let mut held_time = held_time.unwrap_or_default();
        let was_held = held_time.since_ms.is_some();
        if was_held == is_held {
            return Ok(());
        }

        let now_ms = commands.balancer.journal_time_ms();
        if let Some(since_ms) = held_time.since_ms.take() {
            let upto = journal.applied().get().0;
            held_time.ended.push(Hold { duration_ms: now_ms.saturating_sub(since_ms), upto });
        } else {
            held_time.since_ms = Some(now_ms);
        }
        if held_time.ended.len() > HOLDS_MAX {
            let oldest = held_time.ended.remove(0);
            held_time.ended[0].duration_ms += oldest.duration_ms;
        }

        let mut writes = Writes::default();
        writes.require(key.clone(), offset);
        writes.put(key, encode(&held_time));
        let committed = commands.committer.commit_writes(writes, &NO_CONTEXT).await?;
        committed.map(drop).ok_or_else(changed_meanwhile)
    }

    /// How much longer retention must keep the events before `offset`: the total duration of the holds that ended at
    /// `offset` or later.
    ///
    /// During a hold, and until its end is recorded, the result is `u64::MAX`.
    pub(crate) fn delay_ms(&self, offset: Offset) -> u64 {
        if self.since_ms.is_some() {
            return u64::MAX;
        }
        let later_holds = self.ended.iter().filter(|hold| offset.0 <= hold.upto);
        later_holds.map(|hold| hold.duration_ms).sum()
    }
}
