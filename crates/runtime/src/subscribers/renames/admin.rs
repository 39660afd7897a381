//! Checks and records an operator's request to remove a subscriber that no node runs, or to hand it over.
//!
//! `subscribers remove mail` deletes the cursor and the dead letters of `mail` at once. `subscribers hand-over mail
//! confirmations` only records that `confirmations` is to continue the work of `mail`. Any node that has
//! `confirmations` can record this request. The [handover](super::handover) itself follows later, on the node that
//! delivers the events of `confirmations`.
//!
//! A subscriber with `each = "node"` has its cursor in a file, so both requests go to
//! [`ownerless_files`](super::ownerless_files) and affect only this node.

use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::Journal;
use catga_vocabulary::{Fault, FaultCode, Offset};

use super::event_names::EventNames;
use super::handover::{removal_writes, wrong_state};
use super::inheritance::Inheritance;
use super::ownerless::{OwnerlessSubscriber, read_subscribers_except};
use super::ownerless_files::OwnerlessFiles;
use crate::Pausable;
use crate::command::commit::Writes;
use crate::command::forward::{ReleaseAnswer, release_of};
use crate::subscribers::bridges::inbox::subscriber::discard_all;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::progress::{RecordedProgress, read_progress};
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::dead_letters::overflow::moves::discard_overflow;
use crate::subscribers::dead_letters::overflow::{ALL, read_with_overflow};
use crate::subscribers::{SubscriberAdmin, Subscription};

impl SubscriberAdmin<'_> {
    /// Deletes the cursor and the dead letters of the subscriber `name`. Fails if a node still has that subscriber.
    pub(crate) fn remove_subscriber<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            if let Some(files) = self.files_with_cursor_of(name) {
                return files.remove(&self.commands.node, name, None).await;
            }

            let mut cursor_at = self.check_ownerless(name).await?;
            let streams = Box::pin(discard_overflow(self.commands, name, &mut cursor_at)).await?;
            let mut writes = removal_writes(&*self.commands.node.journal, name, cursor_at).await?;
            // A successor record with an empty name marks the removal. If a rollback runs the subscriber again, it
            // continues after the offset of that record, and so repeats nothing.
            writes.put(RecordKeys::of(name).successor, Bytes::new());
            // An inbox also has failed messages, which are stored apart from its dead letters.
            writes.append(Box::pin(discard_all(self.commands, name, streams)).await?);
            self.commands.request_writes(writes).await
        })
    }

    /// Records that `successor` is to continue the work of the subscriber `name`. Fails if a node still has `name`.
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
            // Reject the handover if an operator has paused `name` but not the successor, which would then deliver the
            // events that the pause holds back.
            if !subscription.is_paused_by_operator(self.commands) {
                self.commands.pauses.check_unpaused(Pausable::Subscriber, name)?;
            }
            let predecessor_events = EventNames::read(journal, name).await?;
            check_methods(subscription, name, &predecessor_events)?;

            let files = self.files_with_cursor_of(name);
            if !subscription.is_cluster_wide() {
                let files = files.ok_or_else(|| {
                    wrong_state(format!(
                        "`{successor}` has `each = \"node\"`, and this node has no ownerless cursor of `{name}`"
                    ))
                })?;
                return files.remove(&self.commands.node, name, Some(subscription.clone())).await;
            }

            let cursor_at = self.check_ownerless(name).await?;
            let recorded = read_with_overflow(journal, name, ALL, usize::MAX).await?;
            if let Some(RecordedProgress { progress, .. }) = recorded {
                let predecessor = Inheritance { name: name.to_owned(), cursor_at, progress };
                Box::pin(check_events(journal, &predecessor, subscription)).await?;
            }
            // The request record holds only one predecessor, so an earlier handover to `successor` must finish first.
            let request_key = RecordKeys::of(successor).predecessor;
            if journal.record(&request_key).await?.is_some() {
                return Err(wrong_state(format!(
                    "`{successor}` has not finished a handover; try again once it runs"
                )));
            }

            // The two conditions reject the request if, since the checks, `name` has run again or another handover to
            // `successor` was requested.
            let mut writes = Writes::default();
            writes.require(RecordKeys::of(name).cursor, Some(cursor_at));
            writes.require(request_key.clone(), None);
            writes.put(request_key, name.to_owned().into());
            writes.put(RecordKeys::of(name).successor, successor.to_owned().into());
            self.commands.request_writes(writes).await
        })
    }

    /// The ownerless cursors on this node's disk, if one of them belongs to the subscriber `name`.
    fn files_with_cursor_of(&self, name: &str) -> Option<&Arc<OwnerlessFiles>> {
        self.subscriptions.ownerless_files.as_ref().filter(|files| files.has(name))
    }

    /// Checks that the journal has a cursor of the subscriber `name`, and that no member of the cluster has that
    /// subscriber in its program. Returns the offset at which the cursor was last written.
    async fn check_ownerless(&self, name: &str) -> Result<Offset, Fault> {
        let still_on = |node: &dyn Display| {
            wrong_state(format!(
                "{node} has the subscriber `{name}`; remove it from the program first"
            ))
        };
        if self.subscriptions.recorded_names().any(|own| own == name) {
            return Err(still_on(&"this node"));
        }

        let node = &self.commands.node;
        let journal = node.current_journal().await?;
        let Some(cursor) = journal.record(&RecordKeys::of(name).cursor).await? else {
            let message = format!("no ownerless subscriber is called `{name}`");
            return Err(Fault::new(FaultCode::NotFound, message));
        };

        let Some(peers) = &node.peers else { return Ok(cursor.offset) };
        for member in peers.members().into_iter().filter(|member| member.name != node.name) {
            // A member that does not answer may have the subscriber, and could run it after the next election.
            let answer = release_of(&**peers, &member.name).await;
            let ReleaseAnswer::Announced { subscribers, .. } = answer else {
                return Err(wrong_state(format!(
                    "{} does not say whether it has the subscriber `{name}`; start or remove that member",
                    member.name
                )));
            };
            if subscribers.iter().any(|subscriber| subscriber == name) {
                return Err(still_on(&member.name));
            }
        }
        Ok(cursor.offset)
    }

    /// Lists the ownerless subscribers in the current journal, and those on this node's disk.
    pub(crate) async fn ownerless_subscribers(&self) -> Result<Vec<OwnerlessSubscriber>, Fault> {
        let journal = self.commands.node.current_journal().await?;
        let subscriptions = self.subscriptions;
        // A subscriber's method may declare a `past_name`, to continue from the cursor of an earlier subscriber. That
        // cursor is in use too, although no subscriber has its name.
        let is_in_use = |name: &str| {
            subscriptions.runs_on_any_node(name, self.commands)
                || subscriptions.recorded_names().any(|own| own == name)
        };
        let mut ownerless = read_subscribers_except(journal, &is_in_use).await?;
        subscriptions.add_ownerless_on_disk(&mut ownerless);
        Ok(ownerless)
    }
}

