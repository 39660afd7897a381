//! Commits the effect of an admitted call that has no `Tx`, from any node. An example is a published event.
//!
//! Such an effect is complete before it is proposed. So a follower sends the effect itself to the leader, and sends the
//! same effect again if the leader changes. All copies have the id of the call, so the engine counts at most one.

use catga_engine::{Effect, RecordedAnswer, Verdict};
use catga_journal::RecordedOutcome;
use catga_vocabulary::{Context, Fault, Offset};

use super::writes::{Writes, changed_meanwhile};
use super::{Committer, add_receipt};
use crate::command::admission::AdmittedCommand;
use crate::command::faults::invalid_effect;
use crate::command::forward::{Target, effect_request, is_retried_at_leader};

impl Committer {
    /// Commits `writes` as the effect of `call`, and returns the offset of the effect.
    ///
    /// # Errors
    /// The fault is `Contention` if a condition does not hold.
    pub(crate) async fn append_writes(
        &self,
        call: &mut AdmittedCommand<'_>,
        writes: Writes,
        context: &Context,
    ) -> Result<Offset, Fault> {
        let Writes { events, records, conditions } = writes;
        let mut effect = self.effect(call, context, RecordedAnswer::None, events, conditions);
        effect.records = records;
        add_receipt(context, &mut effect);
        self.append(call, effect).await
    }

    /// Records `answer` under the idempotency key of `call`, unless that key already has an effect.
    ///
    /// `code` is the code of the rejection, if the answer is a rejection.
    pub(crate) async fn append_answer(
        &self,
        call: &mut AdmittedCommand<'_>,
        answer: RecordedAnswer,
        code: Option<&str>,
        context: &Context,
    ) -> Result<(), Fault> {
        let mut effect = self.effect(call, context, answer, Vec::new(), Vec::new());
        if let Some(code) = code {
            effect.records.push(RecordedOutcome::code_write(code));
        }
        add_receipt(context, &mut effect);
        self.append(call, effect).await.map(drop)
    }

    /// Commits `effect`, through the leader if this node has peers. Returns the offset of the effect.
    async fn append(
        &self,
        call: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Offset, Fault> {
        let appended = if self.node.peers.is_some() {
            Box::pin(self.append_at_leader(call, effect)).await
        } else {
            self.append_locally(call, effect).await
        };
        appended.inspect_err(|fault| self.ids.check_expired(call.id, fault))
    }

    /// Commits `effect` through this node's own journal. Returns the offset of the effect.
    pub(crate) async fn append_locally(
        &self,
        call: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Offset, Fault> {
        if let Some(delay) = self.shields.wait(&effect.events, None, call.until) {
            delay.await;
        }
        let id = effect.id;
        let key = effect.key.clone();
        let pending = self.propose(call, effect)?;
        match self.wait_for_verdict(call, pending).await?.verdict {
            Verdict::Counted { offset } | Verdict::Duplicate { of: offset } => Ok(offset),
            Verdict::Invalid(rejection) => Err(invalid_effect(id, key.as_ref(), rejection)),
            Verdict::Conflict { .. } => Err(changed_meanwhile()),
        }
    }

    /// Commits `effect` at the current leader, which may be this node. Tries again at the next leader until the effect
    /// is recorded or the call has failed.
    async fn append_at_leader(
        &self,
        call: &mut AdmittedCommand<'_>,
        effect: Effect,
    ) -> Result<Offset, Fault> {
        let mut leader_call = self.forwarder.leader_call(call);
        let appended = loop {
            match leader_call.next_target().await {
                Ok(Target::Local) => {
                    match self.append_locally(call, self.restamped(&effect)).await {
                        // This node may have lost its leadership, so the loop looks for the leader again.
                        Err(fault) if is_retried_at_leader(&fault) => {
                            leader_call.failed_locally(&fault);
                        }
                        // The fault is final, unless this node finds that an earlier try has counted.
                        Err(fault) => break leader_call.conclude(fault).await.into_result(),
                        Ok(offset) => break Ok(offset),
                    }
                }
                Ok(Target::Remote(leader)) => {
                    let remaining = call.until.saturating_sub(self.node.host.now());
                    call.set_in_doubt(true);
                    let mut sent = effect.clone();
                    self.releases.catalog.complete(&mut sent);
                    let request = effect_request(sent, remaining);
                    match leader_call.send(&leader, request).await {
                        Ok(Some(answer)) => break Ok(answer.offset.unwrap_or_default()),
                        // The request must be sent again.
                        Ok(None) => call.set_in_doubt(leader_call.is_in_doubt()),
                        // No answer has arrived, but the call is over: this node has applied the effect, or the call
                        // has failed.
                        Err(resolution) => break resolution.into_result(),
                    }
                }
                // While it waited for a leader, this node has applied the effect or the call has failed.
                Err(resolution) => break resolution.into_result(),
            }
        };
        call.set_in_doubt(appended.is_err() && leader_call.is_in_doubt());
        let offset = appended?;

        // The caller must be able to read its event on this node as soon as the call returns.
        self.node.wait_applied(offset).await;
        Ok(offset)
    }

    /// Copies `effect`, and gives the copy a new attempt id of this node.
    pub(crate) fn restamped(&self, effect: &Effect) -> Effect {
        let mut effect = effect.clone();
        effect.attempt = self.next_attempt(effect.id);
        effect
    }
}
