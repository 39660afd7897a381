//! Recognizes the retry of a command that ran in this journal before its handler moved to another application.
//!
//! The other application knows neither the key nor the id of such a command, and would run it a second time. So this
//! application looks in its own journal before it calls the other one.

use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Context, Fault, FaultCode, Outcome};

use super::payload_hashes::Comparison;
use super::{Admission, PayloadHashes, Rehash};

impl Admission {
    /// The answer that this journal has recorded for the key or the id in `context`. `None` means that the command has
    /// not run here, and may be sent to the other application. `version` is the command's version in this build.
    ///
    /// # Errors
    /// When the key or id was used here but its answer cannot be returned, or the journal cannot be read.
    pub(crate) async fn answer_before_move(
        &self,
        name: &str,
        version: u32,
        hashes: PayloadHashes,
        rehash: Rehash<'_>,
        context: &Context,
    ) -> Result<Option<StepResult>, Fault> {
        let journal = &*self.node.journal;
        let key = self.stored_key(name, context).await?;
        let id = context.message_id;
        if key.is_none() && id.is_none() {
            return Ok(None);
        }

        // Fail if the key has begun a saga here: the command has then run, but this lookup cannot return a saga's
        // answer.
        if let Some(key) = &key
            && self.saga_keys.may_have(key)
        {
            self.saga_keys.admit_tx(journal, key).await.map_err(|fault| match fault.code() {
                FaultCode::WrongState => answer_unavailable(name),
                _ => fault,
            })?;
        }

        let id = id.unwrap_or_default();
        let Some((offset, digest)) = journal.recorded(id, key.as_ref()).await? else {
            return Ok(None);
        };
        let outcome = self.node.outcome(offset).await?;

        // The recorded answer fits only the same payload, in the same version of the command.
        // In the scope of another command, the hashes of `rehash` might match a payload of that command.
        let rehash: Rehash<'_> =
            if context.request.key_scope.is_some() { &|_shapes| Vec::new() } else { rehash };
        let hashes = self.hashes_of_call(name, hashes, context);
        let compared = self.compare(id, key.as_ref(), hashes, digest, rehash).await?;
        let has_other_version = outcome.version.is_some_and(|recorded| recorded.handler != version);
        if compared != Comparison::Same || has_other_version {
            return Err(answer_unavailable(name));
        }

        let answer = if outcome.refused {
            StepResult::Rejection(outcome.rejection())
        } else {
            StepResult::Reply(outcome.payload)
        };
        Ok(Some(answer))
    }
}

/// The fault for a command that has run here before the move, and whose answer cannot be returned.
fn answer_unavailable(command: &str) -> Fault {
    let message = format!(
        "`{command}` has run with this key or id before it moved to another application, and its answer is not available \
         here; check the state before you use a new key"
    );
    Fault::new(FaultCode::WrongState, message).with_outcome(Outcome::Unknown)
}
