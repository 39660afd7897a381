//! Pauses a subscriber that seems to continue another one, but does not declare it as a `past_name`.
//!
//! Suppose a release drops the subscriber `tracking`, and moves its method for `order.shipped` into `confirmations`,
//! which has other methods too. Without `past_name = "tracking"`, the moved method would continue at the cursor of
//! `confirmations`. It would miss events if `tracking` was behind that cursor, and repeat events if `tracking` was
//! ahead. So `confirmations` pauses until a release adds [the option](super::past_cursors), or an operator resumes it.

use catga_core::{Fault, Offset, RecordedEvent};
use catga_journal::Filter;

use super::event_names::EventNames;
use super::ownerless::{recorded_subscribers, runs_on_balanced_node};
use crate::base::race::race;
use crate::history::search::find_event;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::progress::{RecordedProgress, read_progress};
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::{PAGE, SIGNALLED};

/// Looks for other subscribers whose work `recorder`'s subscriber seems to continue. For each one that is found, the
/// subscriber pauses until an operator resumes it. `stored` has the recorded types of events that the subscriber took
/// before this release.
pub(crate) async fn check(
    recorder: &mut Recorder<'_>,
    stored: &EventNames,
) -> Result<(), StopReason> {
    let owner @ Owner { subscription, work, .. } = recorder.owner;
    // Saved before the loop, because a pause writes the cursor again.
    let own_cursor_at = recorder.fence;
    for other in recorded_subscribers(owner.journal()).await? {
        if subscription.siblings().contains(&other)
            || !is_undeclared_join(recorder, stored, own_cursor_at, &other).await?
        {
            continue;
        }

        // Record the cursor before pausing, since the node's start waits for it. Do not record the new event types yet:
        // after a restart or a failover during the pause, they must still look new, so that the subscriber pauses
        // again.
        recorder.record().await?;
        subscription.cursor_recorded.advance(SIGNALLED);

        let why = format!(
            "`{other}`, which this program lacks, has taken some of these events; to continue its work, add \
             `past_name = \"{other}\"` to their methods; if it is unrelated, use `subscribers resume {}`",
            subscription.name
        );
        race(owner.stopped(), subscription.pause(work, why)).await?;
        // By resuming the subscriber, the operator has said that `other` is unrelated.
        recorder.names.add_distinct(&other);
    }
    Ok(())
}

/// True if `recorder`'s subscriber now takes an event type that `other` used to take, and might miss or repeat such an
/// event.
///
/// Before this release, the subscriber took the types in `stored`, and last wrote its cursor at `own_cursor_at`.
async fn is_undeclared_join(
    recorder: &Recorder<'_>,
    stored: &EventNames,
    own_cursor_at: Option<Offset>,
    other: &str,
) -> Result<bool, Fault> {
    let owner @ Owner { subscription, commands, .. } = recorder.owner;
    let journal = owner.journal();
    let own_progress = &recorder.progress;

    let other_events = EventNames::read(journal, other).await?;
    let is_gained =
        |name: &str| other_events.takes(name) && recorder.names.takes(name) && !stored.takes(name);
    if !other_events.current().any(is_gained) {
        return Ok(false);
    }
    // If `other` took the events of every method, this may be a plain rename, for which a handover is the remedy.
    if subscription.methods().iter().all(|method| other_events.takes_any(method.events)) {
        return Ok(false);
    }
    let balance = commands.balancer.balance.as_ref();
    if balance.is_some_and(|balance| balance.directory.is_of_another_program(other)) {
        return Ok(false);
    }
    let Some(RecordedProgress { cursor_at: other_cursor_at, progress: other_progress }) =
        read_progress(journal, other).await?
    else {
        return Ok(false);
    };

    // If one effect wrote both cursors, the previous release had `other` as a `past_name`. If not, pause even if the
    // cursors agree now: a node whose release still runs `other` may become the leader again, and repeat events. Pause
    // too if a balanced peer still runs `other`.
    let was_joined = own_cursor_at == Some(other_cursor_at);
    if !was_joined || runs_on_balanced_node(commands, other) {
        return Ok(true);
    }

    // This release drops the `past_name`. That is safe if the two cursors agree: each event of the moved types has been
    // passed by both or by neither.
    let is_disputed = |event: &RecordedEvent| {
        let position = EventPosition::of(event);
        is_gained(&event.name) && own_progress.is_due(position) != other_progress.is_due(position)
    };
    let earlier_cursor = own_progress.cursor.min(other_progress.cursor);
    let applied = journal.applied().get();
    let filter = Filter::Names(subscription.events);
    let (disputed, _) =
        find_event(journal, earlier_cursor.upto, applied, &filter, PAGE, &is_disputed).await?;
    Ok(disputed.is_some())
}
