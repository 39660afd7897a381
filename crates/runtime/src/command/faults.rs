//! Builds the faults that several steps of a command's path return, so that each case has one code and one wording.
//!
//! Each message tells the caller what to do next, such as whether a retry must keep its id.

use std::time::Duration;

use catga_engine::{IdempotencyKey, InvalidEffect};
use catga_vocabulary::{Fault, FaultCode, MessageId, Outcome};

use crate::base::status::approximately;

/// The fault for a command whose effect the engine has found invalid. `id` and `key` identify the command.
pub(crate) fn invalid_effect(
    id: MessageId,
    key: Option<&IdempotencyKey>,
    invalid: InvalidEffect,
) -> Fault {
    match invalid {
        InvalidEffect::Expired => expired(id),
        InvalidEffect::PayloadMismatch => mismatch(id, key),
        InvalidEffect::EngineVersion => Fault::new(
            FaultCode::LogUnavailable,
            "the engine version in force does not support this effect; finish the upgrade of all \
             nodes",
        ),
    }
}

/// The fault for a new idempotency key, when the journal is already at its limit of `most` keys. `next` is the time
/// until the oldest key expires.
pub(crate) fn keys_exhausted(most: usize, next: Duration) -> Fault {
    Fault::new(
        FaultCode::KeysExhausted,
        format!(
            "all {most} idempotency keys (`limits.keys`) are in use; the oldest expires in {}: try \
             again then, or raise the limit on every node",
            approximately(next)
        ),
    )
    .with_retry_after(next)
}

/// The fault for a command whose id or key was used before by a different command.
pub(crate) fn mismatch(id: MessageId, key: Option<&IdempotencyKey>) -> Fault {
    let what = key_or_id(id, key);
    Fault::new(
        FaultCode::PayloadMismatch,
        format!("{what} was used before with another payload; use a new one for a new command"),
    )
}

/// The fault for a command that may or may not be a retry. Its hashes differ from the recorded ones, but perhaps only
/// because another release has computed those.
#[cold]
pub(crate) fn ambiguous_payload(id: MessageId, key: Option<&IdempotencyKey>) -> Fault {
    let what = key_or_id(id, key);
    let message = format!(
        "{what} was used before with another payload, or with this command in the form of another \
         release or route; check the state before you send a new command"
    );
    Fault::new(FaultCode::PayloadMismatch, message).with_outcome(Outcome::Unknown)
}

/// The fault for the retry of an HTTP request that another command has served.
#[cold]
pub(crate) fn ran_as_other_command() -> Fault {
    let message = "a request with this key has already run as another command, in another release, and its \
                   answer is not available here; check the state before you use a new key";
    Fault::new(FaultCode::WrongState, message)
}

/// Names a command in a message: by its idempotency key if it has one, and otherwise by its id.
fn key_or_id(id: MessageId, key: Option<&IdempotencyKey>) -> String {
    match key {
        Some(key) => format!("the key `{}`", key.key),
        None => format!("the id {id}"),
    }
}

/// The fault for a retry that comes after the journal has forgotten its id.
pub(crate) fn expired(id: MessageId) -> Fault {
    Fault::new(
        FaultCode::Expired,
        format!(
            "the journal no longer remembers the id {id}, so it is unknown whether the command was \
             executed; check the state before you send a new command"
        ),
    )
}

/// The fault for a command whose deadline has passed while an attempt may still commit.
pub(crate) fn in_doubt(why: &str) -> Fault {
    let message = format!(
        "{why}; the command may have taken effect: retry it with the same id or key \
         (`Idempotency-Key` over HTTP)"
    );
    Fault::new(FaultCode::DeadlineInDoubt, message)
}

/// The fault for a command whose deadline has passed before its effect was proposed.
pub(crate) fn too_late() -> Fault {
    Fault::new(
        FaultCode::DeadlineBeforeStart,
        "the deadline passed before the command was proposed; it was not executed",
    )
}

/// Adds advice to the fault if a work item's command has missed its deadline. The advice names `limits.deadline`, since
/// an item's deadline comes from that setting and not from a caller. Any other fault is returned as it is.
#[cold]
pub(crate) fn with_remedy_for_work(fault: Fault) -> Fault {
    if fault.code() != FaultCode::DeadlineBeforeStart {
        return fault;
    }
    let remedy = "raise `limits.deadline`, or move slow work to a handler without a `Tx`";
    Fault::new(fault.code(), format!("{}: {remedy}", fault.message()))
}

/// The fault for a command with a password, whose reply the journal would record.
#[cold]
pub(crate) fn secret_reply(name: &str) -> Fault {
    Fault::internal(format!(
        "`{name}` has a `Password` and its handler takes a `Tx`, so a retry with any password would get its \
         recorded reply; reply `()`, or handle it without a `Tx`, or add `public_reply` to its \
         `#[command(…)]` if the reply is no secret"
    ))
}

pub(crate) fn unencodable(name: &str, error: impl std::fmt::Display) -> Fault {
    Fault::internal(format!("cannot encode the command `{name}`: {error}"))
}
