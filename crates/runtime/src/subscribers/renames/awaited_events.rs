//! Keeps a subscriber from passing an event that only another release can deliver.
//!
//! Suppose a release adds `order.shipped` to the subscriber `mails`, while a node with the former release still
//! delivers. That node learns of the type from the [record](super::releases) of the new release. It then reads those
//! events too, and pauses at the first of them. A node with the new release continues there. The same protects the
//! events that are left after a rollback.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catga_journal::{Filter, Journal, Page, RecordWatch};
use catga_vocabulary::{Fault, Offset, RecordedEvent};
use parking_lot::Mutex;

use super::former_names::interned;
use super::releases::{Release, Releases};
use crate::base::work_error::WorkError;
use crate::command::Commands;
use crate::history::search::find_event;
use crate::subscribers::cursors::cursor::EventPosition;
use crate::subscribers::cursors::progress::read_progress;
use crate::subscribers::delivery::target::{DeliveryError, SubscriptionTarget};
use crate::subscribers::{PAGE, Subscription};

/// The types of events that one subscriber takes in any release.
pub(crate) struct AllEvents {
    own_release: Arc<Release>,
    /// Fires when a node records its release.
    watch: Arc<RecordWatch>,
    /// True from a change of the records until they were read. The read may fail, or be cancelled.
    is_stale: AtomicBool,
    pub(crate) names: Mutex<&'static [&'static str]>,
}

impl AllEvents {
    /// `watch` must have been created before `releases` were read.
    pub(super) fn new(
        subscription: &Subscription,
        own_release: Arc<Release>,
        watch: Arc<RecordWatch>,
        releases: &Releases<'_>,
    ) -> Self {
        let all = Self {
            own_release,
            watch,
            is_stale: AtomicBool::new(false),
            names: Mutex::new(subscription.events),
        };
        all.update(subscription, releases);
        all
    }

    /// Returns true if the types have changed. An inbox also learns its other names here.
    fn update(&self, subscription: &Subscription, releases: &Releases<'_>) -> bool {
        if let SubscriptionTarget::Inbox(target) = &subscription.target {
            // The first name is the inbox's own.
            let others = releases.names_of(subscription).all.into_iter().skip(1);
            *target.other_names.lock() = others.map(str::to_owned).collect();
        }

        let mut latest = subscription.events.to_vec();
        latest.extend(releases.lacking_events(subscription).into_iter().map(interned));
        let mut names = self.names.lock();
        let has_changed = **names != *latest;
        if has_changed {
            // A `Filter` needs a static list. Only a new release changes it.
            *names = latest.leak();
        }
        has_changed
    }
}

/// Reads a page after the offset `after`. It has the events of all releases, or
/// every event if `is_unfiltered`. Only the task of the subscriber may call this.
pub(crate) async fn read_events(
    subscription: &Subscription,
    commands: &Commands,
    after: Offset,
    is_unfiltered: bool,
    limit: usize,
) -> Result<Page, Fault> {
    let journal = &*commands.node.journal;
    loop {
        let names = subscription.events_of_all_releases();
        let filter = if is_unfiltered { Filter::All } else { Filter::Names(names) };
        let page = commands.releases.page_to_deliver(journal, after, &filter, limit, names).await?;

        // The watch is asked after the read. The record of a release precedes its events in the log, so the watch
        // has fired if the page has passed one of them.
        let Some(all) = subscription.all_events.get() else { return Ok(page) };
        if all.watch.take_lowest().is_some() {
            all.is_stale.store(true, Ordering::Relaxed);
        }
        if !all.is_stale.load(Ordering::Relaxed) {
            return Ok(page);
        }
        let releases = Box::pin(Releases::read(journal, &all.own_release)).await?;
        let has_changed = all.update(subscription, &releases);
        all.is_stale.store(false, Ordering::Relaxed);
        if !has_changed {
            return Ok(page);
        }
    }
}

/// Why the subscriber would pause, if an event that only another release takes is due at its cursor in `journal`.
pub(crate) async fn foresee_pause(
    subscription: &Subscription,
    journal: &dyn Journal,
) -> Result<Option<String>, Fault> {
    let names = subscription.events_of_all_releases();
    if !subscription.is_cluster_wide() || names == subscription.events {
        return Ok(None);
    }
    let Some(recorded) = read_progress(journal, subscription.name).await? else { return Ok(None) };
    let progress = recorded.progress;
    let is_awaited = |event: &RecordedEvent| {
        !subscription.events.contains(&&*event.name) && progress.is_due(EventPosition::of(event))
    };
    let end = journal.applied().get();
    let filter = Filter::Names(names);
    let (found, _) =
        find_event(journal, progress.cursor.upto, end, &filter, PAGE, &is_awaited).await?;
    Ok(found.map(|event| why_it_waits(subscription.name, &event.name)))
}

fn why_it_waits(subscriber: &str, event: &str) -> String {
    format!(
        "`{subscriber}` takes `{event}` only in another release, and waits until that runs; if it no longer \
         needs these events, add `.retired_subscription(\"{subscriber}\", \"{event}\")` to the builder"
    )
}

/// Checks that the subscriber takes `event` in this release.
///
/// # Errors
/// `Unreadable`, at which the subscriber pauses, if the event waits for another release. `Permanent` if its type is
/// retired.
pub(crate) fn check_taken(
    subscription: &Subscription,
    event: &RecordedEvent,
) -> Result<(), DeliveryError> {
    let subscriber = subscription.name;
    let name = &*event.name;
    if subscription.events.contains(&name) {
        return Ok(());
    }
    if subscription.events_of_all_releases().contains(&name) {
        return Err(DeliveryError::Unreadable(WorkError::plain(why_it_waits(subscriber, name))));
    }
    Err(DeliveryError::Permanent(WorkError::plain(format!(
        "`{subscriber}` no longer takes `{name}`; retry the event in a release that does, or discard it"
    ))))
}
