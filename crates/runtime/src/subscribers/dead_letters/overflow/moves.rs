//! Moves dead letters into the [overflow](super) and out of it. The effect of each move also writes the cursor.
//!
//! | from     | when                                              | to       |
//! |----------|---------------------------------------------------|----------|
//! | queue    | the queue is full                                 | overflow |
//! | overflow | an operator retries or discards the dead letter   | queue    |
//! | overflow | an operator removes the subscriber                | deleted  |

use std::collections::BTreeSet;

use catga_vocabulary::{Fault, FaultCode, Offset, StreamName};

use super::{ALL, Overflow, OverflowLetter};
use crate::Limits;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::subscribers::PAGE;
use crate::subscribers::bridges::inbox::failed_message::FAILED;
use crate::subscribers::bridges::inbox::subscriber::erasure_of_discarded;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::progress::{RecordedProgress, SubscriberProgress, read_progress};
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::cursors::records::{RecordKeys, letter_value};
use crate::subscribers::dead_letters::queue::{DeadLetterQueue, FailedEvent, QueueChange};
use crate::subscribers::dead_letters::retries::Retries;
use crate::subscribers::delivery::outcome::StopReason;

impl DeadLetterQueue {
    /// How many dead letters may move to the overflow at once.
    ///
    /// With `limits.dead_letters = 1` none does, since that setting is meant to stop a subscriber at its first failure.
    pub(crate) fn overflow_room(&self, limits: &Limits) -> usize {
        limits.sends.saturating_sub(self.overflowed()).min(limits.dead_letters / 2)
    }
}

/// If the queue is full, moves its oldest dead letters that hold up nothing to the overflow.
pub(crate) async fn make_room(
    recorder: &mut Recorder<'_>,
    retries: &mut Retries,
) -> Result<(), StopReason> {
    let limits = &recorder.owner.commands.node.limits;
    let queue = recorder.progress.queue();
    if !queue.is_full(limits.dead_letters) {
        return Ok(());
    }

    // The doubtful dead letters show an outage, which keeps the deferred events from giving up. So they stay for as
    // long as a deferred event may make room.
    let has_deferred = queue.failed().any(|event| event.is_deferred);
    let mut letters = Vec::new();
    for entry in queue.entries.iter().filter(|entry| !entry.parks) {
        let Some(event) = &entry.dead_letter else { continue };
        let is_retried = event.attempts_left > 0
            || (event.is_doubtful && has_deferred)
            || retries.has_task(event.position);
        if !is_retried && !event.is_deferred {
            let event = FailedEvent { is_doubtful: false, ..event.clone() };
            letters.push(OverflowLetter { stream: entry.stream.clone(), event });
        }
    }
    letters.truncate(queue.overflow_room(limits));
    let Some(since) = letters.iter().map(|letter| letter.event.at).min() else {
        return Ok(());
    };

    let mut overflow = queue.overflows.last().cloned().unwrap_or_else(|| {
        let fence = recorder.fence.unwrap_or_default();
        let id = format!("{}@{}", recorder.owner.subscription.name, fence.0);
        Overflow { id, count: 0, added: 0, since }
    });
    overflow.count += letters.len() as u64;
    overflow.added += letters.len() as u64;

    let mut writes = Writes::default();
    let mut next = recorder.progress.clone();
    for letter in letters {
        let position = letter.event.position;
        retries.forget(position);
        next.change(QueueChange::Removed(position));
        writes.put(overflow.key(position), letter_value(letter));
    }
    next.change(QueueChange::Overflow(overflow));
    Box::pin(recorder.record_with(writes, next)).await
}

/// Returns the dead letter at `position` from the overflow to the queue, if it is there.
pub(crate) async fn recall(
    recorder: &mut Recorder<'_>,
    position: EventPosition,
) -> Result<(), StopReason> {
    let mut next = recorder.progress.clone();
    for overflow in next.queue().overflows.clone() {
        let found = overflow.read(recorder.owner.journal(), &(position..=position), 1).await?;
        let writes = remove(&mut next, overflow, &found);
        if let Some(OverflowLetter { stream, event }) = found.into_iter().next() {
            next.change(QueueChange::Failed { stream, parks: false, event });
            return recorder.record_with(writes, next).await;
        }
    }
    Ok(())
}

/// Takes `letters` out of `overflow`. The returned writes must be committed with `progress`.
fn remove(
    progress: &mut SubscriberProgress,
    overflow: Overflow,
    letters: &[OverflowLetter],
) -> Writes {
    let mut writes = Writes::default();
    for letter in letters {
        writes.delete(overflow.key(letter.event.position));
    }
    if !letters.is_empty() {
        let count = overflow.count.saturating_sub(letters.len() as u64);
        progress.change(QueueChange::Overflow(Overflow { count, ..overflow }));
    }
    writes
}

/// Deletes the overflow of `subscriber`, which no node runs, in as many effects as that takes. `cursor_at` follows the
/// writes of the cursor. Returns the streams of the failed messages, if the subscriber is an inbox.
pub(crate) async fn discard_overflow(
    commands: &Commands,
    subscriber: &str,
    cursor_at: &mut Offset,
) -> Result<BTreeSet<StreamName>, Fault> {
    let keys = RecordKeys::of(subscriber);
    let mut streams = BTreeSet::new();
    loop {
        let journal = commands.node.current_journal().await?;
        let mut progress = match read_progress(journal, subscriber).await {
            Ok(Some(RecordedProgress { progress, .. })) => progress,
            // It must be possible to remove a subscriber whose records are unreadable.
            Err(fault) if fault.code() != FaultCode::Unreadable => return Err(fault),
            Ok(None) | Err(_) => return Ok(streams),
        };
        let Some(overflow) = progress.queue().overflows.first().cloned() else {
            return Ok(streams);
        };
        let letters = overflow.read(journal, &ALL, PAGE).await?;
        if letters.is_empty() {
            return Ok(streams);
        }

        let mut writes = remove(&mut progress, overflow, &letters);
        for letter in letters.into_iter().filter(|letter| letter.event.event_name == FAILED) {
            writes.append(erasure_of_discarded(journal, letter.event.position).await?);
            streams.insert(letter.stream);
        }
        writes.append(progress.take_writes(&keys));
        writes.require(keys.cursor.clone(), Some(*cursor_at));
        *cursor_at = commands.request_effect(writes).await?;
    }
}
