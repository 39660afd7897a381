//! An inbox as a subscriber. Its intake records each message that it cannot run as an event, in one effect with the
//! offset or the key of the message. The subscriber makes that event a dead letter, and runs the message again on
//! request.

use catga_core::sorted::VecSet;
use catga_core::{Condition, Fault, FaultCode, NO_CONTEXT, Offset, RecordedEvent, StreamName};
use catga_journal::{Journal, Watermark};
use futures_util::future::join;

use crate::base::context::Feature;
use crate::base::error_marks::Marks;
use crate::base::race::{race, unless};
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::streams::retention_queue::RetentionQueue;
use crate::subscribers::bridges::{
    FAILED, FailedMessage, Inbox, InboxTarget, Intake, MessageEffect,
};
use crate::subscribers::cursors::cursor::{Cursor, EventPosition};
use crate::subscribers::cursors::progress::{SubscriberProgress, read_progress};
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::dead_letters::queue::{FailedEvent, QueueChange};
use crate::subscribers::dead_letters::requests::own_event;
use crate::subscribers::delivery::outcome::{DeliveryOutcome, StopReason};
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::delivery::run::{failed, permanent};
use crate::subscribers::{PAGE, SIGNALLED};

/// The event after which the failed messages before it are forgotten.
const SETTLED: &str = "catga.inbox.settled";

/// Runs `epoch`, and consumes messages from when it has `settled` its other names until it ends.
pub(crate) async fn beside_intake(
    Owner { subscription, commands, .. }: &Owner,
    target: &InboxTarget,
    settled: &Watermark,
    epoch: impl Future<Output = StopReason>,
) -> StopReason {
    let released = &Watermark::default();
    let intake = async {
        let started = async {
            // Otherwise the cursor could begin after a failed message, or the offsets before those of another name.
            settled.reach(SIGNALLED).await;
            target.handlers.wait().await
        };
        let Some(handlers) = unless(released.reach(SIGNALLED), started).await else { return };
        let is_paused =
            &|| subscription.is_paused() || subscription.is_paused_by_operator(commands);
        let run = target.inbox.run.expect("the builder has set it");
        run(&Intake { target, handlers, released, is_paused }).await;
    };
    let epoch = async {
        let reason = epoch.await;
        released.advance(SIGNALLED);
        reason
    };
    join(epoch, intake).await.0
}

/// Makes the event a dead letter if it is a failed message of this inbox.
pub(crate) async fn dead_letter_failed_message(
    recorder: &mut Recorder<'_>,
    target: &InboxTarget,
    event: &RecordedEvent,
) -> Result<(), StopReason> {
    let next = recorder.progress.after(EventPosition::of(event));
    if event.meta.stream != target.inbox.stream() {
        recorder.advance(next);
        return Ok(());
    }
    let (attempts, error) = failure_of(event);
    recorder.dead_letter(event, (attempts, &error), next).await
}

