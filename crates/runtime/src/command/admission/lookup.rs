//! Finds out whether a command is a retry, and returns the recorded answer if it is.
//!
//! The journal remembers each recorded command by its message id and its idempotency key, together with hashes of its
//! payload. A call with a known id or key and the same payload gets the recorded answer, and its handler does not run
//! again. A call with a different payload fails with `payload-mismatch`. Its outcome is unknown if the hashes cannot
//! rule out that it is a retry.

use std::time::Duration;

use catga_engine::{IdempotencyKey, Lookup};
use catga_journal::RecordedOutcome;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{Context, Fault, FaultCode, MessageId, Offset, Outcome, StreamName};

use super::call_context::{idempotency_key, owner_and_command, scoped_key};
use super::former_keys::{check_sender_known, is_former, is_former_saga};
use super::in_flight::{CommandIdentity, FINISHED, InFlightGuard, Registration};
use super::payload_hashes::{Comparison, SAGA_DIGEST};
use super::saga_keys::used_before;
use super::stored_shapes::stored_shapes;
use super::{Admission, AdmittedCommand, PayloadHashes, Rehash, Rehashed};
use crate::command::faults::{
    ambiguous_payload, expired, in_doubt, keys_exhausted, mismatch, ran_as_other_command,
};
use crate::command::jobs::ids::saga_stream;

/// The result of looking up a command that may be a retry.
pub(crate) enum CommandLookup {
    /// The command is a retry, and its answer is recorded at this offset.
    Recorded(Offset, RecordedOutcome),
    /// The command is not recorded, so its handler must run. Concurrent retries wait until the guard is dropped.
    Run(InFlightGuard),
}

impl Admission {
    /// Looks for a recorded answer to the command. If an earlier attempt still runs on this node, waits for it first.
    ///
    /// # Errors
    /// When the id or key belongs to a different command, the id has expired, or the earlier attempt outlasts the
    /// deadline. Also when the key has already begun a saga, a new key would exceed `limits.keys`, or a read fails.
    pub(crate) async fn look_up(
        &self,
        call: &AdmittedCommand<'_>,
        rehash: Rehash<'_>,
    ) -> Result<CommandLookup, Fault> {
        let identity = CommandIdentity::of(self.secrets.of_process, call.key.as_ref(), call.id);
        let guard = loop {
            match self.in_flight.register(identity, call.hashes) {
                // No other attempt runs here, and none can begin while the guard lives.
                Registration::Registered(guard) => break guard,
                // A different command is using the id or key.
                Registration::Mismatch => return Err(mismatch(call.id, call.key.as_ref())),
                // After the wait, another waiting retry may register first, so the loop repeats.
                Registration::Wait(finished) => {
                    let wait = self.node.deadlines.by(call.until, finished.reach(FINISHED));
                    if wait.await.is_err() {
                        // The deadline has passed, and the earlier attempt may still commit.
                        return Err(in_doubt("an earlier attempt of the command has not ended"));
                    }
                }
            }
        };

        let exact = call.recorded_hashes().exact;
        let offset = match self.node.journal.lookup(call.id, call.key.as_ref(), exact) {
            Lookup::New => {
                if let Some(key) = &call.key {
                    if self.saga_keys.may_have(key) {
                        Box::pin(self.saga_keys.admit_tx(&*self.node.journal, key)).await?;
                    }
                    self.check_room_for_key()?;
                }
                return Ok(CommandLookup::Run(guard));
            }
            Lookup::Known { offset } => offset,
            // Different bytes may still encode the same command.
            Lookup::PayloadMismatch => Box::pin(self.same_command(call, rehash)).await?,
            Lookup::Expired => return Err(expired(call.id)),
        };
        Ok(CommandLookup::Recorded(offset, self.node.outcome(offset).await?))
    }

    /// Fails if the journal already remembers as many idempotency keys as `limits.keys` allows.
    fn check_room_for_key(&self) -> Result<(), Fault> {
        let keys = self.node.journal.keys();
        let limit = self.node.limits.keys;
        if !keys.have_room(limit) {
            return Err(keys_exhausted(limit, Duration::from_millis(keys.next_expiry_ms)));
        }
        Ok(())
    }

