//! The keys under which a callee records the jobs of other applications.
//!
//! The engine counts the first effect with a key. An effect that is not that of a handler says by its payload hash what
//! it stands for, so the engine needs no rule of its own for it.

use catga_core::Context;
use catga_engine::IdempotencyKey;

use super::PayloadHashes;
use super::call_context::scoped_key;

/// The owner of all such keys. It is stored, and the id of a user has no blanks.
pub(crate) const OWNER: &str = "remote job";

/// Follows the key of a job whose caller does not wait for its saga.
pub(crate) const SENT: &str = "/sent";

/// What an effect with the key of a job stands for, if it has no answer of the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobMark {
    Withdrawn = 1,
    /// The effect begins the saga of the job.
    SagaBegun = 2,
    /// A handler without a `Tx` may have run. Its answer is recorded under a second key.
    HandlerBegun = 3,
    /// The answer is the code of a fault that no retry can change.
    Failed = 4,
    /// The answer is one that the path of a command has not recorded, such as that of an edge layer.
    Answered = 5,
}

impl JobMark {
    /// The payload hash of a command is one of these with a chance of 3 in 10^19.
    pub(crate) fn hashes(self) -> PayloadHashes {
        PayloadHashes { exact: 0x6361_7467_612e_6a00 + self as u64, digest: 0 }
    }
}

pub(crate) fn is_job(context: &Context) -> bool {
    context.key_owner.as_deref() == Some(OWNER)
}

pub(crate) fn job_key(command: &str, key: &str) -> IdempotencyKey {
    scoped_key(Some(OWNER), command, key.to_owned())
}
