//! Checks whether the active engine version allows a feature, and waits for its activation.
//!
//! During a rolling upgrade, the members of a cluster run different builds. The cluster activates a new engine version
//! only once all members support it. Until then, a node must not use a [`Feature`] that needs the new version.
//!
//! This file also warns if the active version is too old to keep the caller, the tenant and the cause of events.

use std::time::Duration;

use catga_core::{Fault, FaultCode};
use catga_engine::{Effect, FORGETS_EVENTS};

use super::NodeContext;
use crate::FindingCode;

/// The first engine version that guarantees support for the scheduler.
const HAS_JOBS: u32 = 4;

/// The first engine version that keeps a command's caller, tenant and cause in the event history.
const KEEPS_METADATA: u32 = 4;

/// How long a command waits for the activation of an engine version. The leader proposes the activation within a
/// second after the last member is upgraded, and slow disks may need 4 s to commit the proposal.
const ACTIVATION_WAIT: Duration = Duration::from_secs(6);

/// A feature that a member with an older build would get wrong.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Feature {
    /// Sends, schedules and sagas. Every member must be able to run them, since any member may become the leader.
    Jobs,
    /// Ending streams and forgetting events. No member may append to an ended stream or read a forgotten event.
    Forgetting,
}

impl NodeContext {
    /// True if this node may use `feature`.
    pub(crate) fn has(&self, feature: Feature) -> bool {
        match feature {
            // Without peers, there is no older member that could take over the jobs.
            Feature::Jobs => self.peers.is_none() || self.journal.engine().active >= HAS_JOBS,
            Feature::Forgetting => self.journal.engine().active >= FORGETS_EVENTS,
        }
    }

    /// Ready once the node [has](Self::has) `feature`, or the journal is closed.
    pub(crate) async fn activated(&self, feature: Feature) {
        let applied = self.journal.applied();
        let mut seen = applied.get();
        // The active version changes only when the journal applies something, so check after each advance.
        while !self.has(feature) && applied.reach(seen.next()).await {
            seen = applied.get();
        }
    }

    /// Waits for the activation of `feature`, for at most [`ACTIVATION_WAIT`] and not beyond `until`. The feature may
    /// still be inactive afterwards.
    pub(crate) async fn wait_for(&self, feature: Feature, until: Duration) {
        let until = until.min(self.host.now() + ACTIVATION_WAIT);
        let _ = self.deadlines.by(until, self.activated(feature)).await;
    }

    /// Raises a finding (a health warning) if the events of `effect` have a caller, a tenant or a cause, and the active
    /// engine version is too old to keep these in the history.
    #[inline]
    pub(crate) fn check_metadata(&self, effect: &Effect) {
        let metadata = &effect.metadata;
        let has_metadata = metadata.principal.is_some()
            || metadata.tenant.is_some()
            || metadata.causation.is_some();
        if has_metadata
            && !effect.events.is_empty()
            && self.journal.engine().active < KEEPS_METADATA
        {
            self.report_dropped_metadata();
        }
    }

    #[cold]
    fn report_dropped_metadata(&self) {
        let message = format!(
            "events were recorded without their caller, tenant and cause, which need engine version \
             {KEEPS_METADATA}; upgrade all members and unset ENGINE_VERSION_MAX. A single process activates it a \
             day after its upgrade"
        );
        self.findings.warn(FindingCode::MetadataDropped.finding(message));
    }

    /// Fails if the journal or any member does not support the scheduler.
    pub(crate) fn check_jobs(&self) -> Result<(), Fault> {
        // The scheduler needs the journal's clock, which not every backend has.
        if self.journal.time_ms().is_none() {
            return Err(Fault::internal(
                "the journal of this backend supports no sends, schedules and sagas",
            ));
        }
        if self.has(Feature::Jobs) {
            return Ok(());
        }
        let message = format!(
            "sends, schedules and sagas need engine version {HAS_JOBS}, and the cluster has {}; upgrade all \
             members and unset ENGINE_VERSION_MAX",
            self.journal.engine().active
        );
        Err(Fault::new(FaultCode::UpgradePending, message))
    }
}
