//! Finds the segments of the history that are worth compacting, and asks all nodes to rewrite them.
//!
//! The history is stored in files called *segments*. Forgotten events and overwritten records take disk space until
//! their segment is rewritten. So the leader makes a *pass* over all sealed (finished) segments, and waits
//! `limits.compaction_interval` before the next pass. For each segment that would shrink enough, the leader commits a
//! request, and each node then rewrites its own copy of the segment.
//!
//! A rewrite needs free space for two segments. It also removes answers that are 30 days old and whose keys have
//! expired. Once all events of a command are gone, its caller, tenant and trace go with its answer.

use std::mem;
use std::sync::Arc;
use std::time::Duration;

use catga_engine::Verdict;
use catga_journal::{Compaction, HistoryReaders};
use catga_vocabulary::Offset;

use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::maintenance::own_effect;

/// How long a node waits before its first pass, and how often a follower checks whether it has become the leader.
const START_DELAY: Duration = Duration::from_secs(60);

/// Replaces [`START_DELAY`] in a node's first minute, if its journal already has forgotten events. A program that never
/// runs for a whole minute would otherwise never compact its history.
const EARLY_START_DELAY: Duration = Duration::from_secs(5);

/// The pause after a segment was sampled and found not worth compacting. It limits the load on the disk.
const SAMPLE_PAUSE: Duration = Duration::from_millis(100);

/// The pause after the compaction of a segment was requested. It limits the load on the disks of all nodes.
const REQUEST_PAUSE: Duration = Duration::from_secs(1);

/// The pause before each of the two empty effects of [`Compactions::allow_checkpoints`].
const CHECKPOINT_PAUSE: Duration = Duration::from_secs(30);

/// The task that requests compactions. It runs on every node, and acts only on the leader.
pub(crate) struct Compactions(pub(crate) Arc<Commands>);

impl Compactions {
    /// Makes passes over the history while this node leads, until the future is dropped. `readers` says which parts of
    /// old effects are still read, and must therefore survive a compaction.
    pub(crate) async fn run(self, readers: HistoryReaders) {
        let node = &self.0.node;
        let host = &node.host;
        // The end of the last segment that the current pass has examined. It is kept while another node leads, so that
        // a node which leads only for short terms still reaches all segments.
        let mut examined_upto = Offset::ZERO;
        let mut has_requested_in_pass = false;
        let started_at = host.now();
        let has_forgotten_events = node.journal.forgotten_upto() > Offset::ZERO;

        loop {
            let is_early = has_forgotten_events && host.now() < started_at + START_DELAY;
            let delay = if is_early { EARLY_START_DELAY } else { START_DELAY };
            host.sleep(self.capped(delay)).await;

            let work = node.supervisor.work(WorkKind::Task, "compaction");
            while node.leads() {
                let planned = node.journal.plan_compaction_for(examined_upto, readers).await;
                if planned.is_ok() {
                    work.recovered();
                }
                let pause = match planned {
                    Ok(Some(compaction)) => {
                        examined_upto = compaction.last;
                        has_requested_in_pass |= !compaction.records.is_empty();
                        self.request_compaction(compaction).await
                    }
                    // No sealed segment is left, so the pass has ended.
                    Ok(None) => {
                        examined_upto = Offset::ZERO;
                        if mem::take(&mut has_requested_in_pass) {
                            self.allow_checkpoints().await;
                        }
                        node.limits.compaction_interval
                    }
                    Err(fault) => work.failed(&fault),
                };
                host.sleep(pause).await;
            }
        }
    }

    /// Requests the compaction of a segment if that is worthwhile, and returns the pause before the next segment. If
    /// the request fails, the next pass tries again.
    async fn request_compaction(&self, compaction: Compaction) -> Duration {
        let Compaction { first, last, records, conditions, .. } = compaction;
        // A plan without records means that a rewrite would free too little space.
        if records.is_empty() {
            return self.capped(SAMPLE_PAUSE);
        }

        let writes = Writes { records, conditions, ..Writes::default() };
        match own_effect::commit(&self.0, writes, None).await {
            Ok(Verdict::Counted { .. }) => {
                tracing::info!(%first, %last, "requested the compaction of a history segment");
            }
            // A condition has failed, because another leader has requested a compaction meanwhile.
            Ok(_) => {}
            Err(fault) => {
                tracing::warn!(%first, %fault, "cannot request a compaction; retrying later")
            }
        }
        self.capped(REQUEST_PAUSE)
    }

    /// Caps `pause` at `limits.compaction_interval`, so that a short interval also shortens the pauses within a pass.
    fn capped(&self, pause: Duration) -> Duration {
        pause.min(self.0.node.limits.compaction_interval)
    }

    /// Commits two empty effects, so that idle nodes can delete the segment files that a compaction has replaced.
    ///
    /// A node deletes such a file only after two more checkpoints, and it writes a new checkpoint only if the journal
    /// has advanced. On an idle journal, the empty effects provide that advance.
    async fn allow_checkpoints(&self) {
        for _ in 0..2 {
            self.0.node.host.sleep(self.capped(CHECKPOINT_PAUSE)).await;
            // A failure is harmless, since any later effect advances the offset too.
            let _ = own_effect::commit(&self.0, Writes::default(), None).await;
        }
    }
}
