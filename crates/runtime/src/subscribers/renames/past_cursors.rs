//! Joins several subscribers with `each = "cluster"` into one. Each of its methods names the subscriber that it came
//! from, in the option `past_name`.
//!
//! Suppose `mail` takes `order.placed`, and `tracking` takes `order.shipped`. A release joins them into the subscriber
//! `confirmations`, whose two methods have `past_name = "mail"` and `past_name = "tracking"`.
//!
//! `mail` and `tracking` keep their cursors in the journal, unlike in a *handover*, which moves a cursor to a new name.
//! Each cursor still says which events of its method are processed. The node that delivers the events (the owner) reads
//! from the earliest cursor, and skips an event if the cursor of its method has passed it. Whenever the owner records
//! its progress, it advances each cursor that it has caught up with. That write succeeds only if nobody else has
//! changed any of the cursors.
//!
//! So a node with the former release can run `mail` and `tracking` again at any time, as in a rolling release or after
//! a rollback. Their dead letters, however, move to `confirmations`.

use std::mem;

use catga_host::BoxFuture;
use catga_vocabulary::{Fault, FaultCode, Offset, RecordedEvent};

use super::event_names::EventNames;
use super::former_names::FormerNames;
use super::ownerless::runs_on_balanced_node;
use crate::command::commit::Writes;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::progress::{RecordedProgress, SubscriberProgress, read_progress};
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::delivery::methods::Method;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::{SIGNALLED, Subscription};

/// A pointer to [`join`]. Only a method with a `past_name` has one, so other programs do not contain that code.
pub(crate) type Join =
    for<'a> fn(&'a mut Recorder<'_>, &'a EventNames) -> BoxFuture<'a, Result<(), Fault>>;

/// The cursors of a subscriber's past names.
#[derive(Default)]
pub(crate) struct PastCursors {
    /// The past names that have a cursor in the journal. If a method's past name has no cursor, the method uses the
    /// subscriber's own cursor.
    all: Vec<PastCursor>,
    /// The progress under the subscriber's current name. It is kept here while the recorder holds the
    /// [shared](Self::share) progress of all names, and is `None` otherwise.
    own: Option<SubscriberProgress>,
}

/// The cursor of one past name.
struct PastCursor {
    name: &'static str,
    keys: RecordKeys,
    /// The offset at which the cursor was last written. Each effect requires that the cursor is unchanged since then.
    fence: Offset,
    progress: SubscriberProgress,
}

/// Reads the cursors of the subscriber's past names into `recorder`, and moves their dead letters to the subscriber.
/// `stored` has the types of events that the previous owner recorded under the subscriber's own name.
///
/// This changes only memory. The next effect of the recorder stores the changes.
pub(crate) fn join<'a>(
    recorder: &'a mut Recorder<'_>,
    stored: &'a EventNames,
) -> BoxFuture<'a, Result<(), Fault>> {
    Box::pin(async move {
        let owner @ Owner { subscription, .. } = recorder.owner;
        // The first name is the subscriber's own.
        for name in subscription.cursor_names().into_iter().skip(1) {
            let Some(RecordedProgress { cursor_at: fence, progress }) =
                read_progress(owner.journal(), name).await?
            else {
                continue;
            };
            let mut past = PastCursor { name, keys: RecordKeys::of(name), fence, progress };
            let past_events = EventNames::read(owner.journal(), name).await?;
            if let Some(why) = past.obstacle(recorder, &past_events) {
                // The start of the node must not wait for a cursor that this owner will not record.
                subscription.cursor_recorded.advance(SIGNALLED);
                let message = format!("`{}` cannot continue `{name}`: {why}", subscription.name);
                return Err(Fault::new(FaultCode::WrongState, message));
            }

            // The journal lists the event types of each name (`EventNames`), so that a later release cannot drop a type
            // unnoticed. List each type under only one name: leave it to the past name, unless that name's list is
            // known to lack it.
            for event in past.events(subscription) {
                if !past_events.lacks(event) {
                    recorder.names.leave_out(event);
                }
            }

            // The previous owner may have run a release without this `past_name`, and so tracked these types with the
            // subscriber's own cursor. In that case advance the past cursor too, or those events would be delivered
            // again.
            let own = &mut recorder.progress;
            let has_left_own_cursor = |event| stored.takes(event) && !recorder.names.takes(event);
            if past.events(subscription).any(has_left_own_cursor) {
                past.progress.inherit(own);
            }

            if !past.progress.queue().is_empty() {
                // `requests_upto` says how far operators' retry and discard requests have been read, and is stale while
                // the queue is empty. Set it so that all requests since this owner began apply to the moved dead
                // letters.
                if own.queue().is_empty() {
                    own.requests_upto = recorder.idle_until;
                }
                own.queue_mut().merge(mem::take(past.progress.queue_mut()));
            }

            // The past name may itself have taken over a renamed subscriber. Load its former names, so that an event
            // that was first attempted under one of them keeps its idempotency key.
            let former_names = FormerNames::read(owner.journal(), name).await?;
            owner.former_names.lock().insert(name, former_names);
            recorder.past.all.push(past);
        }
        Ok(())
    })
}

