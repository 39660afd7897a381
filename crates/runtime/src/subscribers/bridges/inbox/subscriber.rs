//! The side of an inbox that is a subscriber: it runs the *intake*, which reads the source, and manages the dead
//! letters of failed messages.
//!
//! The dead letters of subscribers are events, but an inbox fails on messages. So the intake records each message that
//! it cannot run as a [`FailedMessage`] event, in the effect that marks the message as done. The inbox subscribes to
//! these events, and makes each one a dead letter. Operators then retry or discard it like any other.
//!
//! A failed message is *settled* once it is retried with success, or discarded. When all failed messages in the inbox's
//! stream are settled, the journal may forget them.

use std::collections::BTreeSet;

use catga_journal::{Journal, Watermark};
use catga_vocabulary::{
    Condition, Fault, FaultCode, NO_CONTEXT, Offset, RecordedEvent, StreamName,
};
use futures_util::future::join;

use super::Inbox;
use super::failed_message::{FAILED, FailedMessage};
use super::intake::{InboxTarget, Intake};
use super::rerun::DeadLetterRerun;
use crate::base::dead_letter::own_event;
use crate::base::race::{race, unless};
use crate::base::work_error::WorkError;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::streams::retention_queue::RetentionQueue;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition};
use crate::subscribers::cursors::progress::{RecordedProgress, SubscriberProgress, read_progress};
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::dead_letters::overflow::read_with_overflow;
use crate::subscribers::dead_letters::queue::{FailedEvent, QueueChange};
use crate::subscribers::delivery::outcome::{DeliveryOutcome, StopReason};
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::delivery::target::DeliveryError;
use crate::subscribers::{PAGE, SIGNALLED};

/// The name of the event that marks all earlier failed messages of its stream as settled, so that they are forgotten.
const SETTLED: &str = "catga.inbox.settled";

/// Runs the intake of an inbox concurrently with `epoch`, the subscriber's main loop. The epoch lasts for as long as
/// this node runs (*owns*) the inbox. Returns why the epoch has ended, once the intake has stopped too.
///
/// The epoch signals `names_checked` when it has a cursor, and has checked the inbox against its possible former names.
pub(crate) async fn run_with_intake(
    owner: &Owner,
    target: &InboxTarget,
    names_checked: &Watermark,
    epoch: impl Future<Output = StopReason>,
) -> StopReason {
    let Owner { subscription, commands, .. } = owner;
    let released = &Watermark::default();

    let intake = async {
        let ready = async {
            // Wait for the signal. Before the cursor exists, the intake could record a failed message that the cursor
            // would then skip. Before the names are checked, it could repeat messages that the inbox has already taken
            // under a former name.
            names_checked.reach(SIGNALLED).await;
            target.handlers.wait().await
        };
        let Some(handlers) = unless(released.reach(SIGNALLED), ready).await else { return };

        let is_paused =
            &|| subscription.is_paused() || subscription.is_paused_by_operator(commands);
        let run = target.inbox.run.expect("the builder has set it");
        run(&Intake { target, handlers, released, is_paused }).await;
    };
    let epoch = async {
        // Count the backlog beside the epoch, since the intake does not begin during an operator's pause.
        let Err(reason) = race(epoch, (target.report_backlog)(target, &commands.node)).await;
        released.advance(SIGNALLED);
        reason
    };

    // The intake is joined and not dropped, so that it completes the commands that are running.
    let (reason, ()) = join(epoch, intake).await;
    reason
}

/// Delivers `event`, a failed message, to the inbox's subscriber, which makes it a dead letter.
pub(crate) async fn dead_letter_failed_message(
    recorder: &mut Recorder<'_>,
    target: &InboxTarget,
    event: &RecordedEvent,
) -> Result<(), StopReason> {
    let next = recorder.progress.after(EventPosition::of(event));
    // The failed messages of all inboxes have the same event name. Skip those of other inboxes.
    if event.meta.stream != target.inbox.stream() {
        recorder.advance(next);
        return Ok(());
    }

    let (attempts, error) = attempts_and_error(event);
    recorder.dead_letter(event, attempts, &error, next).await
}

