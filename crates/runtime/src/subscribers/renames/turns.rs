//! Records which of two names of a subscriber has delivered last.
//!
//! A cursor shows only finished deliveries. Suppose that `mail` is stopped in the middle of a delivery, and renamed to
//! `confirmations`. That event is delivered again, and must keep the idempotency key that it had under `mail`. A
//! rollback has the same problem in reverse. So a handover must know which name has delivered last.
//!
//! It is not enough to know which name was started last, since that one may have paused before its first event.
//! Instead, a subscriber *takes the turn* just before it delivers events that another name takes too: it writes its
//! record of [former names](super::former_names) again, unchanged. The name that wrote its record last *has the turn*.

use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset};

use super::event_names::EventNames;
use super::ownerless::recorded_subscribers;
use crate::subscribers::cursors::progress::SubscriberProgress;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::delivery::target::SubscriptionTarget;

/// Takes the turn for the subscriber of `recorder`.
///
/// Nothing is written if it has no [rival](is_rival) (a subscriber that has taken the same events), or if it has the
/// turn already.
pub(crate) async fn take(recorder: &mut Recorder<'_>) -> Result<(), StopReason> {
    let Owner { subscription, commands, former_names, .. } = recorder.owner;
    let journal = &*commands.node.journal;
    let name = subscription.name;
    for other in &recorded_subscribers(journal).await? {
        // Skip this subscriber and the program's other subscribers. Those are separate ones, not this one renamed.
        if other == name || subscription.siblings().contains(other) {
            continue;
        }
        // A node whose release is too old for the journal delivers nothing, so it must not claim the turn. The
        // comparison uses `>=` because both sides are `None` if neither name has taken the turn yet.
        if commands.releases.outdated().is_none()
            && is_rival(recorder.owner, other).await?
            && turn_taken_at(journal, other).await? >= turn_taken_at(journal, name).await?
        {
            // One write takes the turn from all rivals.
            let writes = former_names.lock().entry(name).or_default().writes(name);
            return recorder.record_with(writes, recorder.progress.clone()).await;
        }
    }
    Ok(())
}

/// The offset up to which the subscriber `other` may have attempted events that its cursor does not show.
///
/// `None` if `other` is no [rival](is_rival), or if the subscriber of `recorder` has delivered after `other` did.
pub(super) async fn attempted_until(
    recorder: &Recorder<'_>,
    other: &str,
    other_progress: &SubscriberProgress,
) -> Result<Option<Offset>, Fault> {
    let Owner { subscription, commands, .. } = recorder.owner;
    let journal = &*commands.node.journal;
    let name = subscription.name;
    let own_progress = &recorder.progress;
    if !is_rival(recorder.owner, other).await? {
        return Ok(None);
    }

    let other_turn = turn_taken_at(journal, other).await?;
    let own_turn = turn_taken_at(journal, name).await?;
    let other_was_last = match (other_turn, own_turn) {
        (Some(other_turn), own_turn) => {
            // Under balanced execution, two nodes can run both names at once. So this subscriber may have delivered
            // after `other` took the turn. That is the case if its cursor has moved to that offset or beyond.
            let has_delivered_since =
                !own_progress.is_at_beginning() && own_progress.cursor.upto >= other_turn;
            Some(other_turn) > own_turn && !has_delivered_since
        }
        (None, Some(_)) => false,
        // Neither name has taken the turn. A name delivers without taking it only while it has no rival, so at most the
        // name that ran first has delivered. If this subscriber has moved its cursor, it is that name. Otherwise
        // `other` counts as that name if it is the older one, or if it has moved its cursor.
        (None, None) => {
            let other_is_older = EventNames::recorded_at(journal, other).await?
                < EventNames::recorded_at(journal, name).await?;
            own_progress.is_at_beginning() && (other_is_older || !other_progress.is_at_beginning())
        }
    };
    // `other` may have attempted any event up to the offset at which this subscriber began to deliver.
    Ok(other_was_last.then_some(recorder.idle_until))
}

/// True if `other` is a *rival* of the subscriber of `owner`: it has run with one of the subscriber's types of events,
/// so the two would deliver the same event with different keys. An inbox or an outbox has no rivals.
async fn is_rival(owner: &Owner, other: &str) -> Result<bool, Fault> {
    let Owner { subscription, commands, .. } = owner;
    if !matches!(subscription.target, SubscriptionTarget::Subscriber(_)) {
        return Ok(false);
    }
    let other_events = EventNames::read(&*commands.node.journal, other).await?;
    Ok(other_events.takes_any(subscription.events))
}

/// The offset at which `subscriber` last took the turn, or took over another subscriber. `None` if it has done neither.
async fn turn_taken_at(journal: &dyn Journal, subscriber: &str) -> Result<Option<Offset>, Fault> {
    Ok(journal.record(&RecordKeys::of(subscriber).former_names).await?.map(|record| record.offset))
}
