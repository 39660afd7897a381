use catga_core::{Fault, Offset};
use catga_engine::{Effect, Verdict};

use super::{Committer, changed_meanwhile};
use crate::command::admission::AdmittedCommand;
use crate::command::faults::invalid_effect;
use crate::command::forward::{Target, effect_request, is_retried_at_leader};

impl Committer {
    /// Appends through this node's own journal; returns the offset of the effect.
    pub(crate) async fn append_locally(
        &self,
        call: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Offset, Fault> {
        let id = effect.id;
        let key = effect.key.clone();
        let pending = self.propose(call, effect)?;
        match self.wait_for_verdict(call, pending).await?.verdict {
            Verdict::Counted { offset } | Verdict::Duplicate { of: offset } => Ok(offset),
            Verdict::Invalid(rejection) => Err(invalid_effect(id, key.as_ref(), rejection)),
            Verdict::Conflict { .. } => Err(changed_meanwhile()),
        }
    }

    pub(super) async fn append_at_leader(
        &self,
        call: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Offset, Fault> {
        let mut leader_call = self.forwarder.leader_call(call);
        let appended = loop {
            match leader_call.next_target().await {
                Ok(Target::Local) => {
                    match self.append_locally(call, self.restamped(&effect)).await {
                        Err(fault) if is_retried_at_leader(&fault) => {
                            leader_call.failed_locally(&fault);
                        }
                        Err(fault) => break leader_call.conclude(fault).await,
                        Ok(offset) => break Ok(offset),
                    }
                }
                Ok(Target::Remote(leader)) => {
                    let remaining = call.until.saturating_sub(self.node.host.now());
                    call.set_in_doubt(true);
                    let request = effect_request(effect.clone(), remaining);
                    match leader_call.send(&leader, request).await {
                        Ok(Some(answer)) => break Ok(answer.offset.unwrap_or_default()),
                        Ok(None) => call.set_in_doubt(leader_call.is_in_doubt()),
                        Err(resolution) => break resolution,
                    }
                }
                Err(resolution) => break resolution,
            }
        };
        call.set_in_doubt(appended.is_err() && leader_call.is_in_doubt());
        // So that the publisher can read the event on this node.
        let offset = appended?;
        self.node.wait_applied(offset).await;
        Ok(offset)
    }

    /// The same effect under a new attempt id of this node.
    pub(crate) fn restamped(&self, effect: &Effect) -> Effect {
        let mut effect = effect.clone();
        effect.attempt = self.next_attempt(effect.id);
        effect
    }
}
