//! The records for ending a stream or beginning it again, and the condition that blocks appends to an ended stream.

use std::time::Duration;

use catga_core::{
    Boundary, Condition, Fault, FaultCode, Offset, ReadLevel, StagedBoundary, StreamName,
};
use catga_engine::FORGETS_EVENTS;
use catga_journal::Journal;

use crate::base::context::Feature;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::encode;
use crate::command::streams::retention_queue::RetentionQueue;

/// The key of the record with the last version of an ended stream. The record is never deleted.
///
/// It uses the scheduler's prefix, since a leader accepts forwarded conditions only on scheduler records.
pub(crate) fn ended_key(stream: &StreamName) -> StreamName {
    StreamName::from_stored(["catga.agenda/ended/", stream.as_str()].concat())
}

/// The condition of an event that is appended at any version.
pub(crate) fn not_ended(stream: &StreamName) -> Condition {
    Condition::RecordAt { key: ended_key(stream), offset: None }
}

/// True if `stream` has events. A node that lacks them may only lag, so it asks the leader first.
pub(crate) async fn has_begun(journal: &dyn Journal, stream: &StreamName) -> Result<bool, Fault> {
    let newest = || journal.stream_page_before(stream, Offset(u64::MAX), 1);
    if !newest().await?.events.is_empty() {
        return Ok(true);
    }
    journal.head(ReadLevel::Linearizable).await?;
    Ok(!newest().await?.events.is_empty())
}

/// Fails unless all `streams` have events. They need no condition, since a stream exists for good.
pub(crate) async fn check_begun(
    journal: &dyn Journal,
    streams: &[StreamName],
) -> Result<(), Fault> {
    for stream in streams {
        if !has_begun(journal, stream).await? {
            return Err(Fault::stream_absent(stream));
        }
    }
    Ok(())
}

/// The records for the streams that a transaction ends or begins again.
pub(crate) fn boundary_writes(
    commands: &Commands,
    boundaries: &[StagedBoundary],
) -> Result<Writes, Fault> {
    if !commands.node.has(Feature::Forgetting) {
        let message = format!(
            "`end` and `begin_again` need engine version {FORGETS_EVENTS}, and the journal has {}; upgrade all \
                 members and unset ENGINE_VERSION_MAX. A single process activates it a day after its upgrade",
            commands.node.journal.engine().active
        );
        return Err(Fault::new(FaultCode::UpgradePending, message));
    }
    let mut writes = Writes::default();
    for StagedBoundary { stream, boundary, version, forget_after, .. } in boundaries {
        add_boundary(commands, (stream, *version), (*boundary, *forget_after), &mut writes);
    }
    Ok(writes)
}

/// Adds the records for a boundary at `version` of `stream`. Its retention counts from now, in journal time.
pub(crate) fn add_boundary(
    commands: &Commands,
    (stream, version): (&StreamName, u64),
    (boundary, forget_after): (Boundary, Option<Duration>),
    writes: &mut Writes,
) {
    if boundary == Boundary::End {
        writes.put(ended_key(stream), encode(&version));
    }
    if let Some(time) = forget_after.filter(|_| version > 1) {
        let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let due_ms = commands.balancer.journal_times_ms().end().saturating_add(ms);
        RetentionQueue::Streams.push(due_ms, stream, version, writes);
    }
}