impl PastCursor {
    /// The event types that `subscription` takes in its methods with this `past_name`.
    fn events(&self, subscription: &Subscription) -> impl Iterator<Item = &'static str> {
        let methods = subscription.methods().iter();
        let continuing = methods.filter(|method| method.past_name == Some(self.name));
        continuing.flat_map(|method| method.events).copied()
    }

    /// Why the subscriber of `recorder` cannot continue this past name, or `None` if it can. `past_events` are the
    /// types of events that are recorded for the past name.
    fn obstacle(&self, recorder: &Recorder<'_>, past_events: &EventNames) -> Option<String> {
        let Owner { subscription, commands, .. } = recorder.owner;
        if runs_on_balanced_node(commands, self.name) {
            return Some("another node still runs it; start the same release there".to_owned());
        }

        // A long queue stores the events that wait behind a dead letter as ranges: "all of the subscriber's events in
        // this stream from A to B". After the join, such a range would wrongly include the other names' events, so
        // refuse to join. The check is skipped if the join has already happened, which shows in both cursors having
        // been written by one effect.
        let has_ranges =
            self.progress.queue().has_ranges() || recorder.progress.queue().has_ranges();
        let is_joined_already = recorder.fence == Some(self.fence);
        if has_ranges && !is_joined_already {
            let why = "more than `limits.parked` events wait behind dead letters; retry or discard those with the \
                       former release";
            return Some(why.to_owned());
        }

        // Refuse to join if the past name took a type of event that no method continues. Its cursor would pass those
        // events without delivering them.
        let is_continued = |name: &str| self.events(subscription).any(|event| event == name);
        let dropped = past_events.current().find(|name| !is_continued(name))?;
        Some(format!(
            "no method with that `past_name` takes its event `{dropped}`; keep such a method until a release has \
             dropped the option"
        ))
    }
}

impl PastCursors {
    /// The number of past names that have a cursor.
    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    /// Replaces `progress`, which belongs to the subscriber's current name, with one progress that all names share. The
    /// shared cursor begins at the earliest cursor that one of the `methods` uses.
    pub(crate) fn share(&mut self, progress: &mut SubscriberProgress, methods: &[Method]) {
        if self.all.is_empty() {
            return;
        }
        self.own = Some(progress.clone());

        let in_use = methods.iter().filter_map(|method| self.progress_of(method.past_name));
        progress.cursor = in_use.clone().map(|used| used.cursor).min().unwrap_or_default();
        // Drop the processed ranges ahead of the cursor. Each is valid for only one name, so jumping over it would lose
        // the other names' events. `has_passed` skips the processed events one by one instead.
        progress.coverage.ahead.clear();
        for used in in_use {
            progress.note_skipped_until(used.end());
        }
    }

    /// Reverses [`share`](Self::share): advances each name's cursor to the shared `progress`, and then puts the current
    /// name's position back into `progress`. A handover needs this, since it concerns only the current name.
    pub(crate) fn unshare(&mut self, progress: &mut SubscriberProgress) {
        let Some(mut own) = self.own.take() else { return };
        for past in &mut self.all {
            past.progress.follow(progress);
        }
        own.follow(progress);
        progress.swap_position(&mut own);
    }

    /// True if the cursor of the method for `event` had already passed the event before this owner began to deliver.
    pub(crate) fn has_passed(&self, subscription: &Subscription, event: &RecordedEvent) -> bool {
        let progress = self.progress_of(subscription.past_name_of(event));
        progress.is_some_and(|progress| !progress.is_due(EventPosition::of(event)))
    }

    /// The writes that record the progress `next` under the subscriber's own `keys`, and under all past names. A cursor
    /// that is ahead of `next` stays where it is.
    ///
    /// The writes have one condition for each past name: that its cursor is unchanged.
    pub(crate) fn writes(&self, next: &mut SubscriberProgress, keys: &RecordKeys) -> Writes {
        let mut writes = if let Some(mut own) = self.own.clone() {
            // The current name's records must combine the dead letters of `next` with that name's own position. So swap
            // this position into `next` while the writes are built.
            own.follow(next);
            next.swap_position(&mut own);
            let writes = next.take_writes(keys);
            next.swap_position(&mut own);
            writes
        } else {
            next.take_writes(keys)
        };

        let is_shared = self.own.is_some();
        for past in &self.all {
            let mut progress = past.progress.clone();
            if is_shared {
                progress.follow(next);
            }
            writes.append(progress.take_writes(&past.keys));
            writes.require(past.keys.cursor.clone(), Some(past.fence));
        }
        writes
    }

    /// Notes that the effect at `offset` has committed the [writes](Self::writes).
    pub(crate) fn adopt(&mut self, offset: Offset) {
        for past in &mut self.all {
            past.fence = offset;
            // Called only for its side effect, which marks the progress as recorded; `writes` did that only on a clone.
            // Otherwise every later effect would again delete the past name's dead letters, which have already moved.
            past.progress.take_writes(&past.keys);
        }
    }

    /// The progress that applies to a method with this `past_name`: the past name's progress if that name has a cursor,
    /// and `self.own` otherwise. `self.own` is `None` unless the progress is shared.
    fn progress_of(&self, past_name: Option<&str>) -> Option<&SubscriberProgress> {
        let past = self.all.iter().find(|past| Some(past.name) == past_name);
        past.map(|past| &past.progress).or(self.own.as_ref())
    }
}
