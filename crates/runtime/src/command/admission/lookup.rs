use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, Offset, Outcome};
use catga_engine::Lookup;
use catga_journal::RecordedOutcome;

use crate::command::admission::in_flight::{
    CommandIdentity, FINISHED, InFlightGuard, Registration,
};
use crate::command::admission::payload_hashes::with_order;
use crate::command::admission::{Admission, AdmittedCommand, InspectPayload};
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
        let offset = match self.node.journal.lookup(call.id, call.key.as_ref(), call.hashes.exact) {
            Lookup::New => {
                if let Some(key) = &call.key {
                    if self.saga_keys.may_have(key) {
                        Box::pin(self.saga_keys.admit_tx(&*self.node.journal, key)).await?;
                    }
                    let (keys, most) = (self.node.journal.keys(), self.node.limits.keys);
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

    /// The offset at which the command is recorded with a payload that differs only in the order of its sets and maps.
    ///
    /// # Errors
    /// When another command is recorded under the id or key, or the record cannot be read.
    pub(crate) async fn same_command(
        &self,
        call: &AdmittedCommand<'_>,
        inspect: InspectPayload<'_>,
    ) -> Result<Offset, Fault> {
        let recorded = self.node.journal.recorded(call.id, call.key.as_ref()).await;
        match recorded.map_err(|fault| fault.with_outcome(Outcome::Unknown))? {
            // The command has no tuples and lists, or an earlier build has recorded it.
            Some((offset, digest)) if digest == call.hashes.digest => Ok(offset),
            // Recorded without a digest.
            Some((_, 0)) if inspect().has_unordered_data => {
                Err(ambiguous_payload(call.id, call.key.as_ref()))
            }
            Some((offset, digest))
                if inspect()
                    .orders
                    .map(|it| with_order(call.hashes.digest, it))
                    .contains(&digest) =>
            {
                Ok(offset)
            }
            _ => Err(mismatch(call.id, call.key.as_ref())),
        }
    }
}
