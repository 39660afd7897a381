//! Removes a subscriber that no node runs, or hands it over to its successor.
//!
//! Any node records a handover. The owner of the successor then merges both progresses and deletes the records of the
//! predecessor, in one effect.
//!
//! The former name keeps a link to its successor, which waits for a rollback to run that name again. A removal leaves
//! a link to no name. So a subscriber that returns repeats nothing.

use std::time::Duration;

use bytes::Bytes;
use catga_core::sorted::VecSet;
use catga_core::{Fault, FaultCode, Offset, StreamName};
use catga_host::BoxFuture;
use catga_journal::Journal;

use super::event_names::EventNames;
use super::former_names::FormerNames;
use super::inheritance::Inheritance;
use super::ownerless::runs_on_balanced_node;
use crate::Pausable;
use crate::command::commit::Writes;
use crate::command::forward::subscribers_of;
use crate::subscribers::bridges::inbox::subscriber::discard_all;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::progress::read_progress;
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::{SubscriberAdmin, Subscription};

const LOG_TARGET: &str = "catga_runtime::read::subscription::handover";

/// How often a successor checks whether a returning subscriber has copied its cursor.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl SubscriberAdmin<'_> {
    pub(crate) fn remove_subscriber<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            if let Some(files) =
                self.subscriptions.ownerless_files.as_ref().filter(|it| it.has(name))
            {
                return files.remove(self.commands, name, None).await;
            }
            let cursor_at = self.check_ownerless(name).await?;
            let mut writes = removal(&*self.commands.node.journal, name, cursor_at).await?;
            writes.put(RecordKeys::of(name).successor, Bytes::new());
            writes.append(Box::pin(discard_all(self.commands, name)).await?);
            self.commands.request_writes(writes).await
        })
    }

    pub(crate) fn hand_over_subscriber<'a>(
        &'a self,
        name: &'a str,
        successor: &'a str,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let journal = &*self.commands.node.journal;
            let Some(subscription) = self.subscriptions.get(successor) else {
                let message =
                    format!("this node has no subscriber `{successor}`; ask a node that has it");
                return Err(Fault::new(FaultCode::NotFound, message));
            };
            if !subscription.is_paused_by_operator(self.commands) {
                self.commands.pauses.check_unpaused(Pausable::Subscriber, name)?;
            }
            // The one cursor would count for the events of all methods.
            let names = EventNames::read(journal, name).await?;
            let methods = subscription.methods();
            if methods.iter().any(|it| {
                it.past_name.is_some() || (methods.len() > 1 && !names.takes_any(it.events))
            }) {
                return Err(wrong_state(format!(
                    "`{successor}` has methods that may not continue `{name}`; add `past_name = \"{name}\"` to those that do"
                )));
            }
            let files = self.subscriptions.ownerless_files.as_ref().filter(|it| it.has(name));
            if !subscription.is_cluster_wide() {
                let files = files.ok_or_else(|| {
                    wrong_state(format!(
                        "`{successor}` has `each = \"node\"`, and this node has no ownerless cursor of `{name}`"
                    ))
                })?;
                return files.remove(self.commands, name, Some(subscription.clone())).await;
            }
            let cursor_at = self.check_ownerless(name).await?;
            if let Some((_, progress)) = read_progress(journal, name).await? {
                let former = Inheritance { name: name.to_owned(), cursor_at, progress };
                Box::pin(check_events(journal, &former, subscription)).await?;
            }
            let key = RecordKeys::of(successor).predecessor;
            if journal.record(&key).await?.is_some() {
                return Err(wrong_state(format!(
                    "`{successor}` has not finished a handover; try again once it runs"
                )));
            }
            let mut writes = Writes::default();
            writes.require(RecordKeys::of(name).cursor, Some(cursor_at));
            writes.require(key.clone(), None);
            writes.put(key, name.to_owned().into());
            writes.put(RecordKeys::of(name).successor, successor.to_owned().into());
            self.commands.request_writes(writes).await
        })
    }

    async fn check_ownerless(&self, name: &str) -> Result<Offset, Fault> {
        let has_it = |node: &dyn std::fmt::Display| {
            wrong_state(format!(
                "{node} has the subscriber `{name}`; remove it from the program first"
            ))
        };
        if self.subscriptions.recorded_names().any(|it| it == name) {
            return Err(has_it(&"this node"));
        }
        let journal = self.commands.node.current_journal().await?;
        let Some(cursor) = journal.record(&RecordKeys::of(name).cursor).await? else {
            let message = format!("no ownerless subscriber is called `{name}`");
            return Err(Fault::new(FaultCode::NotFound, message));
        };
        let Some(peers) = &self.commands.node.peers else { return Ok(cursor.offset) };
        for member in peers.members().into_iter().filter(|it| it.name != self.commands.node.name) {
            match subscribers_of(&**peers, &member.name).await {
                Some(names) if names.iter().any(|it| it == name) => {
                    return Err(has_it(&member.name));
                }
                Some(_) => {}
                None => {
                    return Err(wrong_state(format!(
                        "{} does not say whether it has the subscriber `{name}`; start, upgrade or remove that member",
                        member.name
                    )));
                }
            }
        }
        Ok(cursor.offset)
    }
}

