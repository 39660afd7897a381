//! The request to commit an effect that needs no handler, such as the opening of a session or a published event.
//!
//! For such an effect, the leader does not check that the sender's state was current. A handler's effect needs that
//! check, so it must not arrive this way. Decoding therefore rejects conditions and records that only a handler may
//! produce.

use std::time::Duration;

use bytes::Bytes;
use catga_engine::{Directive, Effect, Entry};
use catga_vocabulary::{Condition, StreamName};

use super::{ReadRequestError, malformed};
use crate::command::forward::wire::{Body, encode};
use crate::command::people::keys::is_of_person;
use crate::command::releases::is_registration;

/// Encodes the request to commit `effect`, which needs no handler.
pub(crate) fn effect_request(effect: Effect, remaining: Duration) -> Bytes {
    let entry = Entry { effects: vec![effect], ..Entry::default() };
    encode(Body::Effect(entry.encode()), remaining)
}

/// Decodes the only effect of `entry`, and checks that the effect needs no handler.
pub(super) fn read_effect(entry: &Bytes) -> Result<Effect, ReadRequestError> {
    let entry = Entry::decode(entry).map_err(malformed)?;
    let [effect] = <[Effect; 1]>::try_from(entry.effects)
        .map_err(|effects| malformed(format!("it has {} effects, not one", effects.len())))?;

    let opens_session = match &effect.directive {
        None => false,
        Some(Directive::OpenSession { .. }) => true,
        Some(Directive::RaiseEngine { .. } | Directive::CloseSession { .. }) => {
            return Err(malformed(
                "its directive raises the engine version or closes a session, which only the leader may propose",
            ));
        }
    };
    if needs_handler(&effect) || (opens_session && !effect.events.is_empty()) {
        return Err(malformed(
            "its effect has conditions, records or events that only a handler may produce",
        ));
    }
    Ok(effect)
}

/// True if `effect` has a condition or a record that only a handler may produce.
fn needs_handler(effect: &Effect) -> bool {
    if !effect.conditions.iter().all(|condition| is_allowed_condition(effect, condition)) {
        return true;
    }
    !effect.records.iter().all(|record| {
        is_of_person(record) || is_of_background_work(&record.key) || is_registration(&record.key)
    })
}

fn is_allowed_condition(effect: &Effect, condition: &Condition) -> bool {
    match condition {
        // Allowed on a stream that the effect appends to: the stream must be new, or at an expected version.
        Condition::StreamAbsent { stream } | Condition::StreamAt { stream, .. }
            if effect.events.iter().any(|event| event.stream == *stream) =>
        {
            true
        }
        Condition::RecordAt { key, .. } | Condition::StreamAbsent { stream: key } => {
            is_of_background_work(key)
        }
        _ => false,
    }
}

/// True for the records and streams of work items and subscribers, which a follower may write without a handler.
///
/// A new kind of record belongs below `catga.agenda/`.
fn is_of_background_work(key: &StreamName) -> bool {
    let kind_and_rest = key.as_str().strip_prefix("catga.").and_then(|rest| rest.split_once('/'));
    matches!(
        kind_and_rest,
        Some(("agenda" | "saga" | "saga-cancel" | "schedule" | "send" | "subscriber" | "wait", _))
    )
}
