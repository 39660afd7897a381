use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use catga_core::{MessageId, Offset};
use catga_engine::IdempotencyKey;
use catga_journal::Watermark;
use parking_lot::Mutex;

/// Identifies a command across its retries.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum CommandIdentity {
    Id(MessageId),
    Key(IdempotencyKey),
}

/// The value of a command's watermark once it has finished.
pub(crate) const FINISHED: Offset = Offset(1);

/// Tracks the commands that this node runs, so that a concurrent retry waits for the first attempt
/// instead of running the handler again.
///
/// A command with a new message id is not tracked: no retry can exist yet.
#[derive(Debug, Default)]
pub(crate) struct InFlightCommands {
    by_identity: Mutex<HashMap<Arc<CommandIdentity>, InFlight>>,
}

#[derive(Debug)]
struct InFlight {
    payload_digest: u64,
    /// Wakes the waiting retries in the order in which they came.
    finished: Arc<Watermark>,
}

/// The result of [`InFlightCommands::register`].
#[derive(Debug)]
pub(crate) enum Registration {
    /// The command was not in flight: run it and drop the guard afterwards.
    Registered(InFlightGuard),
    /// The command is in flight: wait until it has [`FINISHED`] and register again.
    Wait(Arc<Watermark>),
    /// A command with the same id or key and another payload is in flight.
    Mismatch,
}

/// Removes the command from the in-flight commands when dropped.
#[derive(Debug)]
pub(crate) struct InFlightGuard {
    commands: Arc<InFlightCommands>,
    identity: Arc<CommandIdentity>,
    finished: Arc<Watermark>,
}

impl InFlightCommands {
    pub(crate) fn register(
        self: &Arc<Self>,
        identity: &Arc<CommandIdentity>,
        payload_digest: u64,
    ) -> Registration {
        match self.by_identity.lock().entry(identity.clone()) {
            Entry::Occupied(first) if first.get().payload_digest != payload_digest => {
                Registration::Mismatch
            }
            Entry::Occupied(first) => Registration::Wait(first.get().finished.clone()),
            Entry::Vacant(vacant) => {
                let finished = Arc::<Watermark>::default();
                vacant.insert(InFlight { payload_digest, finished: finished.clone() });
                let commands = self.clone();
                let identity = identity.clone();
                Registration::Registered(InFlightGuard { commands, identity, finished })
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
        self.commands.by_identity.lock().remove(&self.identity);
        self.finished.advance(FINISHED);
    }
}

#[cfg(test)]
mod tests {
    use catga_core::SessionId;

    use super::*;

    #[tokio::test]
    async fn a_retry_waits_for_the_first_attempt() {
        let commands = Arc::new(InFlightCommands::default());
        let id = Arc::new(CommandIdentity::Id(MessageId::new(SessionId(1), 1)));
        let Registration::Registered(first) = commands.register(&id, 7) else {
            panic!("in flight")
        };
        assert!(matches!(commands.register(&id, 8), Registration::Mismatch));
        let Registration::Wait(finished) = commands.register(&id, 7) else { panic!("no wait") };
        assert!(finished.get() < FINISHED);
        drop(first);
        assert!(finished.reach(FINISHED).await);
        assert!(matches!(commands.register(&id, 8), Registration::Registered(_)));
        assert!(commands.by_identity.lock().is_empty());
    }
}