/// Checks that all methods of `subscription` can continue the subscriber `name`. `predecessor_events` are the event
/// types that `name` took.
///
/// A handover moves the successor's cursor, which all its methods share. So it is rejected if a method has a
/// `past_name`, and with it a separate cursor. It is also rejected if there are several methods and `name` never took
/// the events of one of them, since that method would then miss or repeat events.
fn check_methods(
    subscription: &Subscription,
    name: &str,
    predecessor_events: &EventNames,
) -> Result<(), Fault> {
    let successor = subscription.name;
    let methods = subscription.methods();
    for method in methods {
        let is_unrelated = methods.len() > 1 && !predecessor_events.takes_any(method.events);
        if method.past_name.is_some() || is_unrelated {
            return Err(wrong_state(format!(
                "`{successor}` has methods that may not continue `{name}`; add `past_name = \"{name}\"` to those that do"
            )));
        }
    }
    Ok(())
}

/// Checks that a handover of `predecessor` to `subscription` would lose no dead letter and no undelivered event.
async fn check_events(
    journal: &dyn Journal,
    predecessor: &Inheritance,
    subscription: &Subscription,
) -> Result<(), Fault> {
    let name = &predecessor.name;
    let successor = subscription.name;
    let queue = predecessor.progress.queue();

    let untaken = queue.failed().find(|letter| !subscription.events.contains(&&*letter.event_name));
    if let Some(letter) = untaken {
        return Err(wrong_state(format!(
            "`{name}` has a dead letter of `{}`, and `{successor}` does not take that event",
            letter.event_name
        )));
    }

    // A successor without a cursor has passed no event, so the remaining checks do not apply.
    let Some(RecordedProgress { progress: successor_progress, .. }) =
        read_progress(journal, successor).await?
    else {
        return Ok(());
    };
    let predecessor_events = EventNames::read(journal, name).await?;

    // Reject the handover if the predecessor holds dead letters of one of its past names. This happens in a rollback.
    // Suppose `new` has taken in `old` through `past_name`, and with it the dead letters of `old`. The rollback hands
    // `new` (the predecessor) back to `old` (the successor). The cursor of `old` has already passed those events, so
    // the handover would drop the dead letters as if they were delivered.
    if predecessor_events.is_distinct_from(successor)
        && queue.failed().any(|letter| !predecessor_events.takes_any(&[&letter.event_name]))
    {
        return Err(wrong_state(format!(
            "`{name}` has dead letters of its past names; run it again"
        )));
    }

    // The successor may be further than its recorded cursor shows. So assume that it has also passed the events after
    // that cursor.
    let has_passed = |position: EventPosition| {
        successor_progress.has_processed(position) || successor_progress.is_due(position)
    };
    match predecessor.first_passed_over(journal, successor, &has_passed).await? {
        Some(event) => Err(wrong_state(format!(
            "`{name}` has not delivered `{}` at {}, and `{successor}` does not take that event; run `{name}` again, \
             or drop its events with `subscribers remove`",
            event.name, event.meta.position
        ))),
        None => Ok(()),
    }
}
