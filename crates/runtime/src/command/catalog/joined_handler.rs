//! The trait through which a work item runs a handler that takes a `Tx`. `durable/joined.rs` implements it.
//!
//! The item *joins* its own writes to the effect of the command. For example, the record of a job is removed in the
//! same effect that has the events of the sent command.

use std::collections::BTreeMap;

use bytes::Bytes;
use catga_engine::IdempotencyKey;
use catga_host::BoxFuture;
use catga_vocabulary::{Context, Failure, Offset};

use crate::command::admission::PayloadHashes;
use crate::command::commit::JoinedWork;

/// Runs a handler that takes a `Tx` for a work item, and commits the writes of the item in the same effect.
pub(crate) trait JoinedHandler: Send + Sync + 'static {
    /// Runs the command in `payload`, and returns the offset of its effect. `key` is the command's idempotency key,
    /// such as that of an inbox's message. The hashes in it tell a retry from a different command with the same key.
    ///
    /// # Errors
    /// When no effect is known to be recorded. The effect may still be recorded afterwards.
    fn try_joined<'a>(
        &'a self,
        payload: &'a Bytes,
        context: &'a Context,
        joined: &'a JoinedWork<'a>,
        key: Option<(IdempotencyKey, PayloadHashes)>,
    ) -> BoxFuture<'a, Result<Offset, JoinedError>>;
}

/// Why a joined command has no effect: a fault, or the text of a rejection that is not recorded.
pub(crate) type JoinedError = Failure<String>;

/// The [`JoinedHandler`] of each command that has a handler with a `Tx`, by the name of the command.
pub(crate) type JoinedHandlers = BTreeMap<&'static str, Box<dyn JoinedHandler>>;
