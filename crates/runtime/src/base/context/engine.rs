//! What the active engine version allows. A cluster activates a version once all members support it.

use std::time::Duration;

use catga_core::{Fault, FaultCode};
use catga_engine::{Effect, FORGETS_EVENTS};

use super::NodeContext;
use crate::FindingCode;

/// The first engine version that guarantees support for the scheduler.
const HAS_JOBS: u32 = 4;

/// The first engine version whose histories keep the caller, the tenant and the cause of a command.
const KEEPS_METADATA: u32 = 4;

/// How long a command waits for a version. The leader proposes it within a second after the last upgrade, and slow
/// disks may need 4 s to commit it.
const ACTIVATION_WAIT: Duration = Duration::from_secs(6);

/// A feature that a member with an older build would get wrong.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Feature {
    /// Every member runs sends, schedules and sagas when it leads.
    Jobs,
    /// No member appends to ended streams or reads forgotten events.
    Forgetting,
}

impl NodeContext {
    pub(crate) fn has(&self, feature: Feature) -> bool {
        match feature {
            Feature::Jobs => self.peers.is_none() || self.journal.engine().active >= HAS_JOBS,
            Feature::Forgetting => self.journal.engine().active >= FORGETS_EVENTS,
        }
    }

    /// Ready once the node [has](Self::has) `feature`, or the journal is closed.
    pub(crate) async fn activated(&self, feature: Feature) {
        let applied = self.journal.applied();
        let mut seen = applied.get();
        while !self.has(feature) && applied.reach(seen.next()).await {
            seen = applied.get();
        }
    }

    /// Waits briefly for `feature`, until `until` at the latest.
    pub(crate) async fn wait_for(&self, feature: Feature, until: Duration) {
        let until = until.min(self.host.now() + ACTIVATION_WAIT);
        let _ = self.deadlines.by(until, self.activated(feature)).await;
    }

    /// Reports it if the events of `effect` will lose their caller, tenant or cause.
    #[inline]
    pub(crate) fn check_metadata(&self, effect: &Effect) {
        let of = &effect.metadata;
        if (of.principal.is_some() || of.tenant.is_some() || of.causation.is_some())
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
