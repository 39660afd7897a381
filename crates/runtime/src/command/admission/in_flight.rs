//! Tracks the commands that run on this node, so that a concurrent retry waits for the first attempt instead of running
//! the handler a second time.
//!
//! For example, a client times out and sends its command again while the handler still runs. The journal has no answer
//! yet, so only this table shows that the second call is a retry.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use catga_engine::IdempotencyKey;
use catga_journal::Watermark;
use catga_vocabulary::{HashKey, MessageId, Offset};
use parking_lot::Mutex;

use super::payload_hashes::{Comparison, PayloadHashes};

/// Identifies a command across its retries. It is a hash with a secret key, so no caller can forge that of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CommandIdentity(u128);

impl CommandIdentity {
    /// The identity that all attempts of a command share: its key if it has one, or else its id.
    pub(super) fn of(secret: HashKey, key: Option<&IdempotencyKey>, id: MessageId) -> Self {
        let Some(key) = key else { return Self(secret.hash([id.session.0, id.sequence])) };
        let scope = secret.hash_bytes(key.scope.as_bytes());
        Self(HashKey([scope as u64, (scope >> 64) as u64]).hash_bytes(key.key.as_bytes()))
    }
}

/// Signals that a command has ended. A command with waiting retries has a `Watermark` (a counter that tasks can wait on), which
/// advances to this value once. Despite its type, this is not a journal offset.
pub(crate) const FINISHED: Offset = Offset(1);

/// The commands that run on this node, by id or key.
///
/// A command with a new message id and no key is not tracked, since no retry of it can exist yet.
#[derive(Debug, Default)]
pub(crate) struct InFlightCommands {
    by_identity: Mutex<HashMap<CommandIdentity, InFlight>>,
}

/// The running attempt of a command.
#[derive(Debug)]
struct InFlight {
    /// Tells a retry from a different command with the same id or key.
    hashes: PayloadHashes,
    /// Reaches [`FINISHED`] when the attempt ends, which wakes the waiting retries in the order of their arrival. The
    /// first of them creates it.
    finished: Option<Arc<Watermark>>,
}

/// The result of [`InFlightCommands::register`].
#[derive(Debug)]
pub(crate) enum Registration {
    /// The command was not in flight. Run it, and drop the guard afterwards.
    Registered(InFlightGuard),
    /// An earlier attempt is in flight. Wait until the watermark reaches [`FINISHED`], and register again.
    Wait(Arc<Watermark>),
    /// A command with the same id or key but a different payload is in flight.
    Mismatch,
}

/// Keeps a command registered. Dropping the guard removes the command, and wakes the retries that wait for it.
#[derive(Debug)]
pub(crate) struct InFlightGuard {
    commands: Arc<InFlightCommands>,
    identity: CommandIdentity,
}

impl InFlightCommands {
    /// Registers a command as running, unless a command with the same `identity` already runs.
    pub(crate) fn register(
        self: &Arc<Self>,
        identity: CommandIdentity,
        hashes: PayloadHashes,
    ) -> Registration {
        let differs = |first: PayloadHashes| {
            first.exact != hashes.exact && hashes.compare(first.digest) == Comparison::Different
        };
        match self.by_identity.lock().entry(identity) {
            Entry::Occupied(first) if differs(first.get().hashes) => Registration::Mismatch,
            Entry::Occupied(first) => {
                Registration::Wait(Arc::clone(first.into_mut().finished.get_or_insert_default()))
            }
            Entry::Vacant(vacant) => {
                vacant.insert(InFlight { hashes, finished: None });
                Registration::Registered(InFlightGuard { commands: self.clone(), identity })
            }
        }
    }

    pub(crate) fn contains(&self, identity: &CommandIdentity) -> bool {
        self.by_identity.lock().contains_key(identity)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_identity.lock().len()
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        // The entry is removed first, so that a woken retry does not find it when it registers again.
        let ended = self.commands.by_identity.lock().remove(&self.identity);
        if let Some(finished) = ended.and_then(|ended| ended.finished) {
            finished.advance(FINISHED);
        }
    }
}

#[cfg(test)]
mod tests {
    use catga_vocabulary::SessionId;

    use super::*;

    #[tokio::test]
    async fn a_retry_waits_for_the_first_attempt() {
        let hashes = |payload| PayloadHashes::new(payload, 0, payload);
        let commands = Arc::new(InFlightCommands::default());
        let id = CommandIdentity::of(HashKey([1, 2]), None, MessageId::new(SessionId(1), 1));
        let Registration::Registered(first) = commands.register(id, hashes(7)) else {
            panic!("in flight")
        };
        assert!(matches!(commands.register(id, hashes(8)), Registration::Mismatch));
        let Registration::Wait(finished) = commands.register(id, hashes(7)) else {
            panic!("no wait")
        };
        assert!(finished.get() < FINISHED);
        drop(first);
        assert!(finished.reach(FINISHED).await);
        assert!(matches!(commands.register(id, hashes(8)), Registration::Registered(_)));
        assert!(commands.by_identity.lock().is_empty());
    }
}
