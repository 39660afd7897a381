//! Interrupts a subscriber for an operator. An owner ends its epoch as at a shutdown. The next epoch waits for the end
//! of the pause, and then retries all failed events at once.

use std::sync::Arc;

use catga_core::Fault;
use catga_host::BoxFuture;

use super::pause::resting;
use crate::Pausable;
use crate::base::supervisor::{Work, WorkKind};
use crate::command::Commands;
use crate::command::pause_gate::KEY;
use crate::subscribers::{Subscription, Subscriptions};

impl Subscription {
    /// True if an operator has paused it, also under a past name.
    pub(crate) fn is_paused_by_operator(&self, Commands { pauses, .. }: &Commands) -> bool {
        pauses.has_any()
            && self.cursor_names().iter().any(|it| pauses.is_paused(Pausable::Subscriber, it))
    }

    pub(crate) fn until_resumed<'a>(
        &'a self,
        commands: &'a Commands,
        work: &'a Work,
    ) -> BoxFuture<'a, ()> {
        self.status.lock().deferred_error = None;
        Box::pin(async move {
            let watch = Arc::default();
            commands.pauses.report_to(&watch);
            while self.is_paused_by_operator(commands) {
                resting(work, watch.changed()).await;
            }
        })
    }

    /// Ready at the next request of an operator to retry at once.
    pub(crate) fn woken(&self) -> impl Future {
        self.wakes.reach(self.wakes.get().next())
    }
}

impl Subscriptions {
    /// Ends the wait of a subscriber for its next attempt.
    pub(crate) fn wake(&self, name: &str) {
        self.get(name).inspect(|it| it.wakes.advance(it.wakes.get().next()));
    }
}

/// Reads the pauses, and interrupts the paused subscribers once for each change.
pub(crate) async fn apply_pauses(
    commands: &Commands,
    all: &[Arc<Subscription>],
) -> Result<(), Fault> {
    commands.pauses.refresh(&commands.node).await?;
    let offset = commands.pauses.record.lock().0.unwrap_or_default();
    let paused = all.iter().filter(|it| it.is_paused_by_operator(commands));
    paused.for_each(|it| it.interruptions.advance(offset));
    Ok(())
}

/// Applies each change of the pauses. Never ends.
pub(crate) async fn follow_pauses(commands: Arc<Commands>, all: Vec<Arc<Subscription>>) {
    let watch = commands.node.journal.watch_records(KEY);
    loop {
        let work = commands.node.supervisor.work(WorkKind::Task, "pauses");
        while let Err(fault) = apply_pauses(&commands, &all).await {
            commands.node.host.sleep(work.failed(&fault)).await;
        }
        drop(work);
        watch.changed().await;
    }
}
