//! Restricts the repair of a [group](super::groups) to the sagas that the operator has seen in that group.
//!
//! Suppose an operator looks at a group of 40 stuck sagas, and decides to skip their compensations. By then, five more
//! sagas are stuck with the same error. The request carries the moment at which the group was read, so it leaves out
//! those five, and also any saga that has made progress since.

use std::fmt;
use std::str::FromStr;

use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, Position};
use serde::{Serialize, Serializer};

use crate::command::Commands;
use crate::sagas::{SagaId, SagaRecord};
use crate::scheduler::listing::ScannedRecord;
use crate::scheduler::time::Now;

/// The moment at which [`Sagas::groups`](crate::sagas::Sagas::groups) began to read.
///
/// It can be formatted as text and parsed again. That text is valid on any node of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SagasSeen {
    /// How far the node had applied the journal.
    position: Position,
    /// The journal's clock at that moment. It tells whether a step was already failing then.
    journal_ms: u64,
}

impl SagasSeen {
    pub(crate) fn now(commands: &Commands) -> Self {
        let position = commands.node.position(commands.node.journal.applied().get());
        Self { position, journal_ms: Now::of(commands).journal_ms }
    }

    /// Fails unless this moment belongs to `journal`, and `journal` has reached it.
    pub(crate) fn check(self, journal: &dyn Journal) -> Result<(), Fault> {
        let Position { incarnation, offset, .. } = self.position;
        if incarnation == journal.incarnation() && offset <= journal.applied().get() {
            return Ok(());
        }
        Err(Fault::invalid(format!(
            "`{self}` is from another journal, or from before a restore; look at the groups again"
        )))
    }

    /// True if `saga` was blocked or failing at the moment `self`, and has made no progress since.
    pub(super) async fn includes(
        self,
        journal: &dyn Journal,
        saga: &ScannedRecord<SagaRecord>,
    ) -> Result<bool, Fault> {
        let record = &saga.record;
        let seen = self.position.offset;
        let is_unchanged = saga.offset <= seen;
        if is_unchanged {
            return Ok(record.has_trouble());
        }

        // The record has changed, but that need not mean progress: each failed attempt rewrites the record too, without
        // adding an event. So include the saga if it has been failing since before this moment, and has no newer event.
        let was_failing =
            record.most_failures().is_some_and(|failures| failures.since_ms <= self.journal_ms);
        if record.block.is_some() || !was_failing {
            return Ok(false);
        }
        let id = SagaId::named(&saga.name);
        let last = journal.stream_page_before(id.stream(), Offset(u64::MAX), 1).await?;
        Ok(last.events.first().is_some_and(|event| event.meta.position.offset <= seen))
    }
}

/// The text is `POSITION.JOURNAL_MS`.
impl fmt::Display for SagasSeen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.position, self.journal_ms)
    }
}

impl FromStr for SagasSeen {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        let parsed = text.split_once('.').and_then(|(position, ms)| {
            Some(Self { position: position.parse().ok()?, journal_ms: ms.parse().ok()? })
        });
        parsed
            .ok_or_else(|| Fault::invalid(format!("expected the `seen` of a group, got `{text}`")))
    }
}

impl Serialize for SagasSeen {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