    /// Checks that `call` is the command that is recorded under its id or key, although the exact hashes differ.
    /// Returns the offset of the recorded effect.
    ///
    /// # Errors
    /// When a different command is or may be recorded under the id or key, or the record cannot be read.
    pub(crate) async fn same_command(
        &self,
        call: &AdmittedCommand<'_>,
        rehash: Rehash<'_>,
    ) -> Result<Offset, Fault> {
        let key = call.key.as_ref();
        // If a read fails, this command may be the recorded one, so its outcome is unknown.
        let with_unknown_outcome = |fault: Fault| fault.with_outcome(Outcome::Unknown);
        let recorded = self.node.journal.recorded(call.id, key).await;
        let Some((offset, digest)) = recorded.map_err(with_unknown_outcome)? else {
            return Err(ambiguous_payload(call.id, key));
        };
        // Only the message of an inbox has a key among work items, and its digest is a plain hash of that message.
        if call.joined.is_some() {
            let is_same = call.hashes.digest == digest;
            return if is_same { Ok(offset) } else { Err(mismatch(call.id, key)) };
        }
        if let Some(key) = key
            && digest == SAGA_DIGEST
        {
            return Err(used_before(key, "Saga"));
        }

        let compared = self.compare(call.id, key, call.hashes, digest, rehash).await;
        match compared.map_err(with_unknown_outcome)? {
            Comparison::Same => Ok(offset),
            Comparison::Different => Err(mismatch(call.id, key)),
            Comparison::OtherCommand => Err(ran_as_other_command()),
            Comparison::Unknown => Err(ambiguous_payload(call.id, key)),
        }
    }

    /// The offset of the effect under `key`, if it has served the HTTP request with this `digest`.
    pub(crate) async fn find_request(
        &self,
        key: &IdempotencyKey,
        digest: u64,
    ) -> Result<Option<Offset>, Fault> {
        let recorded = self.node.journal.recorded(MessageId::default(), Some(key)).await?;
        let Some((offset, recorded)) = recorded else { return Ok(None) };
        let secret = self.secrets.for_hashes().await?;
        let mut forms = PayloadHashes::of_digest(digest).plain_and_keyed(secret);
        Ok(forms.any(|form| form.digest == recorded).then_some(offset))
    }

    /// Compares a command whose caller has computed the hashes `sent` with the one that is recorded under `id` or `key`.
    /// `digest` is the recorded one.
    pub(super) async fn compare(
        &self,
        id: MessageId,
        key: Option<&IdempotencyKey>,
        sent: PayloadHashes,
        digest: u64,
        rehash: Rehash<'_>,
    ) -> Result<Comparison, Fault> {
        let secret = self.secrets.for_hashes().await?;
        let has_exact =
            |exact| matches!(self.node.journal.lookup(id, key, exact), Lookup::Known { .. });
        let is_recorded = |hashes: PayloadHashes| {
            let mut forms = hashes.plain_and_keyed(secret);
            forms.any(|form| has_exact(form.exact) || form.compare(digest) == Comparison::Same)
        };
        let is_recorded_otherwise = |Rehashed { hashes, former }: &Rehashed| {
            is_recorded(hashes.in_build(self.build))
                || former.are_recorded(secret, digest, has_exact)
        };
        if is_recorded(sent) {
            return Ok(Comparison::Same);
        }
        let shapes = match key {
            Some(key) => stored_shapes(&*self.node.journal, owner_and_command(key).1).await?,
            None => Vec::new(),
        };
        if rehash(&shapes).iter().any(is_recorded_otherwise) {
            return Ok(Comparison::Same);
        }

        let mut comparisons = sent.plain_and_keyed(secret).map(|form| form.compare(digest));
        let definite = comparisons.find(|comparison| *comparison != Comparison::Unknown);
        Ok(definite.unwrap_or(Comparison::Unknown))
    }

    /// The key under which the call of the command `name` is recorded, or will be. It may be one of the
    /// [former keys](super::former_keys).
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
                check_sender_known(context)?;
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
            if !is_former(journal, offset).await.map_err(in_doubt)? {
                return Ok(false);
            }
            let outcome = self.node.outcome(offset).await?;
            return Ok(
                context.is_former_sender(outcome.principal.as_deref(), outcome.tenant.as_deref())
            );
        }
        Ok(self.saga_keys.may_have(key)
            && is_former_saga(journal, &saga, context).await.map_err(in_doubt)?)
    }

    /// The answer that this journal has recorded for the key or the id in `context`. `None` means that the command has
    /// not run here, and may be sent to the other application. `version` is the command's version in this build.
    ///
    /// This serves a command whose handler has moved to that application, which knows neither the key nor the id.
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
                FaultCode::WrongState => ran_before_move(name),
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
            return Err(ran_before_move(name));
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
fn ran_before_move(command: &str) -> Fault {
    let message = format!(
        "`{command}` has run with this key or id before it moved to another application, and its answer is not available \
         here; check the state before you use a new key"
    );
    Fault::new(FaultCode::WrongState, message).with_outcome(Outcome::Unknown)
}
