//! *Holds* a journal that has gone back, or whose database has: nothing reaches other systems until an operator runs
//! `resume`. The journal may be a copy beside its original, or lack work that other systems have seen.
//!
//! | reason | who imposes the hold |
//! |---|---|
//! | a backup was restored | [`Lineage::record_restore`](super::lineage::Lineage::record_restore) |
//! | the database with the journal was restored, is a copy, or has lost commits | [`server_check`] |
//! | the same for the database of an inbox | `subscribers/bridges/inbox/database_check.rs` |
//! | an operator starts a journal that is behind its backups | the start |
//!
//! The hold is one record. It lasts until [`RESUMED`] is written after it, and pauses all work through the
//! [`PauseGate`](super::pause_gate::PauseGate). Commands, queries, views and tables go on.

pub(crate) mod database_watch;
pub(crate) mod server_check;

use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, StreamName};
use prost::Message;

use super::Commands;
use super::commit::Writes;
use super::lineage::RESUMED;
use super::stored::{encode, read};
use crate::{Finding, FindingCode};

/// The key of the [`HoldRecord`].
pub(crate) const KEY: &str = "catga.agenda/hold";

/// What an operator must know after a database with tables of the program has gone back.
pub(crate) const DATABASE_ADVICE: &str = "Sagas may go on whose rows are lost, and a sequence may repeat their keys: \
    see \"Restoring the database\" in docs/guide/own-database.md";

/// The latest hold, which may have ended.
#[derive(Clone, PartialEq, Message)]
struct HoldRecord {
    /// What has happened, for operators.
    #[prost(string, tag = "1")]
    reason: String,
}

/// The latest hold, as a node has read it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hold {
    /// Zero if the journal was never held.
    pub(crate) imposed_at: Offset,
    resumed_at: Offset,
    reason: String,
}

impl Hold {
    pub(super) async fn read(journal: &dyn Journal) -> Result<Self, Fault> {
        let stored = read::<HoldRecord>(journal, &StreamName::from_stored(KEY)).await?;
        let Some((imposed_at, HoldRecord { reason })) = stored else { return Ok(Self::default()) };
        Ok(Self { imposed_at, resumed_at: resumed_at(journal).await?, reason })
    }

    pub(super) fn lasts(&self) -> bool {
        self.resumed_at < self.imposed_at
    }

    /// Adds what `other` knows. Two concurrent reads may end in either order. True if anything has changed.
    pub(super) fn merge(&mut self, other: Self) -> bool {
        let before = (self.imposed_at, self.resumed_at);
        self.resumed_at = self.resumed_at.max(other.resumed_at);
        if self.imposed_at < other.imposed_at {
            self.imposed_at = other.imposed_at;
            self.reason = other.reason;
        }
        before != (self.imposed_at, self.resumed_at)
    }

    /// The finding that leads an operator out of the hold; `None` once it has ended.
    pub(crate) fn finding(&self) -> Option<Finding> {
        self.lasts().then(|| {
            FindingCode::RestoredJobsHeld.finding(format!(
                "{}. All subscribers, outboxes, inboxes, jobs, schedules, sagas, singletons and calls to other \
                 applications wait until `resume`, and so may scheduled backups. Leave a copy like that. \
                 If this is production, make sure that no former node still runs, cancel the sagas and discard the jobs that must not run again, and then run \
                 `catga resume --at HOST:PORT` with the address and the ADMIN_TOKEN of any node",
                self.reason
            ))
        })
    }
}

/// The offset of the last `resume`; zero if there was none.
pub(crate) async fn resumed_at(journal: &dyn Journal) -> Result<Offset, Fault> {
    let resumed = journal.record(&StreamName::from_stored(RESUMED)).await?;
    Ok(resumed.map_or(Offset::ZERO, |record| record.offset))
}

/// Adds the hold to `writes`. `reason` tells operators what has happened.
pub(crate) fn add_to(writes: &mut Writes, reason: &str) {
    writes.put(StreamName::from_stored(KEY), encode(&HoldRecord { reason: reason.to_owned() }));
}

/// Holds the journal on all nodes, until an operator's next `resume`.
pub(crate) async fn impose(commands: &Commands, reason: &str) -> Result<(), Fault> {
    let mut writes = Writes::default();
    add_to(&mut writes, reason);
    commit(commands, writes).await
}

/// Commits `writes`, which may begin or end a hold, and returns once that is in force on this node.
pub(crate) async fn commit(commands: &Commands, writes: Writes) -> Result<(), Fault> {
    let offset = Box::pin(commands.request_effect(writes)).await?;
    commands.node.wait_applied(offset).await;
    commands.pauses.refresh(&commands.node).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_record_keeps_its_bytes() {
        assert_eq!(&encode(&HoldRecord { reason: "why".to_owned() })[..], b"\x01\x0a\x03why");
    }
}
