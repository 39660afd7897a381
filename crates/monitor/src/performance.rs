//! Where the time of a cluster goes. It owns the questions for slow commands, hot streams and profiles: what each node
//! has recorded goes in, and merged lists and advice come out.

mod advice;
mod hot_streams;
mod profile;
mod slow;

use std::sync::Arc;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_operator_api::performance::{AdviceList, HotStreams, LastProfile, SlowCommands};
use catga_runtime::Performance;
use parking_lot::Mutex;

use self::advice::Evidence;
use crate::Monitor;

/// How long the asked node waits for the others.
const WAIT: Duration = Duration::from_secs(1);

/// How long the numbers behind the advice are reused, since each open page asks for it.
const EVIDENCE_KEPT: Duration = Duration::from_secs(2);

/// Reads the performance of all members. It needs no quorum.
#[derive(Clone, Debug)]
pub struct ClusterPerformance {
    monitor: Monitor,
    evidence: Arc<Mutex<Option<Arc<Evidence>>>>,
}

impl ClusterPerformance {
    /// Lets the node of `monitor` record, and answer the questions of its peers.
    pub fn start(monitor: &Monitor) -> Self {
        Performance::of(monitor.node()).start_recording();
        slow::answer(monitor);
        hot_streams::answer(monitor);
        profile::answer(monitor);
        Self { monitor: monitor.clone(), evidence: Arc::default() }
    }

    /// The last `most` slow and failed commands of each node, of one `message` or of all.
    pub fn slow(&self, message: Option<String>, most: usize) -> BoxFuture<'_, SlowCommands> {
        Box::pin(slow::gather(&self.monitor, message, most))
    }

    /// The streams with the most conflicts and waiting in the last minute.
    pub async fn hot_streams(&self) -> HotStreams {
        hot_streams::gather(&self.monitor).await
    }

    /// The running or the last profile.
    pub async fn profile(&self) -> LastProfile {
        profile::gather(&self.monitor).await
    }

    /// Starts a profile on all nodes, and returns it.
    ///
    /// # Errors
    /// `wrong-state` while another profile is running.
    pub async fn start_profile(
        &self,
        seconds: u64,
    ) -> Result<LastProfile, catga_vocabulary::Fault> {
        profile::start(&self.monitor, seconds).await
    }

    /// What slows the cluster down. The advice for a viewer names no stream and no tag.
    pub async fn advice(&self, is_for_viewer: bool) -> AdviceList {
        let now = self.monitor.node().host().now();
        let kept =
            self.evidence.lock().clone().filter(|evidence| now < evidence.at + EVIDENCE_KEPT);
        if let Some(evidence) = kept {
            return evidence.advice(is_for_viewer);
        }
        let evidence = Arc::new(Evidence::gather(&self.monitor).await);
        *self.evidence.lock() = Some(Arc::clone(&evidence));
        evidence.advice(is_for_viewer)
    }
}

/// In milliseconds, to the microsecond.
fn millis(time: Duration) -> f64 {
    time.as_micros() as f64 / 1e3
}
