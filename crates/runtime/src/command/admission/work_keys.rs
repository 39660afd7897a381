//! Defines the idempotency keys under which this application records the work items of other applications. Such an item
//! is a job or a saga step of the calling application, whose command runs here.
//!
//! The engine commits only the first effect with a given key. For example, when the caller withdraws (cancels) an item,
//! the withdrawal is recorded under the item's key, so either the item or its withdrawal commits, but never both. To
//! tell them apart, an effect that does not come from a handler records a [`WorkMark`] in place of its payload hash.
//! The engine therefore needs no special rule for such effects.

use catga_engine::IdempotencyKey;
use catga_vocabulary::Context;

use super::PayloadHashes;
use super::call_context::scoped_key;

/// Keys are scoped to an owner, normally the calling user. This is the owner of all work item keys. The text is stored,
/// so it must not change. It cannot collide with the id of a user, since those ids have no blanks.
pub(crate) const OWNER: &str = "remote job";

/// The suffix that the key of a work item gets if the caller does not wait for the item's saga to end.
pub(crate) const SENT: &str = "/sent";

/// The meaning of an effect that has the key of a work item, but is not the effect of the command's handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WorkMark {
    /// The caller has withdrawn the work item, so it must never run.
    Withdrawn = 1,
    /// The effect begins the saga of the work item.
    SagaBegun = 2,
    /// A handler without a `Tx` may have run. Its answer is recorded under a second key.
    HandlerBegun = 3,
    /// The work item has failed with a fault that no retry can change. The recorded answer is the code of that fault.
    Failed = 4,
    /// The effect holds an answer that the command itself did not record, such as one from an edge layer (middleware
    /// around the whole call).
    Answered = 5,
}

impl WorkMark {
    /// The reserved hashes that an effect with this mark records. The chance that a real payload hashes to one of the
    /// marks is only 3 in 10^19.
    pub(crate) fn hashes(self) -> PayloadHashes {
        PayloadHashes { exact: 0x6361_7467_612e_6a00 + self as u64, digest: 0 }
    }
}

/// True if the call runs a work item of another application.
pub(crate) fn is_remote_work(context: &Context) -> bool {
    context.key_owner.as_deref() == Some(OWNER)
}

/// The idempotency key under which the work item with the caller's `key` is recorded.
pub(crate) fn work_key(command: &str, key: &str) -> IdempotencyKey {
    scoped_key(Some(OWNER), command, key.to_owned())
}