/// Fails if the handover would drop an event that `successor` does not take.
async fn check_events(
    journal: &dyn Journal,
    former: &Inheritance,
    successor: &Subscription,
) -> Result<(), Fault> {
    let name = &former.name;
    let Subscription { name: successor, events, .. } = successor;
    if let Some(other) =
        former.progress.queue().failed().find(|it| !events.contains(&&*it.event_name))
    {
        return Err(wrong_state(format!(
            "`{name}` has a dead letter of `{}`, and `{successor}` does not take that event",
            other.event_name
        )));
    }
    let Some((_, own)) = read_progress(journal, successor).await? else { return Ok(()) };
    let names = EventNames::read(journal, name).await?;
    // The cursor of a past name has passed these, so the handover would take them for delivered.
    if names.is_distinct_from(successor)
        && former.progress.queue().failed().any(|it| !names.takes_any(&[&it.event_name]))
    {
        return Err(wrong_state(format!(
            "`{name}` has dead letters of its past names; run it again"
        )));
    }
    // Without a common event nothing pauses the successor, whose owner is ahead of the recorded cursor.
    let runs_on = !names.takes_any(events);
    let has_passed = |it: EventPosition| own.has_processed(it) || (runs_on && own.is_due(it));
    match former.first_passed_over(journal, successor, &has_passed).await? {
        Some(event) => Err(wrong_state(format!(
            "`{name}` has not delivered `{}` at {}, and `{successor}` does not take that event; run `{name}` again, \
             or drop its events with `subscribers remove`",
            event.name, event.meta.position
        ))),
        None => Ok(()),
    }
}

/// True if `subscriber` was handed over, and will continue at the cursor of its successor.
pub(crate) async fn continues_another(
    journal: &dyn Journal,
    subscriber: &str,
) -> Result<bool, Fault> {
    let link = RecordKeys::of(subscriber).successor;
    let found = find_predecessor(journal, (subscriber, &link), true).await?;
    Ok(matches!(found, Some(Predecessor::Recorded(_))))
}

/// What has become of a subscriber that was handed over.
enum Predecessor {
    Recorded(Inheritance),
    Removed { at: Offset },
}

/// Finds the progress to which the `link` of `subscriber` leads. If it `follows`, also through later handovers.
async fn find_predecessor(
    journal: &dyn Journal,
    (subscriber, link): (&str, &StreamName),
    follows: bool,
) -> Result<Option<Predecessor>, Fault> {
    let mut seen = VecSet::from_iter([subscriber.to_owned()]);
    let mut next = journal.record(link).await?;
    while let Some(link) = next {
        let name = String::from_utf8_lossy(&link.value).into_owned();
        if name.is_empty() {
            return Ok(Some(Predecessor::Removed { at: link.offset }));
        }
        if !seen.insert(name.clone()) {
            break;
        }
        let onward = RecordKeys::of(&name).successor;
        // A subscriber that has returned too has a new cursor until it has followed its own link.
        let has_link = follows && journal.record(&onward).await?.is_some();
        if let Some((cursor_at, progress)) = read_progress(journal, &name).await?
            && !(has_link && progress.is_at_beginning())
        {
            return Ok(Some(Predecessor::Recorded(Inheritance { name, cursor_at, progress })));
        }
        next = journal.record(&onward).await?.filter(|_| follows);
        if has_link && next.is_none() {
            return Err(wrong_state(format!("`{name}` has just taken over another subscriber")));
        }
    }
    Ok(None)
}

