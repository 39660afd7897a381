//! Finds an idempotency key that an earlier release has recorded under another owner.
//!
//! Those releases left the tenant out of the program's keys, and gave the program the keys of axum handlers and of some
//! guests. The retry of such a call must still get its answer, and no other caller may get it.

use catga_core::key_owners::OF_CLIENT;
use catga_core::{Context, Fault, FaultCode, MessageId, Offset, Outcome, StreamName};
use catga_engine::IdempotencyKey;
use catga_journal::Journal;

use super::Admission;
use super::call_context::{idempotency_key, scoped_key};
use crate::command::sends::ids::saga_stream;

impl Admission {
    /// The key under which the call of the command `name` is recorded, or will be.
    pub(super) async fn stored_key(
        &self,
        name: &str,
        context: &Context,
    ) -> Result<Option<IdempotencyKey>, Fault> {
        if let Some(key) = &context.key
            && let Some(owner) = context.former_owner_of_key()
        {
            // A node admits calls only after it has applied its own session, which follows all such effects.
            let former = scoped_key(Some(owner), name, key.to_string());
            if self.is_recorded_for(&former, saga_stream(name, key, Some(owner)), context).await? {
                check_not_of_program(context)?;
                return Ok(Some(former));
            }
        }
        Ok(idempotency_key(name, context))
    }

    async fn is_recorded_for(
        &self,
        key: &IdempotencyKey,
        saga: StreamName,
        context: &Context,
    ) -> Result<bool, Fault> {
        let journal = &*self.node.journal;
        // If a read fails, this call may be the recorded one.
        let in_doubt = |fault: Fault| fault.with_outcome(Outcome::Unknown);
        if let Some((offset, _)) =
            journal.recorded(MessageId::default(), Some(key)).await.map_err(in_doubt)?
        {
            let outcome = self.node.outcome(offset).await?;
            return Ok(
                context.is_former_sender(outcome.principal.as_deref(), outcome.tenant.as_deref())
            );
        }
        Ok(self.saga_keys.may_have(key)
            && is_former_saga(journal, &saga, context).await.map_err(in_doubt)?)
    }
}

/// True if the sender of the call with `context` has begun `saga`, which has the name of its former owner.
pub(crate) async fn is_former_saga(
    journal: &dyn Journal,
    saga: &StreamName,
    context: &Context,
) -> Result<bool, Fault> {
    let page = journal.stream_page(saga, Offset::ZERO, 1).await?;
    let Some(first) = page.events.first() else { return Ok(false) };
    Ok(context.is_former_sender(first.meta.principal.as_deref(), first.meta.tenant.as_deref()))
}

/// Refuses a client a key that is recorded as the program's. Nothing tells the client's own call from one of the program,
/// so it may neither run again nor get the answer.
pub(crate) fn check_not_of_program(context: &Context) -> Result<(), Fault> {
    if context.key_owner.as_deref() != Some(OF_CLIENT) {
        return Ok(());
    }
    let message = "a command has already run with this key, and its answer is not available; check the \
                   state before you use a new key";
    Err(Fault::new(FaultCode::WrongState, message).of_call())
}