/// Makes one attempt at a failed message, in one effect with `next`.
pub(crate) async fn retry_failed_message(
    recorder: &mut Recorder<'_>,
    target: &InboxTarget,
    event: &RecordedEvent,
    mut next: SubscriberProgress,
) -> Result<DeliveryOutcome, StopReason> {
    let owner @ Owner { commands, work, .. } = recorder.owner;
    let inbox = &target.inbox;
    let meta = &event.meta;
    let handlers = race(owner.stopped(), target.handlers.wait()).await?;
    let mut writes = recorder.writes(&mut next);
    writes.records.extend(FailedMessage::erasure(event));
    let origin = &format!("{}/{}/{}", meta.stream, meta.version, meta.at);
    let watch = commands.node.error_texts.watch();
    let run = async {
        let mut failed = FailedMessage::of(event)?;
        failed.decrypt(commands).await?;
        match (failed.message, failed.partition) {
            (Some(message), _) => {
                // An earlier release has kept it without these attributes.
                let message = message.with_attributes_of_other_bindings().unwrap_or(message);
                if let Some(command) = inbox.command_of(&commands.node, &message)? {
                    let context = &inbox.context_of(&message);
                    let saga_key = inbox.saga_key_of(&message);
                    let effect =
                        MessageEffect { handlers, context, origin, key: None, saga_key, writes };
                    let mut first = failed.origin;
                    if first.is_none() {
                        let kept = (event, &message, &*failed.error);
                        let derived = effect.derived_origin(inbox, kept, &command);
                        first = derived.await.map_err(|fault| fault.to_string())?;
                    }
                    let ran = effect.rerun(first.as_deref(), &command).await;
                    return ran.map_err(|error| error.to_string());
                }
            }
            (None, Some(notice)) => {
                let retry =
                    notice.retry_writes(&*commands.node.journal, inbox, meta.position.offset);
                writes.append(retry.await.map_err(|fault| fault.to_string())?);
            }
            (None, None) => {
                let error = failed.error;
                return Err(format!("the message was too large to keep; discard it: {error}"));
            }
        }
        let committed = commands.committer.commit_writes(writes, &NO_CONTEXT).await;
        let committed = committed.map_err(|fault| fault.to_string())?;
        committed.ok_or_else(|| "the inbox has read on in the partition; discard this".to_owned())
    };
    let attempt = work.attempt(origin, commands.node.limits.attempt_timeout, Box::pin(run));
    // If the outcome is unknown, either this effect or the next one of the epoch conflicts.
    match race(owner.stopped(), attempt).await?.unwrap_or_else(|why| Err(why.to_string())) {
        Ok(offset) => recorder.adopt(offset, next),
        Err(error) => {
            let error = commands.node.error_texts.clean(watch, error);
            let error =
                if Marks::of(&error).is_awaited() { failed(error) } else { permanent(error) };
            return Ok(DeliveryOutcome::Failed(error));
        }
    }
    forget_settled(recorder, &meta.stream).await.map(|()| DeliveryOutcome::Delivered)
}

/// Records `next`, which lacks the failed message at `position`, and removes that message.
pub(crate) async fn discard_failed_message(
    recorder: &mut Recorder<'_>,
    position: EventPosition,
    next: SubscriberProgress,
) -> Result<(), StopReason> {
    let event = position.read(recorder.owner.journal()).await?;
    let writes = event.as_ref().map(FailedMessage::final_erasure).unwrap_or_default();
    recorder.record_with(writes, next).await?;
    match event {
        Some(event) => forget_settled(recorder, &event.meta.stream).await,
        None => Ok(()),
    }
}

/// Lets the journal forget the failed messages in `stream`, once none of them is a dead letter.
pub(crate) async fn forget_settled(
    recorder: &mut Recorder<'_>,
    stream: &StreamName,
) -> Result<(), StopReason> {
    let commands = &recorder.owner.commands;
    let progress = &recorder.progress;
    if progress.queue().entries.iter().any(|it| it.stream == *stream) {
        return Ok(());
    }
    let Some((last, mut writes)) = settlement(commands, stream).await? else { return Ok(()) };
    if !progress.cursor.is_past(EventPosition::of(&last)) {
        return Ok(());
    }
    let version = last.meta.version;
    writes.conditions.push(Condition::StreamAt { stream: stream.clone(), version });
    // After a conflict there is a new dead letter, whose end comes here again.
    let caused = (recorder.owner.wall_time(), &NO_CONTEXT, None);
    recorder.commit(writes, caused, progress.clone()).await.map(drop)
}

