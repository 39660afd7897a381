//! Looks for segments of the history that are worth a compaction, and asks all nodes to rewrite them.

use std::sync::Arc;
use std::time::Duration;

use catga_core::Offset;
use catga_engine::Verdict;
use catga_journal::{Compaction, HistoryReaders};

use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::maintenance::own_effect;

const LOG_TARGET: &str = "catga_runtime::upkeep::compaction";

/// The time before the first pass over the history, and between two checks of the leadership.
const FIRST_PASS: Duration = Duration::from_secs(60);

/// The same in the first minute of a node that starts with forgotten events, since it may never run for longer.
const EARLY_PASS: Duration = Duration::from_secs(5);

/// The pause after a segment was sampled, and after its compaction was requested. They bound the load on the disks.
const SAMPLE_PAUSE: Duration = Duration::from_millis(100);
const REQUEST_PAUSE: Duration = Duration::from_secs(1);

/// The pause before each of the two empty effects after a pass with requests.
const CHECKPOINT_PAUSE: Duration = Duration::from_secs(30);

/// The task that requests compactions.
pub(crate) struct Compactions(pub(crate) Arc<Commands>);

impl Compactions {
    /// Scans the history while this node leads. Runs until dropped.
    pub(crate) async fn run(self, readers: HistoryReaders) {
        // The cursor survives leader changes, so that a leader with short terms reaches all segments.
        let mut after = Offset::ZERO;
        let mut has_requested = false;
        let host = &self.0.node.host;
        let began = self.0.node.host.now();
        let has_forgotten = self.0.node.journal.forgotten_upto() > Offset::ZERO;
        loop {
            let is_early = has_forgotten && host.now() < began + FIRST_PASS;
            host.sleep(self.pause(if is_early { EARLY_PASS } else { FIRST_PASS })).await;
            let work = self.0.node.supervisor.work(WorkKind::Task, "compaction");
            while self.0.node.leads() {
                let planned = self.0.node.journal.plan_compaction_for(after, readers).await;
                let pause = match planned.inspect(|_| work.recovered()) {
                    Ok(Some(compaction)) => {
                        after = compaction.last;
                        has_requested |= !compaction.records.is_empty();
                        self.request_compaction(compaction).await
                    }
                    Ok(None) => {
                        after = Offset::ZERO;
                        if std::mem::take(&mut has_requested) {
                            self.allow_checkpoints().await;
                        }
                        self.0.node.limits.compaction_interval
                    }
                    Err(fault) => work.failed(&fault),
                };
                host.sleep(pause).await;
            }
        }
    }

    /// Commits the request, if there is one, and returns the pause after it. The next pass retries a failure.
    async fn request_compaction(&self, compaction: Compaction) -> Duration {
        let Compaction { first, last, records, conditions, .. } = compaction;
        if records.is_empty() {
            return self.pause(SAMPLE_PAUSE);
        }
        let writes = Writes { records, conditions, ..Writes::default() };
        match own_effect::commit(&self.0, writes, None).await {
            Ok(Verdict::Counted { .. }) => {
                tracing::info!(target: LOG_TARGET, %first, %last, "requested the compaction of a history segment");
            }
            // Another leader has requested one.
            Ok(_) => {}
            Err(fault) => {
                tracing::warn!(target: LOG_TARGET, %first, %fault, "cannot request a compaction; retrying later")
            }
        }
        self.pause(REQUEST_PAUSE)
    }

    /// No pause within a pass is longer than that between two passes.
    fn pause(&self, usual: Duration) -> Duration {
        usual.min(self.0.node.limits.compaction_interval)
    }

    /// Commits two empty effects, so that idle nodes can delete the replaced segment files. Deletion needs two
    /// checkpoints, each at a new offset.
    async fn allow_checkpoints(&self) {
        for _ in 0..2 {
            self.0.node.host.sleep(self.pause(CHECKPOINT_PAUSE)).await;
            // A failure is harmless, since any later effect advances the offset too.
            let _ = own_effect::commit(&self.0, Writes::default(), None).await;
        }
    }
}
