//! Stops a subscriber while an operator has paused it, and lets an operator cut its wait for a retry short.
//!
//! All pauses by operators are stored in one journal record, which every node watches. When a subscriber is paused, the
//! node that delivers its events stops as it would at a shutdown, and records the cursor. It then waits for the end of
//! the pause, after which the failed events are retried at once.
//!
//! A subscriber that pauses itself after an error is in [`super::pause`].

use std::sync::Arc;

use catga_host::BoxFuture;
use catga_vocabulary::Fault;

use super::pause::resting;
use crate::Pausable;
use crate::base::race::unless;
use crate::base::supervisor::{Work, WorkKind};
use crate::command::Commands;
use crate::command::hold;
use crate::command::lineage::RESUMED;
use crate::command::pause_gate::KEY;
use crate::subscribers::{Subscription, Subscriptions};

impl Subscription {
    /// True if an operator has paused this subscriber, under its current name or a past name, or if the whole journal
    /// is held until an operator resumes it.
    pub(crate) fn is_paused_by_operator(&self, commands: &Commands) -> bool {
        let pauses = &commands.pauses;
        // This runs before every attempt, so check `has_any` first, since it neither locks nor allocates.
        let is_named =
            || self.cursor_names().iter().any(|name| pauses.is_paused(Pausable::Subscriber, name));
        pauses.is_held() || (pauses.has_any() && is_named())
    }

    /// Waits until the operator's pause of this subscriber has ended.
    pub(crate) fn until_resumed<'a>(
        &'a self,
        commands: &'a Commands,
        work: &'a Work,
    ) -> BoxFuture<'a, ()> {
        // No event is retried during the pause, so the status shows no error of a retry.
        self.status.lock().deferred_error = None;

        Box::pin(async move {
            let watch = Arc::default();
            commands.pauses.notify_on_change(&watch);
            while self.is_paused_by_operator(commands) {
                resting(work, watch.changed()).await;
            }
        })
    }

    /// Returns a future that is ready at the next request of an operator to retry at once.
    pub(crate) fn woken(&self) -> impl Future {
        self.wakes.reach(self.wakes.get().next())
    }
}

impl Subscriptions {
    /// Makes the subscriber `name` retry at once, instead of waiting for its backoff to end.
    pub(crate) fn wake(&self, name: &str) {
        if let Some(subscription) = self.get(name) {
            subscription.wakes.advance(subscription.wakes.get().next());
        }
    }
}

/// Reads the record of pauses, and interrupts each subscriber that is paused.
pub(crate) async fn apply_pauses(
    commands: &Commands,
    subscriptions: &[Arc<Subscription>],
) -> Result<(), Fault> {
    commands.pauses.refresh(&commands.node).await?;

    // Advance `interruptions` to the offset at which the record was written. Reading the same record again then changes
    // nothing, so each change interrupts a subscriber only once.
    let record_offset = commands.pauses.known.lock().offset.unwrap_or_default();
    let record_offset = record_offset.max(commands.pauses.hold.lock().imposed_at);
    for subscription in subscriptions {
        if subscription.is_paused_by_operator(commands) {
            subscription.interruptions.advance(record_offset);
        }
    }
    Ok(())
}

/// Calls [`apply_pauses`] after each change of the pauses or of the hold. Never ends.
pub(crate) async fn follow_pauses(commands: Arc<Commands>, subscriptions: Vec<Arc<Subscription>>) {
    let [pauses, held, resumed] =
        [KEY, hold::KEY, RESUMED].map(|key| commands.node.journal.watch_records(key));
    loop {
        // The supervisor reports failing reads for as long as `work` exists. Dropping it ends that report.
        let work = commands.node.supervisor.work(WorkKind::Task, "pauses");
        while let Err(fault) = apply_pauses(&commands, &subscriptions).await {
            commands.node.host.sleep(work.failed(&fault)).await;
        }
        drop(work);

        unless(pauses.changed(), unless(held.changed(), resumed.changed())).await;
    }
}