/// Makes one attempt at the failed message that `event` keeps. On success, the same effect records `next` as the
/// subscriber's progress, and erases the key with which the message is encrypted.
pub(crate) async fn retry_failed_message(
    recorder: &mut Recorder<'_>,
    target: &InboxTarget,
    event: &RecordedEvent,
    mut next: SubscriberProgress,
) -> Result<DeliveryOutcome, StopReason> {
    let owner = recorder.owner;
    let node = &owner.commands.node;
    let meta = &event.meta;
    let handlers = race(owner.stopped(), target.handlers.wait()).await?;

    let mut writes = recorder.writes(&mut next);
    writes.records.extend(FailedMessage::erasure_after_retry(event));

    // This text identifies the dead letter. It names the attempt for the supervisor, and can seed the ids of jobs.
    let dead_letter_id = &format!("{}/{}/{}", meta.stream, meta.version, meta.at);
    // The error may quote the message, which has the data of people who were erased since it arrived.
    let watch = node.error_texts.watch_since(meta.position.offset);
    let rerun =
        DeadLetterRerun { inbox: &target.inbox, handlers, event, fallback_origin: dead_letter_id };
    let run = Box::pin(rerun.run(writes));
    let attempt = owner.work.attempt(dead_letter_id, target.inbox.time_limit(&node.limits), run);

    // Treat an attempt with an unknown outcome as failed. That is safe: its effect and this node's next effect both
    // require that the cursor is unchanged, so only one of them counts.
    match race(owner.stopped(), attempt).await?.unwrap_or_else(|why| Err(why.into())) {
        Ok(offset) => recorder.adopt(offset, next),
        Err(error) => {
            let error = error.cleaned(&node.error_texts, watch);
            // Retry automatically only if the journal or a view was unavailable. After any other error, an operator
            // must request the next retry.
            let error = if error.hints.is_node_outage() {
                DeliveryError::Failed(error)
            } else {
                DeliveryError::Permanent(error)
            };
            return Ok(DeliveryOutcome::Failed(error));
        }
    }

    forget_settled(recorder, &meta.stream).await?;
    Ok(DeliveryOutcome::Delivered)
}

/// Discards the failed message at `position`, and erases the key with which it is encrypted. `next` is the subscriber's
/// progress without that dead letter.
pub(crate) async fn discard_failed_message(
    recorder: &mut Recorder<'_>,
    position: EventPosition,
    next: SubscriberProgress,
) -> Result<(), StopReason> {
    let event = position.read(recorder.owner.journal()).await?;
    let erasure = event.as_ref().map(FailedMessage::erasure_after_discard).unwrap_or_default();
    recorder.record_with(erasure, next).await?;

    if let Some(event) = event {
        forget_settled(recorder, &event.meta.stream).await?;
    }
    Ok(())
}

/// The writes that erase the key of the discarded message at `position`.
pub(crate) async fn erasure_of_discarded(
    journal: &dyn Journal,
    position: EventPosition,
) -> Result<Writes, Fault> {
    let event = position.read(journal).await?;
    Ok(event.as_ref().map(FailedMessage::erasure_after_discard).unwrap_or_default())
}

/// Lets the journal forget the failed messages in `stream`, if all of them are settled.
pub(crate) async fn forget_settled(
    recorder: &mut Recorder<'_>,
    stream: &StreamName,
) -> Result<(), StopReason> {
    let commands = &recorder.owner.commands;
    let progress = &recorder.progress;
    let queue = progress.queue();
    let has_dead_letter =
        queue.overflowed() > 0 || queue.entries.iter().any(|entry| entry.stream == *stream);
    if has_dead_letter {
        return Ok(());
    }

    let Some((last_failed, mut writes)) = forgetting_writes(commands, stream).await? else {
        return Ok(());
    };
    // A failed message after the cursor is not settled: it is yet to become a dead letter.
    if !progress.cursor.is_past(EventPosition::of(&last_failed)) {
        return Ok(());
    }

    // The condition fails if the intake records another failed message meanwhile. That conflict can be ignored, since
    // this function is called again once the new message is settled.
    let version = last_failed.meta.version;
    writes.conditions.push(Condition::StreamAt { stream: stream.clone(), version });
    let now = recorder.owner.wall_time();
    recorder.commit(writes, now, &NO_CONTEXT, None, progress.clone()).await.map(drop)
}

/// Returns the last failed message in `stream`, and the writes that let the journal forget it and all before it.
///
/// Returns `None` if `stream` does not end with a failed message.
async fn forgetting_writes(
    commands: &Commands,
    stream: &StreamName,
) -> Result<Option<(RecordedEvent, Writes)>, Fault> {
    let page = commands.node.journal.stream_page_before(stream, Offset(u64::MAX), 1).await?;
    let last_event = page.events.into_iter().max_by_key(|event| event.meta.version);
    let Some(last_failed) = last_event.filter(|event| &*event.name == FAILED) else {
        return Ok(None);
    };

    let mut writes = Writes::default();
    writes.events.push(own_event(stream.clone(), SETTLED, b"{}"[..].into()));
    let settled_version = last_failed.meta.version + 1;
    let now_ms = commands.balancer.journal_time_ms();
    RetentionQueue::Streams.push(now_ms, stream, settled_version, &mut writes);
    Ok(Some((last_failed, writes)))
}

