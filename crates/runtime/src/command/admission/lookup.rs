use std::time::Duration;

use catga_core::{Fault, Offset};
use catga_engine::Lookup;
use catga_journal::RecordedOutcome;

use crate::command::admission::in_flight::{
    CommandIdentity, FINISHED, InFlightGuard, Registration,
};
use crate::command::commit::{AdmittedCommand, Committer, InspectPayload};
use crate::command::faults::{expired, in_doubt, keys_exhausted, mismatch};

/// The result of looking up a command that may be a retry.
pub(crate) enum CommandLookup {
    /// Its answer is recorded.
    Recorded(Offset, RecordedOutcome),
    /// It is new; concurrent retries wait until the guard is dropped.
    Run(InFlightGuard),
}

impl Committer {
    /// Looks for a recorded answer to the command. Waits first while an earlier attempt runs.
    pub(crate) async fn look_up(
        &self,
        call: &AdmittedCommand<'_>,
        inspect: InspectPayload<'_>,
    ) -> Result<CommandLookup, Fault> {
        let identity = match &call.key {
            Some(key) => CommandIdentity::Key(key.clone()),
            None => CommandIdentity::Id(call.id),
        };
        let guard = loop {
            match self.in_flight.register(&identity, call.hashes.digest) {
                Registration::Registered(guard) => break guard,
                Registration::Mismatch => return Err(mismatch(call.id, call.key.as_ref())),
                Registration::Wait(finished) => {
                    let wait = self.deadlines.by(call.until, finished.reach(FINISHED));
                    if wait.await.is_err() {
                        return Err(in_doubt("an earlier attempt of the command has not ended"));
                    }
                }
            }
        };
        let offset = match self.journal.lookup(call.id, call.key.as_ref(), call.hashes.exact) {
            Lookup::New => {
                if call.key.is_some() {
                    let (keys, most) = (self.journal.keys(), self.limits.keys);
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
        Ok(CommandLookup::Recorded(offset, self.outcome(offset).await?))
    }
}
