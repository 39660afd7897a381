//! Carries out the handover of a subscriber to its successor, and reverses it after a rollback.
//!
//! An operator [requests](super::admin) that `mail` be handed over to `confirmations`. The request writes two *links*,
//! which are records that contain the name of a subscriber: `confirmations` gets the predecessor `mail`, and `mail`
//! gets the successor `confirmations`. The code here runs in the owner of a subscriber, which is the node that delivers
//! its events, and acts on these links. If the program declares the rename, `confirmations` needs no request.
//!
//! | state of `mail` | its records            | what happens                                 | next state  |
//! |-----------------|------------------------|----------------------------------------------|-------------|
//! | running         | cursor                 | a release drops the name                     | ownerless   |
//! | ownerless       | cursor                 | a release has the name again                 | running     |
//! | ownerless       | cursor                 | `subscribers hand-over`                      | requested   |
//! | ownerless       | cursor                 | the declared successor takes over            | handed over |
//! | ownerless       | cursor                 | `subscribers remove`                         | removed     |
//! | requested       | cursor, successor link | `confirmations` takes over                   | handed over |
//! | requested       | cursor, successor link | the handover would lose an event             | ownerless   |
//! | handed over     | successor link         | `mail` returns, and takes its work back      | running     |
//! | removed         | empty successor link   | `mail` returns, and begins after its removal | running     |
//!
//! To take over, the owner of `confirmations` [merges](super::inheritance) the progress of both names and deletes the
//! records of `mail`, all in one effect. Only `mail`'s link to its successor stays. If a rollback runs `mail` again,
//! that link tells it where to continue, so it repeats nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use catga_journal::Journal;
use catga_vocabulary::{Fault, FaultCode, Offset, StreamName};

use super::former_names::FormerNames;
use super::inheritance::Inheritance;
use super::ownerless::runs_on_balanced_node;
use crate::Pausable;
use crate::command::commit::Writes;
use crate::command::forward::{ReleaseAnswer, release_of};
use crate::subscribers::Subscription;
use crate::subscribers::cursors::progress::{RecordedProgress, SubscriberProgress, read_progress};
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::delivery::outcome::StopReason;
use crate::subscribers::delivery::owner::Owner;

/// The polling interval while a successor waits for a returning predecessor to copy its cursor; see [`take_over`].
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What a link leads to.
enum LinkTarget {
    /// Another subscriber. The subscriber that has the link is to continue its work.
    Subscriber(Inheritance),
    /// A removal, which an operator has requested at the offset `at`.
    Removed { at: Offset },
}

/// How far a link is followed.
#[derive(Clone, Copy, PartialEq)]
enum Follow {
    /// Only to the subscriber that the link names.
    OneLink,
    /// Also through later handovers: from `mail` to `confirmations`, and on to the successor of `confirmations`.
    AllLinks,
}

/// Applies the operators' handovers and removals, and the declared renames, to the subscriber of `recorder`.
///
/// After `hand-over mail confirmations`, `confirmations` continues at the cursor of `mail`. If a rollback then runs
/// `mail` again, `mail` continues at the cursor of `confirmations`.
pub(crate) async fn take_over(recorder: &mut Recorder<'_>) -> Result<(), StopReason> {
    let owner @ Owner { subscription, commands, .. } = recorder.owner;
    let journal = &*commands.node.journal;
    let keys = RecordKeys::of(subscription.name);

    // A subscriber that has not moved its cursor may have been brought back by a rollback. Its work may have been
    // handed over several times since it last ran, so follow the whole chain of successors.
    let is_new = recorder.progress.is_at_beginning();
    let follow_successor = if is_new { Follow::AllLinks } else { Follow::OneLink };
    let links = [(keys.successor, follow_successor), (keys.predecessor, Follow::OneLink)];
    for (link_key, follow) in links {
        apply_link(recorder, link_key, follow).await?;
    }
    for former in subscription.renamed_from() {
        Box::pin(continue_renamed(recorder, former)).await?;
    }

    // Reload the former names, which a handover changes. An event that a predecessor may have attempted keeps the
    // idempotency key that was derived from the predecessor's name.
    let former_names = FormerNames::read(journal, subscription.name).await?;
    owner.former_names.lock().insert(subscription.name, former_names);

    // A release may bring `mail` back beside `confirmations`. `mail` then begins at a copy of the cursor of
    // `confirmations`, and would miss events if that cursor moved first. So `confirmations` waits here until `mail` has
    // made the copy, which deletes `mail`'s successor link.
    let own_names = subscription.cursor_names();
    for sibling in subscription.siblings() {
        if own_names.contains(&sibling.as_str()) {
            continue;
        }
        let link_key = RecordKeys::of(sibling).successor;
        while let Some(LinkTarget::Subscriber(successor)) =
            resolve_link(journal, sibling, &link_key, Follow::AllLinks).await?
            && successor.name == subscription.name
        {
            owner.sleep(POLL_INTERVAL).await?;
        }
    }
    Ok(())
}