/// The writes that discard all failed messages of `inbox`, when an operator removes it. Call this only while no node
/// runs the inbox. If `inbox` names another kind of subscriber, the writes are empty. `streams` has the streams of the
/// failed messages that are discarded already.
pub(crate) async fn discard_all(
    commands: &Commands,
    inbox: &str,
    mut streams: BTreeSet<StreamName>,
) -> Result<Writes, Fault> {
    let journal = &*commands.node.journal;
    let progress = match read_progress(journal, inbox).await {
        Ok(stored) => stored.map(|recorded| recorded.progress).unwrap_or_default(),
        // It must be possible to remove a subscriber whose records are unreadable.
        Err(fault) if fault.code() == FaultCode::Unreadable => SubscriberProgress::default(),
        Err(fault) => return Err(fault),
    };

    let mut writes = Writes::default();
    // Collect the streams to forget. If the inbox was renamed, some of its dead letters are in the stream of its former
    // name.
    streams.insert(Inbox::stream_of(inbox));
    let dead_letters = progress.queue().failed().filter(|failed| failed.event_name == FAILED);
    let positions: Vec<_> = dead_letters.map(|failed| failed.position).collect();
    for position in positions {
        if let Some(event) = position.read(journal).await? {
            writes.append(FailedMessage::erasure_after_discard(&event));
            streams.insert(event.meta.stream);
        }
    }
    for event in failed_after(journal, inbox, progress.cursor).await? {
        writes.append(FailedMessage::erasure_after_discard(&event));
    }

    for stream in streams {
        if let Some((_, forgetting)) = forgetting_writes(commands, &stream).await? {
            writes.append(forgetting);
        }
    }
    Ok(writes)
}

/// Builds dead letters for the failed messages after `cursor`, which `inbox` has not turned into dead letters yet. When
/// `inbox` is handed over to a new name, the new inbox adds them to its own queue.
pub(crate) async fn pending_dead_letters(
    journal: &dyn Journal,
    inbox: &str,
    cursor: Cursor,
) -> Result<Vec<QueueChange>, Fault> {
    let to_dead_letter = |message: &RecordedEvent| {
        let (attempts, error) = attempts_and_error(message);
        let event = FailedEvent::new(message, attempts, &WorkError::plain(error), message.meta.at);
        QueueChange::Failed { stream: message.meta.stream.clone(), parks: false, event }
    };
    let messages = failed_after(journal, inbox, cursor).await?;
    Ok(messages.iter().map(to_dead_letter).collect())
}

/// Reads the failed messages of `inbox` after its `cursor`. They are not dead letters yet.
async fn failed_after(
    journal: &dyn Journal,
    inbox: &str,
    cursor: Cursor,
) -> Result<Vec<RecordedEvent>, Fault> {
    let stream = Inbox::stream_of(inbox);
    let head = journal.applied().get();
    let mut failed = Vec::new();
    let mut after = cursor.upto;
    while after < head {
        let mut page = journal.stream_page(&stream, after, PAGE).await?;
        page.events
            .retain(|event| &*event.name == FAILED && !cursor.is_past(EventPosition::of(event)));
        failed.append(&mut page.events);
        after = page.upto;
    }
    Ok(failed)
}

/// The number of attempts and the error of the failed message that `event` keeps. If the event cannot be decoded, the
/// error says so.
fn attempts_and_error(event: &RecordedEvent) -> (u32, String) {
    match FailedMessage::of(event) {
        Ok(failed) => (failed.attempts, failed.error),
        Err(error) => (1, error),
    }
}

/// True once the failed message that the journal has at `offset` is retried with success, or discarded.
pub(crate) async fn is_settled(
    journal: &dyn Journal,
    inbox: &str,
    offset: Offset,
) -> Result<bool, Fault> {
    let position = EventPosition { offset, index: 0 };
    let recorded = read_with_overflow(journal, inbox, position..=position, 1).await?;
    let Some(RecordedProgress { progress, .. }) = recorded else { return Ok(false) };
    // Check the cursor too: an event after the cursor is also missing from the queue of dead letters, but only because
    // it has not been added yet.
    Ok(progress.cursor.is_past(position) && progress.queue().get(position).is_none())
}
