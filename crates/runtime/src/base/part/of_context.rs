//! Implements [`Part`] for the components of a [`NodeContext`]: the journal, the peers, the supervisor, the tracer and
//! the store of findings. Through that trait, a component reports its health problems and fill levels, and acts in a
//! shutdown.

use std::time::Duration;

use catga_host::timeout;
use catga_journal::{FillLevel, Journal};
use catga_telemetry::NodeTracer;

use crate::base::context::NodeContext;
use crate::base::findings::FindingStore;
use crate::base::part::{Part, Phase, Shutdown, Stopping};
use crate::base::supervisor::Supervisor;
use crate::{Finding, FindingCode, PeerCalls};

/// How long a stopping leader waits for its successor. A normal election is faster than that.
const LEADER_TRANSFER_WAIT: Duration = Duration::from_secs(5);

impl Part for dyn Journal {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        if let Some(why) = self.degraded() {
            found.push(FindingCode::JournalDegraded.finding(why));
        }
    }

    fn held(&self, levels: &mut Vec<FillLevel>) {
        levels.extend(Journal::held(self));
    }
}

impl Part for dyn PeerCalls {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        if let Some(certificate) = self.certificate() {
            found.extend(certificate.warnings());
        }
    }

    fn stop<'a>(&'a self, phase: Phase, shutdown: &'a Shutdown<'a>) -> Stopping<'a> {
        if phase != Phase::Release {
            return None;
        }
        let node = shutdown.node;
        Some(Box::pin(async move {
            if timeout(&*node.host, LEADER_TRANSFER_WAIT, self.hand_over()).await.is_err() {
                tracing::warn!(node = %node.name, "leadership was not transferred within {LEADER_TRANSFER_WAIT:?}");
            }
        }))
    }
}

impl Part for Supervisor {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        found.extend(Supervisor::findings(self));
    }

    fn stop<'a>(&'a self, phase: Phase, _: &'a Shutdown<'a>) -> Stopping<'a> {
        if phase == Phase::Close {
            Supervisor::stop(self);
        }
        None
    }
}

impl Part for NodeTracer {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        if let Some(why) = self.export_failure() {
            found.push(FindingCode::TracesOff.finding(format!("traces are off: {why}")));
        }
        if let Some(why) = self.export_refusal() {
            let message = format!("the collector takes no spans: {why}");
            found.push(FindingCode::SpansDropped.finding(message));
        }
    }
}

impl Part for FindingStore {
    fn findings(&self, _: &NodeContext, found: &mut Vec<Finding>) {
        found.extend(self.current());
    }
}
