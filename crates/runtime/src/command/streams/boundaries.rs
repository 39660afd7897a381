//! Checks that a stream has begun, and makes the records and conditions for the boundaries of a stream.
//!
//! A boundary is an event that ends its stream (`end`) or begins it again (`begin_again`). An end leaves a record that
//! blocks all later appends. Either boundary may add an entry to the [retention queue](super::retention_queue), so that
//! the events before the boundary are forgotten later.

use std::time::Duration;

use catga_journal::Journal;
use catga_vocabulary::{Boundary, Condition, Fault, Offset, ReadLevel, StagedBoundary, StreamName};

use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::encode;
use crate::command::streams::retention_queue::RetentionQueue;

/// The key of the record that marks `stream` as ended. The record stores the stream's last version, and is never
/// deleted.
///
/// The key is under `catga.agenda/` so that a follower can forward an effect with a condition on it. A leader accepts
/// such conditions only for a fixed list of prefixes (see `is_of_background_work`), and that prefix is one of them.
pub(crate) fn ended_key(stream: &StreamName) -> StreamName {
    StreamName::from_stored(["catga.agenda/ended/", stream.as_str()].concat())
}

/// The condition that `stream` has not ended. An append without an expected version needs it, since nothing else would
/// keep it from following the end.
pub(crate) fn not_ended(stream: &StreamName) -> Condition {
    Condition::RecordAt { key: ended_key(stream), offset: None }
}

/// True if `stream` has events.
pub(crate) async fn has_begun(journal: &dyn Journal, stream: &StreamName) -> Result<bool, Fault> {
    let newest = || journal.stream_page_before(stream, Offset(u64::MAX), 1);
    if !newest().await?.events.is_empty() {
        return Ok(true);
    }

    // This node may merely lag. So it asks the leader and catches up before it says that the stream is absent.
    journal.head(ReadLevel::Linearizable).await?;
    Ok(!newest().await?.events.is_empty())
}

/// Fails unless all `streams` have events. The effect needs no condition for that, since a stream that has begun exists
/// forever.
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

/// Makes the records for the streams that a transaction ends or begins again.
pub(crate) fn boundary_writes(commands: &Commands, boundaries: &[StagedBoundary]) -> Writes {
    let mut writes = Writes::default();
    for StagedBoundary { stream, boundary, version, forget_after, .. } in boundaries {
        add_boundary(commands, stream, *version, *boundary, *forget_after, &mut writes);
    }
    writes
}

/// Adds the records for one boundary: the event at `version` in `stream`.
///
/// With `forget_after`, the earlier events are due to be forgotten that long from now. The delay is measured in journal
/// time, which the leaders count on their monotonic clocks.
pub(crate) fn add_boundary(
    commands: &Commands,
    stream: &StreamName,
    version: u64,
    boundary: Boundary,
    forget_after: Option<Duration>,
    writes: &mut Writes,
) {
    if boundary == Boundary::End {
        writes.put(ended_key(stream), encode(&version));
    }

    // A boundary that is the first event of its stream leaves nothing to forget.
    if let Some(retention) = forget_after
        && version > 1
    {
        let retention_ms = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
        let due_ms = commands.balancer.journal_times_ms().end().saturating_add(retention_ms);
        RetentionQueue::Streams.push(due_ms, stream, version, writes);
    }
}
