use std::time::Duration;

use catga_core::{Condition, Context, Fault, Offset};
use catga_engine::Verdict;

use super::outcome::StopReason;
use super::ownership_epoch::OwnershipEpoch;
use super::progress::SubscriberProgress;
use crate::command::commit::{InternalEffect, invalid_effect};

/// The maximum number of processed events before the cursor is recorded. A failover redelivers up to this many.
const BATCH: usize = 64;

/// The maximum delay between processing an event and recording the cursor, unless a delivery takes longer.
const LINGER: Duration = Duration::from_secs(1);

impl OwnershipEpoch<'_> {
    /// Adopts `next` as the progress once an event is processed. It is recorded later.
    pub(super) fn advance(&mut self, next: SubscriberProgress) {
        self.progress = next;
        self.unrecorded += 1;
        let now = self.committer.host.now();
        self.record_at.get_or_insert(now.saturating_add(LINGER));
        self.work.advanced();
        self.update_status();
    }

    pub(super) async fn record_if_due(&mut self) -> Result<(), StopReason> {
        let is_due = |at| self.committer.host.now() >= at;
        if self.unrecorded >= BATCH || self.record_at.is_some_and(is_due) {
            self.record().await?;
        }
        Ok(())
    }

    /// Records the progress.
    pub(super) async fn record(&mut self) -> Result<(), StopReason> {
        let context = Context::default();
        let effect = InternalEffect {
            at: self.wall_time(),
            context: &context,
            events: Vec::new(),
            records: Vec::new(),
            conditions: Vec::new(),
            directive: None,
            cause: None,
        };
        match self.commit(effect, self.progress.clone()).await? {
            None => Ok(()),
            Some(at) => {
                let message = format!("the record of a cursor conflicted with offset {at}");
                Err(StopReason::Failed(Fault::internal(message)))
            }
        }
    }

    /// Adopts `next` as the progress, which the effect at `offset` has recorded.
    pub(super) fn adopt(&mut self, offset: Offset, next: SubscriberProgress) {
        self.fence = Some(offset);
        self.progress = next.recorded();
        self.recorded = self.progress.cursor.upto;
        (self.unrecorded, self.record_at) = (0, None);
        self.update_status();
    }

    /// Commits `effect` together with `next` and adopts it as the progress. Returns the offset of the
    /// conflict if one of the effect's own conditions failed.
    pub(super) async fn commit(
        &mut self,
        mut effect: InternalEffect<'_>,
        next: SubscriberProgress,
    ) -> Result<Option<Offset>, StopReason> {
        self.committer.admit_delivered(&effect.events).await.map_err(StopReason::Failed)?;
        // The handler may have loaded a stream without its renamed events.
        if !(effect.events.is_empty() && effect.conditions.is_empty())
            && self.committer.releases.may_be_outdated()
        {
            Box::pin(self.committer.confirm_release()).await.map_err(StopReason::Failed)?;
        }
        effect.records.extend(next.writes(&self.keys));
        let key = self.keys.cursor.clone();
        let fence = Condition::RecordAt { key, offset: self.fence };
        // The verdict names a failed condition by its index.
        effect.conditions.insert(0, fence);
        let (id, committed) = self.committer.commit_internal(effect).await;
        match committed.map_err(StopReason::Failed)? {
            Verdict::Counted { offset } => {
                self.adopt(offset, next);
                Ok(None)
            }
            Verdict::Conflict { condition: 0, .. } | Verdict::Duplicate { .. } => {
                Err(StopReason::Fenced)
            }
            Verdict::Conflict { at, .. } => Ok(Some(at)),
            Verdict::Invalid(rejection) => {
                Err(StopReason::Failed(invalid_effect(id, None, rejection)))
            }
        }
    }
}
