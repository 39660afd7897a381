//! Finds out whether a command is a retry, and returns the recorded answer if it is.
//!
//! The journal remembers each recorded command by its message id and its idempotency key, together with hashes of its
//! payload. A call with a known id or key and the same payload gets the recorded answer, and its handler does not run
//! again. A call with a different payload fails with `payload-mismatch`.

use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, Offset, Outcome};
use catga_engine::Lookup;
use catga_journal::RecordedOutcome;

use super::in_flight::{CommandIdentity, FINISHED, InFlightGuard, Registration};
use super::payload_hashes::with_order;
use super::{Admission, AdmittedCommand, InspectPayload, PayloadForm};
use crate::command::faults::{ambiguous_payload, expired, in_doubt, keys_exhausted, mismatch};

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
        inspect: InspectPayload<'_>,
    ) -> Result<CommandLookup, Fault> {
        let identity = Arc::new(match &call.key {
            Some(key) => CommandIdentity::Key(key.clone()),
            None => CommandIdentity::Id(call.id),
        });

        let guard = loop {
            match self.in_flight.register(&identity, call.hashes.digest) {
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
            Lookup::PayloadMismatch => self.same_command(call, inspect).await?,
            Lookup::Expired => return Err(expired(call.id)),
        };
        Ok(CommandLookup::Recorded(offset, self.node.outcome(offset).await?))
    }

    /// Fails if the journal already remembers as many idempotency keys as `limits.keys` allows.
    fn check_room_for_key(&self) -> Result<(), Fault> {
        let keys = self.node.journal.keys();
        let limit = self.node.limits.keys;
        if !keys.have_room(limit) {
            return Err(keys_exhausted(limit, Duration::from_millis(keys.next_over_ms)));
        }
        Ok(())
    }

    /// Checks that `call` is the command that is recorded under its id or key, although the exact hashes differ.
    /// Returns the offset of the recorded effect.
    ///
    /// The hashes of the same command differ if its sets and maps were encoded in another order, or if another release
    /// has hashed its secret fields in another way, or has lacked one of its optional fields.
    ///
    /// # Errors
    /// When a different command is recorded under the id or key, or the record cannot be read.
    pub(crate) async fn same_command(
        &self,
        call: &AdmittedCommand<'_>,
        inspect: InspectPayload<'_>,
    ) -> Result<Offset, Fault> {
        let journal = &*self.node.journal;
        let key = call.key.as_ref();
        // If a read fails, this command may be the recorded one, so its outcome is unknown.
        let with_unknown_outcome = |fault: Fault| fault.with_outcome(Outcome::Unknown);
        let Some((offset, recorded_digest)) =
            journal.recorded(call.id, key).await.map_err(with_unknown_outcome)?
        else {
            return Err(mismatch(call.id, key));
        };
        let secret = Box::pin(self.secrets.for_hashes()).await.map_err(with_unknown_outcome)?;

        let is_recorded = |form: &PayloadForm| {
            form.hashes.plain_and_keyed(secret).any(|hashes| {
                let has_same_bytes =
                    matches!(journal.lookup(call.id, key, hashes.exact), Lookup::Known { .. });
                let ordered_digests = form.orders.map(|order| with_order(hashes.digest, order));
                has_same_bytes
                    || ordered_digests.contains(&recorded_digest)
                    // The oldest effects have the digest alone, without a hash of the element order.
                    || hashes.digest == recorded_digest
            })
        };

        let shape = inspect();
        let as_sent = PayloadForm { hashes: call.hashes, orders: shape.orders };
        if is_recorded(&as_sent) || shape.other_forms.iter().any(is_recorded) {
            Ok(offset)
        } else if recorded_digest == 0 && shape.has_unordered_data {
            // The effect was recorded without a digest (a hash that ignores the order of elements). There is no way to
            // tell a different command from the same one with its sets and maps in another order.
            Err(ambiguous_payload(call.id, key))
        } else {
            Err(mismatch(call.id, key))
        }
    }
}
