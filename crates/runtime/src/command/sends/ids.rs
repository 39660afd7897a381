//! The ids of sends, which are also the keys of their sagas.
//!
//! They derive from the origin of their transaction, so that work which is repeated after a restore has the same ids.
//! Only the origin of a broker message can recur within one journal: an inbox remembers ids for a limited time.

use catga_core::saga::CATEGORY;
use catga_core::{Context, EncodedCommand, Fault, FaultCode, StagedSend, StreamName, payload_hash};
use catga_journal::Journal;

use super::names::{Waiting, key};
use crate::base::context::last_event;
use crate::command::stored::{derived_key, read};

/// Begins the origin of a broker message.
pub(crate) const OF_MESSAGE: &str = "inbox/";

/// The code with which [`check_unused`] fails.
pub(crate) const IN_USE: FaultCode = FaultCode::PayloadMismatch;

/// The origin of a transaction's send. It has the payload's hash: after a restore, a handler may send another command.
pub(crate) fn origin_of_send(transaction: &str, index: usize, command: &EncodedCommand) -> String {
    format!("{transaction}/{index}/{:x}", payload_hash(&command.payload))
}

/// The stream of the saga with this key.
pub(crate) fn saga_stream(command: &str, key: &str, principal: Option<&str>) -> StreamName {
    match principal.filter(|principal| !principal.is_empty()) {
        Some(principal) => StreamName::new(CATEGORY, &(command, key, principal)),
        None => StreamName::new(CATEGORY, &(command, key)),
    }
}

/// The command, the key and the principal in the name of such a stream, after its category.
pub(crate) fn saga_parts(job: &str) -> (String, String, Option<String>) {
    let mut parts = job.split('/').map(|part| part.replace("%2F", "/").replace("%25", "%"));
    (parts.next().unwrap_or_default(), parts.next().unwrap_or_default(), parts.next())
}

/// Fails if one of the `sends` of a broker message has the id of a waiting send or of a saga.
pub(crate) async fn check_unused(
    journal: &dyn Journal,
    context: &Context,
    origin: &str,
    sends: &[StagedSend],
) -> Result<(), Fault> {
    for (index, send) in sends.iter().enumerate() {
        let StagedSend::Send { command, name, .. } = send else { continue };
        let id = derived_key(&origin_of_send(origin, index, command));
        let saga = saga_stream(&command.name, &id, context.principal.as_deref());
        // In this order, since one effect removes the send and begins its saga.
        let waiting = read::<Waiting>(journal, &key(name.as_deref().unwrap_or(&id))).await?;
        if waiting.is_some_and(|(_, it)| it.id == id) || last_event(journal, &saga).await?.is_some()
        {
            let message = format!(
                "a message with the same id or offset has already sent `{}` as {id}; discard this one if it is a \
                 duplicate, or retry it if it is new",
                command.name
            );
            return Err(Fault::new(IN_USE, message));
        }
    }
    Ok(())
}
