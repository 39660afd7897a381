//! Finds the retry of a command that ran in this journal before its handler moved to another application.

use catga_core::saga::StepResult;
use catga_core::{Context, Fault, FaultCode, Outcome};
use catga_engine::Lookup;

use super::call_context::{check_tenant, idempotency_key};
use super::{Admission, PayloadHashes};

impl Admission {
    /// The answer that this journal has for the key or the id in `context`. The callee would not know either.
    pub(crate) async fn answer_before_move(
        &self,
        (name, version): (&str, u32),
        hashes: PayloadHashes,
        context: &Context,
    ) -> Result<Option<StepResult>, Fault> {
        let journal = &*self.node.journal;
        let key = idempotency_key(name, context);
        let id = context.message_id;
        if key.is_none() && id.is_none() {
            return Ok(None);
        }
        if let Some(key) = key.as_ref().filter(|key| self.saga_keys.may_have(key)) {
            self.saga_keys.admit_tx(journal, key).await.map_err(|fault| match fault.code() {
                FaultCode::WrongState => unavailable(name),
                _ => fault,
            })?;
        }
        let id = id.unwrap_or_default();
        let Some((offset, _)) = journal.recorded(id, key.as_ref()).await? else { return Ok(None) };
        let outcome = self.node.outcome(offset).await?;
        check_tenant(&self.node, name, context, outcome.tenant.as_deref())?;
        let secret = self.secrets.for_hashes().await?;
        let is_same = hashes.plain_and_keyed(secret).any(|hashes| {
            matches!(journal.lookup(id, key.as_ref(), hashes.exact), Lookup::Known { .. })
        });
        if !is_same || outcome.version.is_some_and(|it| it.handler != version) {
            return Err(unavailable(name));
        }
        Ok(Some(if outcome.refused {
            StepResult::Rejection(outcome.rejection())
        } else {
            StepResult::Reply(outcome.payload)
        }))
    }
}

fn unavailable(command: &str) -> Fault {
    let message = format!(
        "`{command}` has run with this key or id before it moved to another application, and its answer is not available \
         here; check the state before you use a new key"
    );
    Fault::new(FaultCode::WrongState, message).with_outcome(Outcome::Unknown)
}
