//! Records for how long jobs were held. Retention adds that time, so that the sagas have their time to get events.

use catga_core::{Fault, NO_CONTEXT, Offset, StreamName};
use catga_journal::Journal;
use prost::Message;

use crate::command::Commands;
use crate::command::commit::{Writes, changed_meanwhile};
use crate::command::stored::{encode, read};

const KEY: &str = "catga.agenda/held-time";

/// With more holds, the two oldest count as one.
const HOLDS_MAX: usize = 16;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct HeldTime {
    /// The journal time at which the current hold began.
    #[prost(uint64, optional, tag = "1")]
    since_ms: Option<u64>,
    #[prost(message, repeated, tag = "2")]
    ended: Vec<Hold>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Hold {
    #[prost(uint64, tag = "1")]
    duration_ms: u64,
    /// The last offset at its end.
    #[prost(uint64, tag = "2")]
    upto: u64,
}

impl HeldTime {
    pub(crate) async fn read(journal: &dyn Journal) -> Result<Self, Fault> {
        Ok(read(journal, &StreamName::from_stored(KEY)).await?.unwrap_or_default().1)
    }

    /// Records the beginning or the end of a hold, if `is_held` is one.
    pub(crate) async fn record(commands: &Commands, is_held: bool) -> Result<(), Fault> {
        let journal = &*commands.node.journal;
        let key = StreamName::from_stored(KEY);
        let (offset, time) = read::<Self>(journal, &key).await?.unzip();
        let mut time = time.unwrap_or_default();
        if time.since_ms.is_some() == is_held {
            return Ok(());
        }
        let now_ms = commands.balancer.journal_time_ms();
        if let Some(since_ms) = std::mem::replace(&mut time.since_ms, is_held.then_some(now_ms)) {
            let upto = journal.applied().get().0;
            time.ended.push(Hold { duration_ms: now_ms.saturating_sub(since_ms), upto });
        }
        if time.ended.len() > HOLDS_MAX {
            let oldest = time.ended.remove(0);
            time.ended[0].duration_ms += oldest.duration_ms;
        }
        let mut writes = Writes::default();
        writes.require(key.clone(), offset);
        writes.put(key, encode(&time));
        let committed = commands.committer.commit_writes(writes, &NO_CONTEXT).await?;
        committed.map(drop).ok_or_else(changed_meanwhile)
    }

    /// How much longer the events before `offset` are kept. It has no limit until the end of a hold is recorded.
    pub(crate) fn delay_ms(&self, offset: Offset) -> u64 {
        if self.since_ms.is_some() {
            return u64::MAX;
        }
        self.ended.iter().filter(|hold| offset.0 <= hold.upto).map(|hold| hold.duration_ms).sum()
    }
}