/// True if `subscription` is going to continue at the cursor of another name: of its former name, or of the successor
/// to which it was handed over.
pub(crate) async fn has_cursor_to_inherit(
    journal: &dyn Journal,
    subscription: &Subscription,
) -> Result<bool, Fault> {
    for former in subscription.renamed_from() {
        if journal.record(&RecordKeys::of(former).cursor).await?.is_some() {
            return Ok(true);
        }
    }
    let subscriber = subscription.name;
    let link_key = RecordKeys::of(subscriber).successor;
    let target = resolve_link(journal, subscriber, &link_key, Follow::AllLinks).await?;
    Ok(matches!(target, Some(LinkTarget::Subscriber(_))))
}

/// Follows the link `link_key`, lets `recorder`'s subscriber continue the work that is found there, and deletes the
/// link in the same effect. Does nothing if there is no such link.
async fn apply_link(
    recorder: &mut Recorder<'_>,
    link_key: StreamName,
    follow: Follow,
) -> Result<(), StopReason> {
    let Owner { subscription, commands, .. } = recorder.owner;
    let journal = &*commands.node.journal;
    let subscriber = subscription.name;
    let Some(link) = journal.record(&link_key).await? else { return Ok(()) };

    let mut next = recorder.progress.clone();
    let mut writes = Writes::default();
    match resolve_link(journal, subscriber, &link_key, follow).await {
        Ok(Some(LinkTarget::Removed { at })) => continue_after_removal(subscriber, &mut next, at),
        // This program has both names, so each keeps its own records. `AllLinks` means that this subscriber is
        // returning after it was handed over. It then starts at its successor's position.
        Ok(Some(LinkTarget::Subscriber(sibling)))
            if subscription.siblings().contains(&sibling.name) =>
        {
            if follow == Follow::AllLinks {
                tracing::warn!(
                    subscriber,
                    successor = sibling.name,
                    "the subscriber was handed over earlier, and continues at the cursor of its successor"
                );
                writes = sibling.take_position(recorder.owner, &mut next).await?;
            }
        }
        // A handover. After a rollback the roles are swapped: `confirmations` is then the predecessor of `mail`.
        Ok(Some(LinkTarget::Subscriber(predecessor))) => {
            writes = inherit(recorder, &predecessor, link.offset, &mut next).await?;
        }
        // The linked subscriber has no cursor any more, so there is nothing to continue.
        Ok(None) => {}
        // The linked subscriber's records are unreadable. If this subscriber has progress of its own, it goes on
        // without the handover, and the health keeps reporting the predecessor. A new subscriber fails in the next arm
        // instead, since it could repeat the predecessor's work.
        Err(fault) if fault.code() == FaultCode::Unreadable && !next.is_at_beginning() => {
            tracing::error!(subscriber, %fault, "cannot take over a subscriber");
        }
        Err(fault) => return Err(fault.into()),
    }

    writes.require(link_key.clone(), Some(link.offset));
    writes.delete(link_key);
    recorder.record_with(writes, next).await
}

/// Takes over from `former`, which the program has renamed to the subscriber of `recorder`, if it still has a cursor.
async fn continue_renamed(recorder: &mut Recorder<'_>, former: &str) -> Result<(), StopReason> {
    let Owner { subscription, commands, .. } = recorder.owner;
    let node = &commands.node;
    let Some(RecordedProgress { cursor_at, progress }) =
        read_progress(&*node.journal, former).await?
    else {
        return Ok(());
    };
    // The new name must not deliver the events that an operator's pause holds back.
    commands.pauses.check_unpaused(Pausable::Subscriber, former)?;

    // A balanced node that has just started may not have the announcements of all its peers yet, so it asks them.
    if let Some(peers) = &node.peers
        && commands.balancer.balance.is_some()
    {
        for member in peers.members().into_iter().filter(|member| member.name != node.name) {
            if let ReleaseAnswer::Announced { subscribers, .. } =
                release_of(&**peers, &member.name).await
                && subscribers.iter().any(|subscriber| subscriber == former)
            {
                return Err(still_running(subscription.name, former).into());
            }
        }
    }

    let predecessor = Inheritance { name: former.to_owned(), cursor_at, progress };
    let mut next = recorder.progress.clone();
    let requested_at = recorder.idle_until;
    let writes = inherit(recorder, &predecessor, requested_at, &mut next).await?;
    recorder.record_with(writes, next).await
}

