//! Continues the subscribers that methods name as their `past_name`, with `each = "cluster"`.
//!
//! Each name keeps its cursor in the journal, which decides about the events of its methods. The owner reads from the
//! earliest one. Each of its effects moves all cursors that it has reached, on condition that none has changed. So a
//! former release can own its subscribers again at any time. Only the dead letters move to the new name.

use std::mem;

use catga_core::{Fault, FaultCode, Offset, RecordedEvent};
use catga_host::BoxFuture;

use super::event_names::EventNames;
use super::former_names::FormerNames;
use super::ownerless::runs_on_balanced_node;
use crate::command::commit::Writes;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::progress::{SubscriberProgress, read_progress};
use crate::subscribers::cursors::recording::Recorder;
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::delivery::methods::Method;
use crate::subscribers::delivery::owner::Owner;
use crate::subscribers::{SIGNALLED, Subscription};

/// The type of [`join`].
pub(crate) type Join =
    for<'a> fn(&'a mut Recorder<'_>, &'a EventNames) -> BoxFuture<'a, Result<(), Fault>>;

/// The past names that have a cursor. The methods of the others use that of the subscriber.
#[derive(Default)]
pub(crate) struct PastCursors {
    all: Vec<PastCursor>,
    /// The progress of the subscriber's own name, while that of the recorder is [shared](Self::share).
    own: Option<SubscriberProgress>,
}

struct PastCursor {
    name: &'static str,
    keys: RecordKeys,
    /// The offset at which its record was last written.
    fence: Offset,
    progress: SubscriberProgress,
}

/// Gives `recorder` the cursors and the dead letters of its past names. The last owner has recorded the `stored` names.
pub(crate) fn join<'a>(
    recorder: &'a mut Recorder<'_>,
    stored: &'a EventNames,
) -> BoxFuture<'a, Result<(), Fault>> {
    Box::pin(async move {
        let owner @ Owner { subscription, .. } = recorder.owner;
        for name in subscription.cursor_names().into_iter().skip(1) {
            let Some((fence, progress)) = read_progress(owner.journal(), name).await? else {
                continue;
            };
            let mut past = PastCursor { name, keys: RecordKeys::of(name), fence, progress };
            let names = EventNames::read(owner.journal(), name).await?;
            if let Some(why) = past.obstacle(recorder, &names) {
                subscription.cursor_recorded.advance(SIGNALLED);
                let message = format!("`{}` cannot continue `{name}`: {why}", subscription.name);
                return Err(Fault::new(FaultCode::WrongState, message));
            }
            // Each event stays in the record of one name, so that a later release cannot drop it unnoticed.
            past.events(subscription)
                .filter(|it| !names.lacks(it))
                .for_each(|it| recorder.names.leave_out(it));
            let own = &mut recorder.progress;
            // A release without the past name has delivered its events.
            if past.events(subscription).any(|it| stored.takes(it) && !recorder.names.takes(it)) {
                past.progress.inherit(own);
            }
            if !past.progress.queue().is_empty() {
                if own.queue().is_empty() {
                    own.requests_upto = recorder.idle_until;
                }
                own.queue_mut().merge(mem::take(past.progress.queue_mut()));
            }
            let former_names = FormerNames::read(owner.journal(), name).await?;
            owner.former_names.lock().insert(name, former_names);
            recorder.past.all.push(past);
        }
        Ok(())
    })
}

impl PastCursor {
    fn events(&self, subscription: &Subscription) -> impl Iterator<Item = &'static str> {
        let methods = subscription.methods().iter().filter(|it| it.past_name == Some(self.name));
        methods.flat_map(|it| it.events).copied()
    }

    /// Why the subscriber of `recorder` cannot continue this one, which has recorded `names`.
    fn obstacle(&self, recorder: &Recorder<'_>, names: &EventNames) -> Option<String> {
        let Owner { subscription, commands, .. } = recorder.owner;
        if runs_on_balanced_node(commands, self.name) {
            return Some("another node still runs it; start the same release there".to_owned());
        }
        // A range would include the events of the other names.
        let has_ranges =
            self.progress.queue().has_ranges() || recorder.progress.queue().has_ranges();
        if has_ranges && recorder.fence != Some(self.fence) {
            let why = "more than `limits.parked` events wait behind dead letters; retry or discard those with the \
                       former release";
            return Some(why.to_owned());
        }
        let left = names.current().find(|name| self.events(subscription).all(|it| it != *name))?;
        Some(format!(
            "no method with that `past_name` takes its event `{left}`; keep such a method until a release has \
             dropped the option"
        ))
    }
}

impl PastCursors {
    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    /// Turns the `progress` of the subscriber's own name into that of all names.
    pub(crate) fn share(&mut self, progress: &mut SubscriberProgress, methods: &[Method]) {
        if self.all.is_empty() {
            return;
        }
        self.own = Some(progress.clone());
        let used = methods.iter().filter_map(|it| self.of(it.past_name));
        progress.cursor = used.clone().map(|it| it.cursor).min().unwrap_or_default();
        progress.coverage.ahead.clear();
        used.for_each(|it| progress.skips_until(it.end()));
    }

    /// Reverses [`share`](Self::share), since a handover concerns only the subscriber's own name.
    pub(crate) fn unshare(&mut self, progress: &mut SubscriberProgress) {
        let Some(mut own) = self.own.take() else { return };
        self.all.iter_mut().for_each(|past| past.progress.follow(progress));
        own.follow(progress);
        progress.swap_position(&mut own);
    }

    /// True if the cursor that decides about `event` had passed it before this owner began.
    pub(crate) fn has_passed(&self, subscription: &Subscription, event: &RecordedEvent) -> bool {
        let progress = self.of(subscription.past_name_of(event));
        progress.is_some_and(|it| !it.is_due(EventPosition::of(event)))
    }

    /// The writes that record `next` under the subscriber's `keys` and all past names, with a condition for each of
    /// the latter.
    pub(crate) fn writes(&self, next: &mut SubscriberProgress, keys: &RecordKeys) -> Writes {
        let mut writes = if let Some(mut own) = self.own.clone() {
            own.follow(next);
            next.swap_position(&mut own);
            let writes = next.take_writes(keys);
            next.swap_position(&mut own);
            writes
        } else {
            next.take_writes(keys)
        };
        for past in &self.all {
            let mut progress = past.progress.clone();
            if self.own.is_some() {
                progress.follow(next);
            }
            writes.append(progress.take_writes(&past.keys));
            writes.require(past.keys.cursor.clone(), Some(past.fence));
        }
        writes
    }

    /// Notes that the effect at `offset` has the [writes](Self::writes).
    pub(crate) fn adopt(&mut self, offset: Offset) {
        for past in &mut self.all {
            past.fence = offset;
            // So its queue is deleted only once.
            past.progress.take_writes(&past.keys);
        }
    }

    fn of(&self, past_name: Option<&str>) -> Option<&SubscriberProgress> {
        let past = self.all.iter().find(|it| Some(it.name) == past_name);
        past.map(|it| &it.progress).or(self.own.as_ref())
    }
}