/// The last failed message in `stream`, and the writes after which the journal forgets all up to it.
async fn settlement(
    commands: &Commands,
    stream: &StreamName,
) -> Result<Option<(RecordedEvent, Writes)>, Fault> {
    if !commands.node.has(Feature::Forgetting) {
        return Ok(None);
    }
    let page = commands.node.journal.stream_page_before(stream, Offset(u64::MAX), 1).await?;
    let last = page.events.into_iter().max_by_key(|event| event.meta.version);
    let Some(last) = last.filter(|it| &*it.name == FAILED) else { return Ok(None) };
    let mut writes = Writes::default();
    writes.events.push(own_event(stream.clone(), SETTLED, b"{}"[..].into()));
    let now_ms = commands.balancer.journal_time_ms();
    RetentionQueue::Streams.push(now_ms, stream, last.meta.version + 1, &mut writes);
    Ok(Some((last, writes)))
}

/// The writes that discard all failed messages of `inbox`, which no node runs. Empty for another subscriber.
pub(crate) async fn discard_all(commands: &Commands, inbox: &str) -> Result<Writes, Fault> {
    let journal = &*commands.node.journal;
    let own = Inbox::stream_of(inbox);
    let progress = match read_progress(journal, inbox).await {
        // A subscriber whose records are unreadable can be removed too.
        Err(fault) if fault.code() == FaultCode::Unreadable => SubscriberProgress::default(),
        read => read?.unwrap_or_default().1,
    };
    let mut writes = Writes::default();
    let mut streams = vec![own];
    let failed = progress.queue().failed().filter(|it| it.event_name == FAILED);
    let positions: Vec<_> = failed.map(|it| it.position).collect();
    for position in positions {
        if let Some(event) = position.read(journal).await? {
            writes.append(FailedMessage::final_erasure(&event));
            streams.push(event.meta.stream);
        }
    }
    for event in failed_after(journal, inbox, progress.cursor).await? {
        writes.append(FailedMessage::final_erasure(&event));
    }
    for stream in VecSet::from_iter(streams) {
        if let Some((_, settled)) = settlement(commands, &stream).await? {
            writes.append(settled);
        }
    }
    Ok(writes)
}

/// The dead letters that `inbox` would make of its failed messages after `cursor`.
pub(crate) async fn unlisted_failures(
    journal: &dyn Journal,
    inbox: &str,
    cursor: Cursor,
) -> Result<Vec<QueueChange>, Fault> {
    let change = |message: &RecordedEvent| {
        let (attempts, error) = failure_of(message);
        let event = FailedEvent::new(message, attempts, &error, message.meta.at);
        QueueChange::Failed { stream: message.meta.stream.clone(), parks: false, event }
    };
    Ok(failed_after(journal, inbox, cursor).await?.iter().map(change).collect())
}

/// The failed messages of `inbox` after its `cursor`, which are no dead letters yet.
async fn failed_after(
    journal: &dyn Journal,
    inbox: &str,
    cursor: Cursor,
) -> Result<Vec<RecordedEvent>, Fault> {
    let stream = Inbox::stream_of(inbox);
    let mut failed = Vec::new();
    let mut after = cursor.upto;
    let head = journal.applied().get();
    while after < head {
        let mut page = journal.stream_page(&stream, after, PAGE).await?;
        page.events.retain(|it| &*it.name == FAILED && !cursor.is_past(EventPosition::of(it)));
        failed.append(&mut page.events);
        after = page.upto;
    }
    Ok(failed)
}

/// The attempts and the error of a failed message.
fn failure_of(event: &RecordedEvent) -> (u32, String) {
    FailedMessage::of(event).map_or_else(|error| (1, error), |it| (it.attempts, it.error))
}

/// True once the dead letter of the failed message at `offset` is retried or discarded.
pub(crate) async fn is_settled(
    journal: &dyn Journal,
    inbox: &str,
    offset: Offset,
) -> Result<bool, Fault> {
    let position = EventPosition { offset, index: 0 };
    Ok(read_progress(journal, inbox).await?.is_some_and(|(_, progress)| {
        progress.cursor.is_past(position) && progress.queue().get(position).is_none()
    }))
}