/// Merges `predecessor` into `next`, the new progress of `recorder`'s subscriber, for a handover that was requested at
/// the offset `requested_at`. Returns the writes that must be committed together with `next`.
async fn inherit(
    recorder: &mut Recorder<'_>,
    predecessor: &Inheritance,
    requested_at: Offset,
    next: &mut SubscriberProgress,
) -> Result<Writes, StopReason> {
    let Owner { subscription, commands, .. } = recorder.owner;
    let journal = &*commands.node.journal;
    let subscriber = subscription.name;
    let name = predecessor.name.as_str();
    if runs_on_balanced_node(commands, name) {
        return Err(still_running(subscriber, name).into());
    }

    let has_passed = |position| next.has_processed(position);
    if predecessor.first_passed_over(journal, subscriber, &has_passed).await?.is_some() {
        // The handover is cancelled, so the health keeps reporting the predecessor as ownerless. If an operator
        // requests it, the rejection names the event.
        tracing::error!(subscriber, predecessor = name, "the handover would drop an event");
        let mut writes = Writes::default();
        writes.delete(RecordKeys::of(name).successor);
        return Ok(writes);
    }

    tracing::info!(subscriber, predecessor = name, "taking over a subscriber");
    // `requests_upto` says how far operators' retry and discard requests have been read, and is stale while the queue
    // is empty. Set it so that all requests since the handover apply to the inherited dead letters.
    if next.queue().is_empty() {
        next.requests_upto = requested_at;
    }
    let mut writes = removal_writes(journal, name, predecessor.cursor_at).await?;
    writes.put(RecordKeys::of(name).successor, subscriber.into());
    writes.append(predecessor.merge(recorder, next).await?);
    Ok(writes)
}

fn still_running(subscriber: &str, predecessor: &str) -> Fault {
    wrong_state(format!(
        "`{subscriber}` continues the work of `{predecessor}`, which another node still runs; start the same release \
         there"
    ))
}

/// Moves the `progress` of a returning `subscriber` past its removal, which was recorded at `removed_at`.
fn continue_after_removal(subscriber: &str, progress: &mut SubscriberProgress, removed_at: Offset) {
    if progress.cursor.upto >= removed_at {
        return;
    }
    tracing::warn!(subscriber, offset = %removed_at, "the subscriber was removed earlier, and continues after its removal");
    let is_new = progress.is_at_beginning();
    progress.reach(removed_at);
    if is_new {
        // Move the beginning too, so that the subscriber still counts as new: it has processed none of the skipped
        // events.
        progress.coverage.began = Some(removed_at);
    }
}

/// Finds what the link `link_key` of `subscriber` leads to. `None` if there is no such link, or if it leads neither to
/// a cursor nor to a removal.
async fn resolve_link(
    journal: &dyn Journal,
    subscriber: &str,
    link_key: &StreamName,
    follow: Follow,
) -> Result<Option<LinkTarget>, Fault> {
    let mut visited = BTreeSet::from_iter([subscriber.to_owned()]);
    let mut next_link = journal.record(link_key).await?;
    while let Some(link) = next_link {
        let name = String::from_utf8_lossy(&link.value).into_owned();
        if name.is_empty() {
            return Ok(Some(LinkTarget::Removed { at: link.offset }));
        }
        if !visited.insert(name.clone()) {
            // The links form a cycle.
            break;
        }

        let onward_key = RecordKeys::of(&name).successor;
        let has_onward_link =
            follow == Follow::AllLinks && journal.record(&onward_key).await?.is_some();
        if let Some(RecordedProgress { cursor_at, progress }) =
            read_progress(journal, &name).await?
        {
            // The linked subscriber may be returning from a rollback too. Until it has applied its own link, its cursor
            // is only that of a new subscriber, and the real progress is further along the links.
            let is_returning = has_onward_link && progress.is_at_beginning();
            if !is_returning {
                return Ok(Some(LinkTarget::Subscriber(Inheritance { name, cursor_at, progress })));
            }
        }

        next_link = journal.record(&onward_key).await?;
        if follow == Follow::OneLink {
            break;
        }
        if has_onward_link && next_link.is_none() {
            // The linked subscriber has applied its link between the two reads, so the progress that was read above is
            // out of date. The owner tries again after this error.
            return Err(wrong_state(format!("`{name}` has just taken over another subscriber")));
        }
    }
    Ok(None)
}

/// The writes that delete all of `subscriber`'s records except its links. They succeed only if its cursor is unchanged
/// since `cursor_at`, which shows that the subscriber has not run in the meantime.
pub(super) async fn removal_writes(
    journal: &dyn Journal,
    subscriber: &str,
    cursor_at: Offset,
) -> Result<Writes, Fault> {
    let keys = RecordKeys::of(subscriber);
    let mut writes = Writes::default();

    // Changes to the dead-letter queue are stored in numbered records, and the cursor record has their count. If the
    // cursor is unreadable, assume zero, so that the removal still works.
    let record = journal.record(&keys.cursor).await?;
    let stored = record.and_then(|record| keys.decode_cursor(&record.value).ok());
    for number in 0..stored.map_or(0, |stored| stored.changes) {
        writes.delete(keys.changes(number));
    }

    writes.require(keys.cursor.clone(), Some(cursor_at));
    for key in [keys.cursor, keys.queue, keys.events, keys.former_names] {
        writes.delete(key);
    }
    Ok(writes)
}

pub(super) fn wrong_state(message: String) -> Fault {
    Fault::new(FaultCode::WrongState, message)
}
