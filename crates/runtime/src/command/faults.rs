//! The faults that the parts of the path share.

use std::time::Duration;

use catga_core::{Fault, FaultCode, MessageId, Outcome};
use catga_engine::{IdempotencyKey, InvalidEffect};

use crate::base::status::approximately;

pub(crate) fn invalid_effect(
    id: MessageId,
    key: Option<&IdempotencyKey>,
    rejection: InvalidEffect,
) -> Fault {
    match rejection {
        InvalidEffect::Expired => expired(id),
        InvalidEffect::PayloadMismatch => mismatch(id, key),
        InvalidEffect::EngineVersion => Fault::new(
            FaultCode::LogUnavailable,
            "the engine version in force does not support this effect; finish the upgrade of all \
             nodes",
        ),
    }
}

/// `next` is the time until the oldest key expires.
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

pub(crate) fn mismatch(id: MessageId, key: Option<&IdempotencyKey>) -> Fault {
    let what = named(id, key);
    Fault::new(
        FaultCode::PayloadMismatch,
        format!("{what} was used before with another payload; use a new one for a new command"),
    )
}

/// The fault for a retry that cannot be compared: no digest was recorded, and a `HashMap` has no stable encoding.
#[cold]
pub(crate) fn ambiguous_payload(id: MessageId, key: Option<&IdempotencyKey>) -> Fault {
    let what = named(id, key);
    let message = format!(
        "{what} was used before with another payload, or with the same payload in another order; \
         check the state before you send a new command"
    );
    Fault::new(FaultCode::PayloadMismatch, message).with_outcome(Outcome::Unknown)
}

fn named(id: MessageId, key: Option<&IdempotencyKey>) -> String {
    match key {
        Some(key) => format!("the key `{}`", key.key),
        None => format!("the id {id}"),
    }
}

pub(crate) fn expired(id: MessageId) -> Fault {
    Fault::new(
        FaultCode::Expired,
        format!(
            "the journal no longer remembers the id {id}, so it is unknown whether the command was \
             executed; check the state before you send a new command"
        ),
    )
}

pub(crate) fn in_doubt(why: &str) -> Fault {
    let message = format!("{why}; the command may have taken effect: retry it with the same id");
    Fault::new(FaultCode::DeadlineInDoubt, message)
}

pub(crate) fn too_late() -> Fault {
    Fault::new(
        FaultCode::DeadlineBeforeStart,
        "the deadline passed before the command was proposed; it was not executed",
    )
}

/// Names the setting if a job's command has missed its deadline, which no caller has chosen.
#[cold]
pub(crate) fn of_job(fault: Fault) -> Fault {
    if fault.code() != FaultCode::DeadlineBeforeStart {
        return fault;
    }
    let remedy = "raise `limits.deadline`, or move slow work to a handler without a `Tx`";
    Fault::new(fault.code(), format!("{}: {remedy}", fault.message()))
}

pub(crate) fn unencodable(name: &str, error: impl std::fmt::Display) -> Fault {
    Fault::internal(format!("cannot encode the command `{name}`: {error}"))
}
