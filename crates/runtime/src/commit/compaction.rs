//! Looks for segments of the history that are worth a compaction, and asks all nodes to rewrite them.

use std::sync::Arc;
use std::time::Duration;

use catga_core::{Context, Fault, Offset, Timestamp};
use catga_engine::Verdict;
use catga_journal::Compaction;

use super::{Committer, InternalEffect};

/// The time before the first pass over the history, and between two looks at the leadership.
const FIRST_PASS: Duration = Duration::from_secs(60);

/// The pause between two passes.
const PASS_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// The pause after a segment was sampled, and after its compaction was requested. They bound the load on the disks.
const SAMPLE_PAUSE: Duration = Duration::from_millis(100);
const REQUEST_PAUSE: Duration = Duration::from_secs(1);

impl Committer {
    /// Passes over the history while this node leads. Runs until dropped.
    pub(crate) async fn request_compactions(self: Arc<Self>) {
        // Where the pass goes on, so that a leader with short terms reaches all segments.
        let mut after = Offset::ZERO;
        loop {
            self.host.sleep(FIRST_PASS).await;
            while self.leads() {
                let pause = match self.journal.plan_compaction(after).await {
                    Ok(Some(compaction)) => {
                        after = compaction.last;
                        self.request_compaction(compaction).await
                    }
                    Ok(None) => {
                        after = Offset::ZERO;
                        PASS_INTERVAL
                    }
                    Err(fault) => {
                        warn(after.next(), &fault);
                        PASS_INTERVAL
                    }
                };
                self.host.sleep(pause).await;
            }
        }
    }

    /// Commits the request, if there is one, and returns the pause after it. The next pass repeats one that fails.
    async fn request_compaction(&self, compaction: Compaction) -> Duration {
        let Compaction { first, last, records, conditions, .. } = compaction;
        if records.is_empty() {
            return SAMPLE_PAUSE;
        }
        let at = Timestamp::from_millis(self.host.wall_ms());
        let (context, events) = (&Context::default(), Vec::new());
        let effect = InternalEffect { at, context, events, records, conditions, directive: None };
        match self.commit_internal(effect).await.1 {
            Ok(Verdict::Counted { .. }) => {
                tracing::info!(%first, %last, "requested the compaction of a history segment");
            }
            // Another leader has requested one.
            Ok(_) => {}
            Err(fault) => warn(first, &fault),
        }
        REQUEST_PAUSE
    }
}

fn warn(first: Offset, fault: &Fault) {
    tracing::warn!(%first, %fault, "cannot request the compaction of a history segment; retrying later");
}
