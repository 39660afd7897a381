//! Pauses a subscriber before it repeats work that it may have done under another name.
//!
//! Suppose a release renames the subscriber `mail` to `confirmations`. Until an operator hands `mail` over, nothing in
//! the journal relates the two names. So `confirmations` treats as a possible former name every subscriber that has a
//! cursor in the journal but is missing from this program. The exception is a name that once ran in the same program as
//! `confirmations`. If a possible former name may have processed an event that `confirmations` would get,
//! `confirmations` pauses. An operator ends the pause by handing `mail` over, by removing it, or by resuming
//! `confirmations`.
//!
//! On *balanced* nodes, subscribers run on any node and not just on the leader, so two releases can run both names at
//! once. There the newer name pauses before its first event, unless the older name belongs to another program. If the
//! two names are inboxes, the test there is whether they read the same topic and have a command in common.

use std::time::Duration;

use catga_core::{Fault, RecordedEvent};
use catga_journal::Filter;

use super::event_names::EventNames;
use super::handover::take_over;
use super::ownerless::{recorded_subscribers, runs_on_balanced_node};
use super::turns;
use crate::base::race::{race, unless};
use crate::history::search::find_event;
use crate::subscribers::PAGE;
use crate::subscribers::cursors::cursor::{Cursor, EventPosition, ProcessedRange};
use crate::subscribers::cursors::progress::{RecordedProgress, read_progress};
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::delivery::pause::resting;

/// How often a paused subscriber looks for a handover or a removal.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Pauses the subscriber of `recorder` until an operator has decided about each name whose work it might repeat. Then
/// [records](turns::take) that this subscriber delivers from now on.
pub(crate) async fn settle(recorder: &mut Recorder<'_>) -> Result<(), StopReason> {
    let owner @ Owner { subscription, commands, work, .. } = recorder.owner;
    let name = subscription.name;
    let recorded = recorded_subscribers(&*commands.node.journal).await?;
    for other in &recorded {
        // A handover or a removal ends this loop by deleting the cursor of `other`.
        while other != name && would_repeat(recorder, other).await? {
            subscription.pause_once(format!(
                "`{other}`, which this program lacks, may have processed what `{name}` would get; if the subscriber was \
                 renamed, use `subscribers hand-over {other} {name}`; otherwise use `subscribers resume {name}`"
            ));
            let wait =
                unless(subscription.resumed.notified(), commands.node.host.sleep(POLL_INTERVAL));
            let is_resumed = race(owner.stopped(), resting(work, wait)).await?.is_none();
            if is_resumed {
                // By resuming, the operator says that the two names are unrelated. Record that, so that the subscriber
                // does not pause again after a restart or on another node.
                recorder.names.add_distinct(other);
                let writes = recorder.names.writes(name);
                recorder.record_with(writes, recorder.progress.clone()).await?;
            }

            // Move `idle_until`, the offset up to which `other` may have attempted events, to the present. On balanced
            // nodes, `other` keeps running during the pause.
            recorder.idle_until = commands.node.journal.applied().get();
            take_over(recorder).await?;
        }
        if subscription.is_paused() {
            subscription.running();
        }
    }
    turns::take(recorder, &recorded).await
}

/// True if `other` may be another name of the subscriber of `recorder`, and may have processed an event or a message
/// that this subscriber would get.
async fn would_repeat(recorder: &Recorder<'_>, other: &str) -> Result<bool, Fault> {
    let Owner { subscription, commands, .. } = recorder.owner;
    let journal = &*commands.node.journal;
    let own_progress = &recorder.progress;
    if recorder.names.is_distinct_from(other) {
        return Ok(false);
    }

    let other_events = EventNames::read(journal, other).await?;
    let balance = commands.balancer.balance.as_ref();
    let other_runs = runs_on_balanced_node(commands, other);
    let other_is_older = EventNames::recorded_at(journal, other).await?
        < EventNames::recorded_at(journal, subscription.name).await?;

    // Two inboxes are compared by their offsets in a topic.
    if let Some(inbox) = subscription.target.inbox() {
        // The offsets of a removed inbox stay in the journal. Only its missing cursor shows the removal.
        if other_events.is_distinct_from(subscription.name)
            || journal.record(&RecordKeys::of(other).cursor).await?.is_none()
        {
            return Ok(false);
        }
        let other_topic = other_events.topic.as_ref();
        let ahead = inbox.offsets_ahead(journal, other, other_topic).await?;
        let may_be_same = match other_topic {
            // On balanced nodes, different programs may read one topic, each for its own commands.
            Some(topic) => balance.is_none() || topic.shares_command(inbox),
            // The record of `other` was stored without its topic. Assume a rename only if this inbox has no offsets
            // yet, and no other node runs `other`.
            None => ahead.is_new && !other_runs,
        };
        // On balanced nodes, the newer inbox pauses even if neither has read a message yet. Another node may be running
        // `other` and waiting for the first message, without this node knowing of it yet.
        let may_compete =
            balance.is_some() && other_topic.is_some() && ahead.is_new && other_is_older;
        let other_is_ahead = !ahead.writes.records.is_empty();
        return Ok(may_be_same && (may_compete || other_is_ahead));
    }

    // On a balanced node, a subscriber pauses only before its first event, and never because of a subscriber that
    // belongs to another program.
    if let Some(balance) = balance
        && (!own_progress.is_at_beginning() || balance.directory.is_of_another_program(other))
    {
        return Ok(false);
    }
    if !recorder.names.may_be_renamed(subscription.name, other, &other_events) {
        return Ok(false);
    }
    let Some(RecordedProgress { progress: other_progress, .. }) =
        read_progress(journal, other).await?
    else {
        return Ok(false);
    };
    if balance.is_some() {
        // `other` may still be running, so any future event could be repeated. If neither name has moved its cursor,
        // only the newer one pauses.
        return Ok(!other_progress.is_at_beginning() || other_is_older);
    }

    // Also count the events after `other`'s cursor that it may have attempted without finishing. Without a handover,
    // they would be delivered again with different idempotency keys.
    let mut other_ranges = other_progress.ranges();
    if let Some(until) = turns::attempted_until(recorder, other, &other_progress).await? {
        let after = other_progress.cursor.upto;
        other_ranges.push(ProcessedRange { after, end: Cursor::at(until) });
    }
    for range in other_ranges {
        let is_repeated = |event: &RecordedEvent| {
            let position = EventPosition::of(event);
            own_progress.is_due(position)
                && range.contains(position)
                && other_events.includes(event)
        };
        let after = range.after.max(own_progress.cursor.upto);
        // The range may end within the effect after `end.upto`.
        let upto = range.end.upto.next().min(journal.applied().get());
        let filter = Filter::Names(subscription.events);
        let (found, _) = find_event(journal, after, upto, &filter, PAGE, &is_repeated).await?;
        if found.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
