//! Defines the idempotency keys under which this application records the jobs of other applications. Such a job is a
//! send or a saga step of the calling application, whose command runs here.
//!
//! The engine commits only the first effect with a given key. For example, when the caller withdraws (cancels) a job,
//! the withdrawal is recorded under the job's key, so either the job or its withdrawal commits, but never both. To tell
//! them apart, an effect that does not come from a handler records a [`JobMark`] in place of its payload hash. The
//! engine therefore needs no special rule for such effects.

use catga_engine::IdempotencyKey;
use catga_vocabulary::Context;

use super::PayloadHashes;
use super::call_context::scoped_key;

/// Keys are scoped to an owner, normally the calling user. This is the owner of all job keys. The text is stored, so it
/// must not change. It cannot collide with the id of a user, since those ids have no blanks.
pub(crate) const OWNER: &str = "remote job";

/// The suffix that the key of a job gets if the caller does not wait for the job's saga to end.
pub(crate) const SENT: &str = "/sent";

/// The meaning of an effect that has the key of a job, but is not the effect of the command's handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobMark {
    /// The caller has withdrawn the job, so it must never run.
    Withdrawn = 1,
    /// The effect begins the saga of the job.
    SagaBegun = 2,
    /// A handler without a `Tx` may have run. Its answer is recorded under a second key.
    HandlerBegun = 3,
    /// The job has failed with a fault that no retry can change. The recorded answer is the code of that fault.
    Failed = 4,
    /// The effect holds an answer that the command itself did not record, such as one from an edge layer (middleware
    /// around the whole call).
    Answered = 5,
}

impl JobMark {
    /// The reserved hashes that an effect with this mark records. The chance that a real payload hashes to one of the
    /// marks is only 3 in 10^19.
    pub(crate) fn hashes(self) -> PayloadHashes {
        PayloadHashes { exact: 0x6361_7467_612e_6a00 + self as u64, digest: 0 }
    }
}

/// True if the call runs a job of another application.
pub(crate) fn is_job(context: &Context) -> bool {
    context.key_owner.as_deref() == Some(OWNER)
}

/// The idempotency key under which the job with the caller's `key` is recorded.
pub(crate) fn job_key(command: &str, key: &str) -> IdempotencyKey {
    scoped_key(Some(OWNER), command, key.to_owned())
}
