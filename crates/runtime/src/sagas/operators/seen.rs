//! Restricts the repair of a [group](super::search) to the sagas that the operator has seen in that group.
//!
//! Suppose an operator looks at a group of 40 stuck sagas, and decides to skip their compensations. By then, five more
//! sagas are stuck with the same error. The request carries the moment at which the group was read, so it leaves out
//! those five, and also any saga that has made progress since.

use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, Position};

use crate::command::Commands;
use crate::sagas::{SagaId, SagaRecord, SagasSeen};
use crate::scheduler::listing::ScannedRecord;
use crate::scheduler::time::Now;

pub(crate) fn seen_now(commands: &Commands) -> SagasSeen {
    let position = commands.node.position(commands.node.journal.applied().get());
    SagasSeen { position, journal_ms: Now::of(commands).journal_ms }
}

/// Fails unless `moment` belongs to `journal`, and `journal` has reached it.
pub(crate) fn check_seen(moment: SagasSeen, journal: &dyn Journal) -> Result<(), Fault> {
    let Position { incarnation, offset, .. } = moment.position;
    if incarnation == journal.incarnation() && offset <= journal.applied().get() {
        return Ok(());
    }
    Err(Fault::invalid(format!(
        "`{moment}` is from another journal, or from before a restore; look at the groups again"
    )))
}

/// True if `saga` was blocked or failing at `moment`, and has made no progress since.
pub(super) async fn was_seen(
    moment: SagasSeen,
    journal: &dyn Journal,
    saga: &ScannedRecord<SagaRecord>,
) -> Result<bool, Fault> {
    let record = &saga.record;
    let seen = moment.position.offset;
    let is_unchanged = saga.offset <= seen;
    if is_unchanged {
        return Ok(record.has_trouble());
    }

    // The record has changed, but that need not mean progress: each failed attempt rewrites the record too, without
    // adding an event. So include the saga if it has been failing since before this moment, and has no newer event.
    let was_failing =
        record.most_failures().is_some_and(|failures| failures.since_ms <= moment.journal_ms);
    if record.block.is_some() || !was_failing {
        return Ok(false);
    }
    let id = SagaId::named(&saga.name);
    let last = journal.stream_page_before(id.stream(), Offset(u64::MAX), 1).await?;
    Ok(last.events.first().is_some_and(|event| event.meta.position.offset <= seen))
}
