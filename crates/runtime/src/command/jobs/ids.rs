//! Derives the ids of jobs, and the names of the streams of sagas. The id of a job is also the default key of the
//! saga that the job begins.
//!
//! An id is not random. It derives from the transaction's *origin*: a text that names the command, the delivery or the
//! work item that makes the job. So work that is repeated after a restore makes jobs with the same ids.
//!
//! Apart from restores, an origin can repeat in only one case. An inbox remembers the ids of broker messages for a
//! limited time, so it may run a message with the same id again. [`check_unused`] detects that case.

use catga_journal::Journal;
use catga_vocabulary::saga::CATEGORY;
use catga_vocabulary::{
    Context, EncodedCommand, Fault, FaultCode, StagedSend, StreamName, payload_hash,
};

use super::names::{WaitingJob, key};
use crate::base::context::last_event;
use crate::command::stored::{derived_key, read};

/// The prefix of the origin of a broker message.
pub(crate) const OF_MESSAGE: &str = "inbox/";

/// The code with which [`check_unused`] fails.
pub(crate) const IN_USE: FaultCode = FaultCode::PayloadMismatch;

/// The origin of the job at `index` in a transaction whose own origin is `transaction`.
///
/// It includes the hash of the payload. After a restore, a handler may send a different command at the same index, and
/// that command must get a different id.
pub(crate) fn origin_of_send(transaction: &str, index: usize, command: &EncodedCommand) -> String {
    format!("{transaction}/{index}/{:x}", payload_hash(&command.payload))
}

/// The stream of the saga that `command` begins under `key`. Keys are scoped by `principal`, so two callers with the
/// same key get different sagas.
pub(crate) fn saga_stream(command: &str, key: &str, principal: Option<&str>) -> StreamName {
    match principal.filter(|principal| !principal.is_empty()) {
        Some(principal) => StreamName::new(CATEGORY, &(command, key, principal)),
        None => StreamName::new(CATEGORY, &(command, key)),
    }
}

/// The unescaped parts of the name of a saga.
pub(crate) struct SagaParts {
    pub(crate) command: String,
    pub(crate) key: String,
    /// The caller to whom the key belongs.
    pub(crate) principal: Option<String>,
}

/// Reverses [`saga_stream`]: returns the command, the key and the principal. `name` is the stream's name without the
/// leading `catga.saga/`.
pub(crate) fn saga_parts(name: &str) -> SagaParts {
    let mut parts = name.split('/').map(|part| part.replace("%2F", "/").replace("%25", "%"));
    let command = parts.next().unwrap_or_default();
    let key = parts.next().unwrap_or_default();
    let principal = parts.next();
    SagaParts { command, key, principal }
}

/// Fails if one of the `sends` of a broker message would get an id that a waiting job or a saga already has.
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

        // Read the job first, and the saga second. A single effect removes the job and begins its saga. If the saga
        // were read first, that effect could come between the two reads, and both would find nothing.
        let waiting = read::<WaitingJob>(journal, &key(name.as_deref().unwrap_or(&id))).await?;
        let is_waiting = waiting.is_some_and(|(_, record)| record.id == id);
        if is_waiting || last_event(journal, &saga).await?.is_some() {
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
