//! Pauses a subscriber before it repeats what it may have done under another name.
//!
//! Nothing relates the two names of a renamed subscriber until its handover. So each ownerless subscriber that has
//! processed an event ahead of the cursor counts as such a name, unless one program has had both.
//!
//! On balanced nodes both names can run at once, so the newer one pauses before its first event, unless the other one
//! belongs to another program. An inbox pauses if it has a command in common with the other one.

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
use crate::subscribers::cursors::progress::read_progress;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::delivery::pause::resting;

/// How often a paused subscriber looks for a handover or a removal.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Returns once an operator has decided about each name under which the subscriber may have run.
pub(crate) async fn settle(recorder: &mut Recorder<'_>) -> Result<(), StopReason> {
    let owner @ Owner { subscription, commands, work, .. } = recorder.owner;
    let name = subscription.name;
    let recorded = recorded_subscribers(&*commands.node.journal).await?;
    for other in &recorded {
        while other != name && would_repeat(recorder, other).await? {
            subscription.pause_once(format!(
                "`{other}`, which this program lacks, may have processed what `{name}` would get; if the subscriber was \
                 renamed, use `subscribers hand-over {other} {name}`; otherwise use `subscribers resume {name}`"
            ));
            let wait =
                unless(subscription.resumed.notified(), commands.node.host.sleep(POLL_INTERVAL));
            if race(owner.stopped(), resting(work, wait)).await?.is_none() {
                recorder.names.add_distinct(other);
                let writes = recorder.names.writes(name);
                recorder.record_with(writes, recorder.progress.clone()).await?;
            }
            // On balanced nodes the other name runs during the pause.
            recorder.idle_until = commands.node.journal.applied().get();
            take_over(recorder).await?;
        }
        if subscription.is_paused() {
            subscription.running();
        }
    }
    turns::take(recorder, &recorded).await
}

/// True if `other` may be the subscriber of `recorder`, and has processed an event that this one would get.
async fn would_repeat(recorder: &Recorder<'_>, other: &str) -> Result<bool, Fault> {
    let Owner { subscription, commands, .. } = recorder.owner;
    let journal = &*commands.node.journal;
    let own = &recorder.progress;
    if recorder.names.is_distinct_from(other) {
        return Ok(false);
    }
    let names = EventNames::read(journal, other).await?;
    let balance = commands.balancer.balance.as_ref();
    let is_run = runs_on_balanced_node(commands, other);
    let is_newer = EventNames::recorded_at(journal, other).await?
        < EventNames::recorded_at(journal, subscription.name).await?;
    if let Some(inbox) = subscription.target.inbox() {
        // The offsets outlast a removal.
        if names.is_distinct_from(subscription.name)
            || journal.record(&RecordKeys::of(other).cursor).await?.is_none()
        {
            return Ok(false);
        }
        let ahead = inbox.offsets_ahead(journal, other, names.topic.as_ref()).await?;
        let may_be_same = match &names.topic {
            Some(topic) => balance.is_none() || topic.shares_command(inbox),
            None => ahead.is_new && !is_run,
        };
        // Another node may wait for the first message too, before the directory shows that.
        let may_compete = balance.is_some() && names.topic.is_some() && ahead.is_new && is_newer;
        return Ok(may_be_same && (may_compete || !ahead.writes.records.is_empty()));
    }
    if balance.is_some_and(|it| !own.is_at_beginning() || it.directory.is_of_another_program(other))
        || !recorder.names.may_be_renamed(subscription.name, (other, &names))
    {
        return Ok(false);
    }
    let Some((_, progress)) = read_progress(journal, other).await? else { return Ok(false) };
    if balance.is_some() {
        return Ok(!progress.is_at_beginning() || is_newer);
    }
    let mut ranges = progress.ranges();
    // It may have attempted events after its cursor, which must keep their keys.
    if let Some(until) = turns::attempted_until(recorder, (other, &progress)).await? {
        ranges.push(ProcessedRange { after: progress.cursor.upto, end: Cursor::at(until) });
    }
    for range in ranges {
        let is_repeated = |event: &RecordedEvent| {
            let position = EventPosition::of(event);
            own.is_due(position) && range.contains(position) && names.includes(event)
        };
        let after = range.after.max(own.cursor.upto);
        let upto = range.end.upto.next();
        let searched = (after, upto.min(journal.applied().get()));
        let filter = Filter::Names(subscription.events);
        if find_event(journal, searched, (&filter, PAGE), &is_repeated).await?.0.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