/// Takes over the subscriber that was handed over to that of `recorder`, and takes back what that has handed over.
pub(crate) async fn take_over(recorder: &mut Recorder<'_>) -> Result<(), StopReason> {
    let owner @ Owner { subscription, commands, .. } = recorder.owner;
    let keys = RecordKeys::of(subscription.name);
    let is_new = recorder.progress.is_at_beginning();
    for (link, follows) in [(keys.successor, is_new), (keys.predecessor, false)] {
        take_linked(recorder, link, follows).await?;
    }
    let former_names = FormerNames::read(&*commands.node.journal, subscription.name).await?;
    owner.former_names.lock().insert(subscription.name, former_names);
    // A returning subscriber of this program copies the cursor, which must not move before that.
    let own = subscription.cursor_names();
    for sibling in subscription.siblings().iter().filter(|it| !own.contains(&it.as_str())) {
        let link = RecordKeys::of(sibling).successor;
        while let Some(Predecessor::Recorded(former)) =
            find_predecessor(&*commands.node.journal, (sibling, &link), true).await?
            && former.name == subscription.name
        {
            owner.sleep(POLL_INTERVAL).await?;
        }
    }
    Ok(())
}

/// Merges the progress to which the record `key` leads, and deletes that record.
async fn take_linked(
    recorder: &mut Recorder<'_>,
    key: StreamName,
    follows: bool,
) -> Result<(), StopReason> {
    let Owner { subscription, commands, .. } = recorder.owner;
    let journal = &*commands.node.journal;
    let Some(request) = journal.record(&key).await? else { return Ok(()) };
    let mut next = recorder.progress.clone();
    let mut writes = Writes::default();
    let subscriber = subscription.name;
    let is_new = next.is_at_beginning();
    match find_predecessor(journal, (subscriber, &key), follows).await {
        Ok(Some(Predecessor::Removed { at })) => {
            if next.cursor.upto < at {
                tracing::warn!(target: LOG_TARGET, subscriber, offset = %at, "the subscriber was removed earlier, and continues after its removal");
                next.reach(at);
                if is_new {
                    // It has processed nothing, so it still pauses for another name.
                    next.coverage.began = Some(at);
                }
            }
        }
        // The program has both names, so each keeps its records.
        Ok(Some(Predecessor::Recorded(former)))
            if subscription.siblings().contains(&former.name) =>
        {
            if follows {
                tracing::warn!(target: LOG_TARGET,
                    subscriber,
                    successor = former.name,
                    "the subscriber was handed over earlier, and continues at the cursor of its successor"
                );
                writes = former.take_position(recorder.owner, &mut next).await?;
            }
        }
        Ok(Some(Predecessor::Recorded(former))) => {
            let name = former.name.as_str();
            if runs_on_balanced_node(commands, name) {
                let message = format!(
                    "`{subscriber}` continues the work of `{name}`, which another node still runs; start the same \
                     release there"
                );
                return Err(wrong_state(message).into());
            }
            let has_passed = |it| next.has_processed(it);
            if former.first_passed_over(journal, subscriber, &has_passed).await?.is_some() {
                // The predecessor stays a finding, and the next request is rejected with the event.
                tracing::error!(target: LOG_TARGET, subscriber, predecessor = name, "the handover would drop an event");
                writes.delete(RecordKeys::of(name).successor);
            } else {
                tracing::info!(target: LOG_TARGET, subscriber, predecessor = name, "taking over a subscriber");
                if next.queue().is_empty() {
                    next.requests_upto = request.offset;
                }
                writes = removal(journal, name, former.cursor_at).await?;
                writes.put(RecordKeys::of(name).successor, subscriber.into());
                writes.append(former.merge(recorder, &mut next).await?);
            }
        }
        Ok(None) => {}
        // The predecessor stays a finding. Without its progress, a new subscriber could repeat its work.
        Err(fault) if fault.code() == FaultCode::Unreadable && !is_new => {
            tracing::error!(target: LOG_TARGET, subscriber, %fault, "cannot take over a subscriber");
        }
        Err(fault) => return Err(fault.into()),
    }
    writes.require(key.clone(), Some(request.offset));
    writes.delete(key);
    recorder.record_with(writes, next).await
}

/// Deletes the records of `subscriber`, if its cursor was last written at `cursor_at`.
async fn removal(
    journal: &dyn Journal,
    subscriber: &str,
    cursor_at: Offset,
) -> Result<Writes, Fault> {
    let keys = RecordKeys::of(subscriber);
    let mut writes = Writes::default();
    let cursor =
        journal.record(&keys.cursor).await?.and_then(|it| keys.decode_cursor(&it.value).ok());
    (0..cursor.map_or(0, |it| it.changes)).for_each(|number| writes.delete(keys.changes(number)));
    writes.require(keys.cursor.clone(), Some(cursor_at));
    [keys.cursor, keys.queue, keys.events, keys.former_names]
        .into_iter()
        .for_each(|key| writes.delete(key));
    Ok(writes)
}

fn wrong_state(message: String) -> Fault {
    Fault::new(FaultCode::WrongState, message)
}
