//! Pauses a subscriber that gains the events of an ownerless one, and does not name that as a `past_name`.

use catga_core::{Fault, Offset, RecordedEvent};
use catga_journal::Filter;

use super::event_names::EventNames;
use super::ownerless::{recorded_subscribers, runs_on_balanced_node};
use crate::base::race::race;
use crate::history::search::find_event;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::progress::read_progress;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::{PAGE, SIGNALLED};

/// Returns once an operator has decided about each such subscriber. The last owner has recorded the `stored` names.
pub(crate) async fn check(
    recorder: &mut Recorder<'_>,
    stored: &EventNames,
) -> Result<(), StopReason> {
    let owner @ Owner { subscription, work, .. } = recorder.owner;
    let fence = recorder.fence;
    for other in recorded_subscribers(owner.journal()).await? {
        if subscription.siblings().contains(&other)
            || !differs(recorder, (stored, fence), &other).await?
        {
            continue;
        }
        // Without the names, so that the next owner pauses too.
        recorder.record().await?;
        subscription.cursor_recorded.advance(SIGNALLED);
        let why = format!(
            "`{other}`, which this program lacks, has taken some of these events; to continue its work, add \
             `past_name = \"{other}\"` to their methods; if it is unrelated, use `subscribers resume {}`",
            subscription.name
        );
        race(owner.stopped(), subscription.pause(work, why)).await?;
        recorder.names.add_distinct(&other);
    }
    Ok(())
}

/// True if the subscriber of `recorder` gains events of `other`, and one might be missed or repeated. The last
/// owner has written its cursor at `fence`.
async fn differs(
    recorder: &Recorder<'_>,
    (stored, fence): (&EventNames, Option<Offset>),
    other: &str,
) -> Result<bool, Fault> {
    let owner @ Owner { subscription, commands, .. } = recorder.owner;
    let journal = owner.journal();
    let own = &recorder.progress;
    let names = EventNames::read(journal, other).await?;
    let is_gained = |it: &str| names.takes(it) && recorder.names.takes(it) && !stored.takes(it);
    let balance = commands.balancer.balance.as_ref();
    // With the same events it may be renamed, which a handover settles.
    if !names.current().any(is_gained)
        || subscription.methods().iter().all(|it| names.takes_any(it.events))
        || balance.is_some_and(|it| it.directory.is_of_another_program(other))
    {
        return Ok(false);
    }
    let Some((their_fence, theirs)) = read_progress(journal, other).await? else {
        return Ok(false);
    };
    let is_affected = |event: &RecordedEvent| {
        let position = EventPosition::of(event);
        is_gained(&event.name) && own.is_due(position) != theirs.is_due(position)
    };
    let range = (own.cursor.min(theirs.cursor).upto, journal.applied().get());
    let filter = Filter::Names(subscription.events);
    // Only an owner with the past name writes both cursors at once. Without one, `other` may lead again.
    Ok(fence != Some(their_fence)
        || runs_on_balanced_node(commands, other)
        || find_event(journal, range, (&filter, PAGE), &is_affected).await?.0.is_some())
}
