//! Checks that are needed before the callee's events are first copied into this journal.
//!
//! Copying must not duplicate events that this journal recorded itself before it had the import. And if the import
//! copies events `.from_now()`, no work item may be sent before the starting point is recorded, or the events that the
//! item causes would be missed.

use std::sync::Arc;
use std::time::Duration;

use catga_journal::{Filter, Journal};
use catga_vocabulary::{Fault, FaultCode, Offset};

use super::Link;
use crate::base::context::{NodeContext, last_event};
use crate::base::race::yield_now;

impl Link {
    /// Fails if copying the callee's events from the beginning would duplicate events of this journal. That happens if
    /// a module has moved to the callee without `imports hand-over`.
    pub(crate) async fn check_first_copy(&self, journal: &dyn Journal) -> Result<(), Fault> {
        let Some(name) = self.first_own_event(journal).await? else { return Ok(()) };
        let message = format!(
            "this journal has events `{name}` from before the import, which the copy may repeat; move the module with \
             `imports hand-over`; only if its data and jobs are to stay here, import them `.from_now()`"
        );
        Err(Fault::new(FaultCode::DependencyUnavailable, message))
    }

    /// The name of an event in this journal that would be duplicated by copying the callee's events from the beginning.
    pub(crate) async fn first_own_event(
        &self,
        journal: &dyn Journal,
    ) -> Result<Option<Arc<str>>, Fault> {
        // Skip the check once any shard has answered: this journal's events of these types may be copies from that
        // shard.
        if let Some(shard) = &self.shard
            && shard.has_any_answered(journal).await?
        {
            return Ok(None);
        }
        // An import `.from_now()` copies no past events, so it duplicates nothing.
        if self.first_read.is_some() {
            return Ok(None);
        }

        for names in &self.copied {
            let mut after = Offset::ZERO;
            let end = journal.applied().get();
            while after < end {
                let page = journal.page(after, &Filter::Names(names), 1).await?;
                if let Some(event) = page.events.first() {
                    return Ok(Some(event.name.clone()));
                }
                after = page.upto;
                yield_now().await;
            }
        }
        Ok(None)
    }

    /// If the import copies events `.from_now()`, waits until its starting point is recorded. Otherwise a saga could
    /// miss the event that its own step causes at the callee.
    pub(crate) async fn wait_for_first_read(
        &self,
        node: &NodeContext,
        within: Duration,
    ) -> Result<(), Fault> {
        let Some(cursor) = &self.first_read else { return Ok(()) };
        let until = node.host.now() + within;
        loop {
            let applied = node.journal.applied().get();
            if last_event(&*node.journal, cursor).await?.is_some() {
                return Ok(());
            }
            node.journal.note_reader();
            if node.deadlines.by(until, node.journal.applied().reach(applied.next())).await
                != Ok(true)
            {
                let message =
                    format!("the copy of the events of `{}` has not begun", self.application);
                return Err(Fault::new(FaultCode::DependencyUnavailable, message));
            }
        }
    }
}
