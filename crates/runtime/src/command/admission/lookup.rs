use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, Offset, Outcome};
use catga_engine::Lookup;
use catga_journal::RecordedOutcome;

use crate::command::admission::in_flight::{
    CommandIdentity, FINISHED, InFlightGuard, Registration,
};
use crate::command::admission::payload_hashes::with_order;
use crate::command::admission::{Admission, AdmittedCommand, InspectPayload, PayloadForm};
use crate::command::faults::{ambiguous_payload, expired, in_doubt, keys_exhausted, mismatch};

/// The result of looking up a command that may be a retry.
pub(crate) enum CommandLookup {
    /// Its answer is recorded.
    Recorded(Offset, RecordedOutcome),
    /// It is new; concurrent retries wait until the guard is dropped.
    Run(InFlightGuard),
}

impl Admission {
    /// Looks for a recorded answer to the command. Waits first while an earlier attempt runs.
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
                Registration::Registered(guard) => break guard,
                Registration::Mismatch => return Err(mismatch(call.id, call.key.as_ref())),
                Registration::Wait(finished) => {
                    let wait = self.node.deadlines.by(call.until, finished.reach(FINISHED));
                    if wait.await.is_err() {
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
                    let keys = self.node.journal.keys();
                    let most = self.node.limits.keys;
                    if !keys.have_room(most) {
                        return Err(keys_exhausted(most, Duration::from_millis(keys.next_over_ms)));
                    }
                }
                return Ok(CommandLookup::Run(guard));
            }
            Lookup::Known { offset } => offset,
            Lookup::PayloadMismatch => self.same_command(call, inspect).await?,
            Lookup::Expired => return Err(expired(call.id)),
        };
        Ok(CommandLookup::Recorded(offset, self.node.outcome(offset).await?))
    }

    /// The offset at which the command is recorded with other hashes: its sets and maps had another order, or another
    /// release has hashed its secret fields in another way.
    ///
    /// # Errors
    /// When another command is recorded under the id or key, or the record cannot be read.
    pub(crate) async fn same_command(
        &self,
        call: &AdmittedCommand<'_>,
        inspect: InspectPayload<'_>,
    ) -> Result<Offset, Fault> {
        let journal = &*self.node.journal;
        let key = call.key.as_ref();
        let unknown = |fault: Fault| fault.with_outcome(Outcome::Unknown);
        let Some((offset, digest)) = journal.recorded(call.id, key).await.map_err(unknown)? else {
            return Err(mismatch(call.id, key));
        };
        let secret = Box::pin(self.secrets.for_hashes()).await.map_err(unknown)?;
        let is_recorded = |form: &PayloadForm| {
            form.hashes.plain_and_keyed(secret).any(|hashes| {
                let has_same_bytes =
                    matches!(journal.lookup(call.id, key, hashes.exact), Lookup::Known { .. });
                let ordered_digests = form.orders.map(|order| with_order(hashes.digest, order));
                // The earliest builds have recorded the digest without any order.
                has_same_bytes || ordered_digests.contains(&digest) || hashes.digest == digest
            })
        };
        let shape = inspect();
        let as_sent = PayloadForm { hashes: call.hashes, orders: shape.orders };
        if is_recorded(&as_sent) || shape.password_forms.iter().any(is_recorded) {
            Ok(offset)
        } else if digest == 0 && shape.has_unordered_data {
            // Recorded without a digest.
            Err(ambiguous_payload(call.id, key))
        } else {
            Err(mismatch(call.id, key))
        }
    }
}
