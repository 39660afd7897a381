//! Removes a subscriber that no node runs, or hands it over to its successor.
//!
//! Any node records a handover. The owner of the successor then merges both progresses and deletes the records of the
//! predecessor, in one effect.

use catga_core::{Context, Fault, FaultCode, Offset};

use super::delivery_target::SubscriptionTarget;
use super::outcome::StopReason;
use super::ownership_epoch::OwnershipEpoch;
use super::progress::read_progress;
use super::records::RecordKeys;
use crate::command::commit::{InternalEffect, Writes};
use crate::command::forward::subscribers_of;
use crate::read::subscription::SubscriberAdmin;

impl SubscriberAdmin<'_> {
    pub(crate) async fn remove_subscriber(&self, name: &str) -> Result<(), Fault> {
        if let Some(files) = self.subscriptions.ownerless_files.as_ref().filter(|it| it.has(name)) {
            return files.remove(self.committer, name, None).await;
        }
        let cursor_at = self.check_ownerless(name).await?;
        self.committer.request_writes(removal(name, cursor_at)).await
    }

    pub(crate) async fn hand_over_subscriber(
        &self,
        name: &str,
        successor: &str,
    ) -> Result<(), Fault> {
        let journal = &*self.committer.journal;
        let Some(subscription) = self.subscriptions.get(successor) else {
            let message =
                format!("this node has no subscriber `{successor}`; ask a node that has it");
            return Err(Fault::new(FaultCode::NotFound, message));
        };
        let files = self.subscriptions.ownerless_files.as_ref().filter(|it| it.has(name));
        if !subscription.is_cluster_wide() {
            let files = files.ok_or_else(|| {
                wrong_state(format!(
                    "`{successor}` has `each = \"node\"`, and this node has no ownerless cursor of `{name}`"
                ))
            })?;
            return files.remove(self.committer, name, Some(subscription.clone())).await;
        }
        let cursor_at = self.check_ownerless(name).await?;
        if let Some((_, former)) = read_progress(journal, name).await?
            && let Some(other) =
                former.queue().failed().find(|it| !subscription.events.contains(&&*it.event_name))
        {
            return Err(wrong_state(format!(
                "`{name}` has a dead letter of `{}`, and `{successor}` does not take that event",
                other.event_name
            )));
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
        self.committer.request_writes(writes).await
    }

    async fn check_ownerless(&self, name: &str) -> Result<Offset, Fault> {
        let has_it = |node: &dyn std::fmt::Display| {
            wrong_state(format!(
                "{node} has the subscriber `{name}`; remove it from the program first"
            ))
        };
        if self.subscriptions.has_cluster_wide(name) {
            return Err(has_it(&"this node"));
        }
        let cursor =
            self.committer.current_journal().await?.record(&RecordKeys::of(name).cursor).await?;
        let Some(cursor) = cursor else {
            return Err(Fault::new(
                FaultCode::NotFound,
                format!("no ownerless subscriber is called `{name}`"),
            ));
        };
        let Some(peers) = &self.committer.peers else { return Ok(cursor.offset) };
        for member in peers.members().into_iter().filter(|it| it.name != self.committer.name) {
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

impl OwnershipEpoch<'_> {
    /// Takes over the subscriber that was handed over to this one, if there is one.
    pub(super) async fn take_over(&mut self) -> Result<(), StopReason> {
        let (journal, key) = (&*self.committer.journal, self.keys.predecessor.clone());
        let Some(request) = journal.record(&key).await.map_err(StopReason::Failed)? else {
            return Ok(());
        };
        let predecessor = String::from_utf8_lossy(&request.value);
        let (mut next, mut writes) = (self.progress.clone(), Writes::default());
        match read_progress(journal, &predecessor).await {
            Ok(Some((cursor_at, former))) => {
                if next.queue().is_empty() {
                    next.requests_upto = request.offset;
                }
                if matches!(self.subscription.target, SubscriptionTarget::Inbox(_)) {
                    // An inbox passes over the failed messages of other inboxes.
                    next.queue_mut().inherit(former.queue(), |_| false);
                } else {
                    next.inherit(&former);
                }
                writes = removal(&predecessor, cursor_at);
            }
            Ok(None) => {}
            // The predecessor stays a finding.
            Err(fault) if fault.code() == FaultCode::Unreadable => {
                tracing::error!(subscriber = self.subscription.name, %fault, "cannot take over a subscriber");
            }
            Err(fault) => return Err(StopReason::Failed(fault)),
        }
        writes.require(key.clone(), Some(request.offset));
        writes.delete(key);
        let Writes { events, records, conditions } = writes;
        let (at, context) = (self.wall_time(), &Context::default());
        let effect = InternalEffect {
            at,
            context,
            events,
            records,
            conditions,
            directive: None,
            cause: None,
        };
        match self.commit(effect, next).await? {
            None => Ok(()),
            Some(_) => Err(StopReason::Fenced),
        }
    }
}

/// Deletes the records of `subscriber`, if its cursor was last written at `cursor_at`.
fn removal(subscriber: &str, cursor_at: Offset) -> Writes {
    let RecordKeys { cursor, queue, predecessor } = RecordKeys::of(subscriber);
    let mut writes = Writes::default();
    writes.require(cursor.clone(), Some(cursor_at));
    [cursor, queue, predecessor].into_iter().for_each(|key| writes.delete(key));
    writes
}

fn wrong_state(message: String) -> Fault {
    Fault::new(FaultCode::WrongState, message)
}
