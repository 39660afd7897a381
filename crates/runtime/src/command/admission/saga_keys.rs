//! Keeps a command with an idempotency key from running twice after a release has changed its handler from `Tx` to
//! `Saga`, or back.
//!
//! The two kinds of handler store their keys in different places. The engine remembers the key of a transaction, while
//! the key of a saga is part of the name of the saga's stream. So a new saga asks the engine whether it knows the key,
//! and a new transaction checks whether the saga's stream exists. If both run at the same moment, each check may miss
//! the other. So in a cluster the first effect of a saga has the key too, and the engine commits only one of them.
//!
//! Most commands never begin a saga, and should not pay for reading that stream. So the first time that a command
//! begins a saga with an idempotency key, it writes an empty *marker record*, `catga.agenda/keyed/COMMAND`. A
//! transaction checks for the stream only if the marker exists.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use catga_engine::{Effect, IdempotencyKey};
use catga_journal::{Journal, RecordWatch};
use catga_vocabulary::saga::CATEGORY;
use catga_vocabulary::{Condition, Fault, FaultCode, MessageId, StreamName};
use parking_lot::Mutex;

use super::call_context::owner_and_command;
use super::payload_hashes::SAGA_DIGEST;
use crate::base::context::last_event;
use crate::command::commit::Writes;
use crate::command::handled;
use crate::command::jobs::ids::saga_stream;

/// Remembers the commands that have no marker record, so that their transactions need not read the journal.
#[derive(Debug, Default)]
pub(crate) struct SagaKeys {
    /// The commands whose marker record was absent when it was read. Each has a watch that reports a later write.
    unmarked: Mutex<BTreeMap<String, Arc<RecordWatch>>>,
}

impl SagaKeys {
    /// True if `key` may have begun a saga. False if its command is known never to have begun a saga with any key.
    ///
    /// This check neither reads the journal nor allocates.
    pub(super) fn may_have(&self, key: &IdempotencyKey) -> bool {
        let (_, command) = owner_and_command(key);
        let mut unmarked = self.unmarked.lock();
        let is_still_unmarked =
            unmarked.get(command).is_some_and(|watch| watch.take_lowest().is_none());
        if is_still_unmarked {
            return false;
        }

        // Remove the entry: its watch reports a write only once, so the next call would take the command for unmarked.
        unmarked.remove(command);
        true
    }

    /// Refuses a transaction whose key has begun a saga.
    pub(super) async fn admit_tx(
        &self,
        journal: &dyn Journal,
        key: &IdempotencyKey,
    ) -> Result<(), Fault> {
        let (_, command) = owner_and_command(key);
        let marker = marker_of(command);
        // The watch begins before the read, so that no write between the two is missed.
        let watch = journal.watch_records(marker.as_str());
        if journal.record(&marker).await?.is_none() {
            self.unmarked.lock().insert(command.to_owned(), watch);
            return Ok(());
        }

        for saga in saga_streams_of(key) {
            if last_event(journal, &saga).await?.is_some() {
                return Err(used_before(key, "Saga"));
            }
        }
        Ok(())
    }

    /// Adds conditions to the effect of a transaction, so that it fails if `key` began a saga while the handler ran.
    pub(crate) fn guard(&self, key: &IdempotencyKey, effect: &mut Effect) {
        if self.may_have(key) {
            let no_saga = saga_streams_of(key).map(|stream| Condition::StreamAbsent { stream });
            effect.conditions.extend(no_saga);
        }
    }
}

/// Refuses to begin a saga of `command` if a `Tx` handler has already recorded its idempotency key.
///
/// Returns the writes to add to the first effect of the saga. If the command has no marker record yet, they create it,
/// along with the [`handled`] record, which says that the command has had an effect in this journal.
pub(crate) async fn admit_saga(
    journal: &dyn Journal,
    command: &str,
    key: &IdempotencyKey,
) -> Result<Writes, Fault> {
    let recorded = journal.recorded(MessageId::default(), Some(key)).await?;
    if recorded.is_some_and(|(_offset, digest)| digest != SAGA_DIGEST) {
        return Err(used_before(key, "Tx"));
    }

    let marker = marker_of(command);
    let mut writes = Writes::default();
    if journal.record(&marker).await?.is_none() {
        writes.put(marker, Bytes::new());
        writes.put(handled::key(command), Bytes::new());
    }
    Ok(writes)
}

/// The key of the marker record of `command`.
fn marker_of(command: &str) -> StreamName {
    StreamName::from_stored(["catga.agenda/keyed/", command].concat())
}

/// The possible stream names of a saga that began with `key`.
///
/// There is one name if the key has an owner (the caller to which it is scoped), and there are two otherwise. That is
/// because a stream name distinguishes an empty principal from no principal, while a key's scope does not.
fn saga_streams_of(key: &IdempotencyKey) -> impl Iterator<Item = StreamName> {
    let (owner, command) = owner_and_command(key);
    let key = key.key.as_str();
    let with_empty_principal =
        owner.is_empty().then(|| StreamName::new(CATEGORY, &(command, key, "")));
    with_empty_principal.into_iter().chain([saga_stream(command, key, Some(owner))])
}

/// The fault for a key that the other kind of handler has used. `scope` names that kind: `Tx` or `Saga`.
pub(crate) fn used_before(key: &IdempotencyKey, scope: &str) -> Fault {
    let (_, command) = owner_and_command(key);
    let message = format!(
        "`{command}` has already run with this key, in a release whose handler takes a `{scope}`, and its answer is \
         not available here; check the state before you use a new key"
    );
    Fault::new(FaultCode::WrongState, message)
}
