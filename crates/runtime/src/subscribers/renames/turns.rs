//! Which of two names has delivered last, and so may have attempted events that no cursor shows.
//!
//! An owner alone proves nothing, since it may have paused. So a subscriber takes the turn before it delivers the events
//! of another name: it writes its [former names](super::former_names) again, and the offsets of those records decide.

use catga_core::{Fault, Offset};
use catga_journal::Journal;

use super::event_names::EventNames;
use crate::subscribers::cursors::progress::SubscriberProgress;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::delivery::target::SubscriptionTarget;

/// Records that the subscriber of `recorder` delivers from now on, unless that is known for all of the `recorded` names.
pub(crate) async fn take(
    recorder: &mut Recorder<'_>,
    recorded: &[String],
) -> Result<(), StopReason> {
    let Owner { subscription, commands, former_names, .. } = recorder.owner;
    let journal = &*commands.node.journal;
    let name = subscription.name;
    let siblings = subscription.siblings();
    for other in recorded.iter().filter(|it| *it != name && !siblings.contains(it)) {
        if commands.releases.outdated().is_none()
            && is_rival(recorder.owner, other).await?
            && taken_at(journal, other).await? >= taken_at(journal, name).await?
        {
            let writes = former_names.lock().entry(name).or_default().writes(name);
            return recorder.record_with(writes, recorder.progress.clone()).await;
        }
    }
    Ok(())
}

/// The offset up to which `other` may have attempted events; none if the subscriber of `recorder` has delivered since.
pub(super) async fn attempted_until(
    recorder: &Recorder<'_>,
    (other, progress): (&str, &SubscriberProgress),
) -> Result<Option<Offset>, Fault> {
    let Owner { subscription, commands, .. } = recorder.owner;
    let journal = &*commands.node.journal;
    let name = subscription.name;
    let own = &recorder.progress;
    if !is_rival(recorder.owner, other).await? {
        return Ok(None);
    }
    let was_last = match (taken_at(journal, other).await?, taken_at(journal, name).await?) {
        // On balanced nodes the cursor moves during the turn of the other name too.
        (Some(theirs), ours) => {
            Some(theirs) > ours && (own.is_at_beginning() || own.cursor.upto < theirs)
        }
        (None, Some(_)) => false,
        // The first of the two names had no reason to take the turn.
        (None, None) => {
            let is_older = EventNames::recorded_at(journal, other).await?
                < EventNames::recorded_at(journal, name).await?;
            own.is_at_beginning() && (is_older || !progress.is_at_beginning())
        }
    };
    Ok(was_last.then_some(recorder.idle_until))
}

/// True if an owner of `other` has taken an event for which `owner` has another key.
async fn is_rival(owner: &Owner, other: &str) -> Result<bool, Fault> {
    let Owner { subscription, commands, .. } = owner;
    Ok(matches!(subscription.target, SubscriptionTarget::Subscriber(_))
        && EventNames::read(&*commands.node.journal, other).await?.takes_any(subscription.events))
}

async fn taken_at(journal: &dyn Journal, subscriber: &str) -> Result<Option<Offset>, Fault> {
    Ok(journal.record(&RecordKeys::of(subscriber).former_names).await?.map(|it| it.offset))
}
