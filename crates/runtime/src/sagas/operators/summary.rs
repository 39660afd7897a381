//! Summarizes a saga from its name and its record alone, so that a list of sagas need not read their events.
//!
//! The summary of a *blocked* (paused or stuck) or failing saga also has the id of its [group](super::search). That id
//! is a hash of the command, the state, the code of the error, and the text of the error without the parts that differ
//! between sagas.

use catga_vocabulary::Timestamp;
use xxhash_rust::xxh3::xxh3_64;

use crate::base::error_pattern::pattern;
use crate::base::error_texts::ErrorTexts;
use crate::base::stored_texts::{self, NameInReason};
use crate::command::jobs::ids::{SagaParts, saga_parts};
use crate::sagas::{FailedAttempts, PREFIX, SagaId, SagaName, SagaRecord, SagaState, SagaSummary};

/// The saga whose events are in `stream`; `None` if that is not the stream of a saga.
pub fn saga_of_stream(stream: &str) -> Option<SagaName> {
    stream.strip_prefix(PREFIX).map(saga_named)
}

/// Parses a name of the form `COMMAND/KEY[/PRINCIPAL]`.
pub(crate) fn saga_named(name: &str) -> SagaName {
    let SagaParts { command, key, principal } = saga_parts(name);
    SagaName { command, key, principal }
}

/// What is wrong with a blocked or failing saga, in a form that similar sagas share.
pub(super) struct Trouble {
    /// `paused`, `stuck` or `failing`.
    pub(super) state: &'static str,
    /// The text of the error, without the parts that differ between sagas.
    pub(super) cause: String,
}

/// Summarizes the saga `id`, and decrypts its error texts with `texts`.
///
/// `is_held` is true if the saga does not run because it comes from a restored backup.
pub(crate) fn summarize(
    id: &SagaId,
    record: &SagaRecord,
    is_held: bool,
    texts: &ErrorTexts,
) -> SagaSummary {
    let SagaParts { command, key, principal } = id.parts();
    let decrypted = |text: &String| {
        let mut text = text.clone();
        texts.show(&mut text);
        text
    };
    let block = record.block.as_ref();
    let origin = block.and_then(|block| block.origin.as_deref());
    let failures = if block.is_none() { record.most_failures() } else { None };
    // The record does not say whether the saga has answered. Use the closest fact: whether its function has ended.
    let has_answered = record.is_compensating;

    let mut summary = SagaSummary {
        command,
        key,
        principal,
        state: record.state(),
        reason: block.map(|block| decrypted(&block.reason)),
        began: Timestamp::from_millis(record.began_ms),
        version: record.version_for_repairs(),
        actions: actions(record, has_answered),
        code: match failures {
            Some(failures) => failures.hints().code.map(|code| code.as_str().to_owned()),
            None => origin.and_then(|origin| origin.code.clone()),
        },
        blocked: origin.map(|origin| Timestamp::from_millis(origin.at_ms)),
        cause: None,
        failures: failures.map(|failures| FailedAttempts {
            count: failures.attempts,
            last_error: decrypted(&failures.last_error),
            retried: None,
        }),
    };
    summary.cause = group_id(&summary);
    if is_held {
        summary.reason.get_or_insert_with(|| "held after a restore, until `resume`".to_owned());
    }
    summary
}

/// What is wrong with the saga; `None` unless it is blocked or failing.
pub(super) fn trouble(saga: &SagaSummary) -> Option<Trouble> {
    if matches!(saga.state, SagaState::Paused | SagaState::Stuck)
        && let Some(reason) = &saga.reason
    {
        return Some(Trouble { state: saga.state.as_str(), cause: pattern_of_blocker(reason) });
    }
    let failures = saga.failures.as_ref()?;
    Some(Trouble { state: "failing", cause: pattern(&failures.last_error) })
}

/// A hash that is equal for the sagas of one command that have the same trouble and the same code.
fn group_id(saga: &SagaSummary) -> Option<String> {
    let Trouble { state, cause } = trouble(saga)?;
    let code = saga.code.as_deref().unwrap_or_default();
    let group = [saga.command.as_str(), state, code, &cause].join("\0");
    Some(format!("{:016x}", xxh3_64(group.as_bytes())))
}

/// Masks the parts of a blocker's `reason` that differ between sagas, but keeps the name of the compensation or step.
///
/// [`pattern`] alone would mask that name too. Sagas that are blocked at different steps would then share a group, and
/// one `skip` of the group would skip different steps. A step's name still loses its key and its numbers: `pay/ann`
/// becomes `pay/…`.
fn pattern_of_blocker(reason: &str) -> String {
    let Some(NameInReason { before, name, after, is_compensation }) =
        stored_texts::split_name(reason)
    else {
        return pattern(reason);
    };

    // Mask each dot-separated part on its own. Otherwise `charge.v2` and `refund.v2` would both be masked whole, as
    // ids.
    let without_numbers = |name: &str| String::from_iter(name.split_inclusive('.').map(pattern));
    let name = if is_compensation {
        name.to_owned()
    } else if let Some((label, _key)) = name.split_once('/') {
        without_numbers(label) + "/…"
    } else {
        without_numbers(name)
    };
    format!("{}`{name}`{}", masked(before), masked(after))
}

/// As [`pattern`], but keeps the blanks at both ends of `text`.
fn masked(text: &str) -> String {
    text.replacen(text.trim(), &pattern(text), 1)
}

/// The names of the operators' requests that apply to the saga with this `record`.
pub(super) fn actions(record: &SagaRecord, has_answered: bool) -> Vec<String> {
    let block = record.block.as_ref();
    let actions = [
        ("retry", block.is_some()),
        ("skip", block.is_some_and(|block| block.step.is_some())),
        ("accept", block.is_some_and(|block| block.acceptance().is_some())),
        ("replace", block.is_some() && record.is_compensating),
        ("cancel", !has_answered),
    ];
    actions.iter().filter(|(_, applies)| *applies).map(|(action, _)| (*action).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_of_a_blocker_names_what_a_repair_would_skip() {
        for (reason, expected) in [
            (
                "the compensation `refund.v2` of step `pay/ann` has failed 3 times: no 'ann'",
                "the compensation `refund.v2` of step `…` has failed # times: no '…'",
            ),
            ("step `pay/ann` has failed: 503", "step `pay/…` has failed: 503"),
            ("step `item-7` has failed: 503", "step `#` has failed: 503"),
            ("step `charge.v2` has failed: no", "step `charge.#` has failed: no"),
            ("the function has panicked: no `ann`", "the function has panicked: no `…`"),
        ] {
            assert_eq!(pattern_of_blocker(reason), expected);
        }
    }
}
