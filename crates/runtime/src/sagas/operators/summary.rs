//! Summarizes a saga from its name and its record alone, so that a list of sagas need not read their events.
//!
//! The summary of a *blocked* (paused or stuck) or failing saga also has the id of its [group](super::groups). That id
//! is a hash of the command, the state, the code of the error, and the text of the error without the parts that differ
//! between sagas.

use catga_vocabulary::Timestamp;
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

use crate::base::error_pattern::pattern;
use crate::base::error_texts::ErrorTexts;
use crate::base::stored_texts;
use crate::base::stored_texts::NameInReason;
use crate::command::jobs::ids::{SagaParts, saga_parts};
use crate::sagas::{FailedAttempts, PREFIX, SagaId, SagaRecord, SagaState};

/// The command, the key and the principal that identify a saga.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct SagaName {
    /// The name of the saga's command.
    pub command: String,
    /// The key that the caller has given, or a generated one.
    pub key: String,
    /// The caller to whom the key belongs.
    pub principal: Option<String>,
}

impl SagaName {
    /// The saga whose events are in `stream`; `None` if that is not the stream of a saga.
    pub fn of_stream(stream: &str) -> Option<Self> {
        stream.strip_prefix(PREFIX).map(Self::named)
    }

    /// Parses a name of the form `COMMAND/KEY[/PRINCIPAL]`.
    pub(crate) fn named(name: &str) -> Self {
        let SagaParts { command, key, principal } = saga_parts(name);
        Self { command, key, principal }
    }
}

/// A saga in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SagaSummary {
    /// The name of the saga's command.
    pub command: String,
    /// The key that the caller has given, or a generated one.
    pub key: String,
    /// The caller to whom the key belongs.
    pub principal: Option<String>,
    /// The state of the saga.
    pub state: SagaState,
    /// Why the saga is paused or stuck. For any other saga, it is set only if the saga waits for `resume` after a
    /// restore.
    pub reason: Option<String>,
    /// When the current run began.
    pub began: Timestamp,
    /// The value for [`SagaHandle::at_version`](crate::sagas::SagaHandle::at_version). It changes with each event of
    /// the saga, and when another step blocks the saga.
    pub version: u64,
    /// Which of `retry`, `skip`, `accept`, `replace` and `cancel` apply to the saga.
    pub actions: Vec<&'static str>,
    /// The code of the rejection or the fault that blocks the saga, or with which a step keeps failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Since when the saga has been paused or stuck; `None` also if its record lacks that time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked: Option<Timestamp>,
    /// The id of the saga's [group](crate::sagas::SagaGroup), if the saga is blocked or failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The failed attempts at the open step that has failed most often; `None` if the saga is blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures: Option<FailedAttempts>,
}

/// What is wrong with a blocked or failing saga, in a form that similar sagas share.
pub(super) struct Trouble {
    /// `paused`, `stuck` or `failing`.
    pub(super) state: &'static str,
    /// The text of the error, without the parts that differ between sagas.
    pub(super) cause: String,
}

impl SagaSummary {
    /// Summarizes the saga `id`, and decrypts its error texts with `texts`.
    ///
    /// `is_held` is true if the saga does not run because it comes from a restored backup.
    pub(crate) fn of(id: &SagaId, record: &SagaRecord, is_held: bool, texts: &ErrorTexts) -> Self {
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

        let mut summary = Self {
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
        summary.cause = summary.group_id();
        if is_held {
            summary.reason.get_or_insert_with(|| "held after a restore, until `resume`".to_owned());
        }
        summary
    }

    /// What is wrong with the saga; `None` unless it is blocked or failing.
    pub(super) fn trouble(&self) -> Option<Trouble> {
        if matches!(self.state, SagaState::Paused | SagaState::Stuck)
            && let Some(reason) = &self.reason
        {
            return Some(Trouble { state: self.state.as_str(), cause: cause_of_blocker(reason) });
        }
        let failures = self.failures.as_ref()?;
        Some(Trouble { state: "failing", cause: pattern(&failures.last_error) })
    }

    /// A hash that is equal for the sagas of one command that have the same trouble and the same code.
    fn group_id(&self) -> Option<String> {
        let Trouble { state, cause } = self.trouble()?;
        let code = self.code.as_deref().unwrap_or_default();
        let group = [self.command.as_str(), state, code, &cause].join("\0");
        Some(format!("{:016x}", xxh3_64(group.as_bytes())))
    }
}

/// Masks the parts of a blocker's `reason` that differ between sagas, but keeps the name of the compensation or step.
///
/// [`cause`] alone would mask that name too. Sagas that are blocked at different steps would then share a group, and
/// one `skip` of the group would skip different steps. A step's name still loses its key and its numbers: `pay/ann`
/// becomes `pay/…`.
fn cause_of_blocker(reason: &str) -> String {
    let Some(NameInReason { before, name, after, is_compensation }) =
        stored_texts::split_name(reason)
    else {
        return pattern(reason);
    };

    // Mask each dot-separated part on its own. Otherwise `charge.v2` and `refund.v2` would both be masked whole, as
    // ids.
    let without_numbers = |name: &str| String::from_iter(name.split_inclusive('.').map(cause));
    let name = if is_compensation {
        name.to_owned()
    } else if let Some((label, _key)) = name.split_once('/') {
        without_numbers(label) + "/…"
    } else {
        without_numbers(name)
    };
    format!("{}`{name}`{}", masked(before), masked(after))
}

/// As [`cause`], but keeps the blanks at both ends of `text`.
fn masked(text: &str) -> String {
    text.replacen(text.trim(), &pattern(text), 1)
}

/// The names of the operators' requests that apply to the saga with this `record`.
pub(super) fn actions(record: &SagaRecord, has_answered: bool) -> Vec<&'static str> {
    let block = record.block.as_ref();
    let actions = [
        ("retry", block.is_some()),
        ("skip", block.is_some_and(|block| block.step.is_some())),
        ("accept", block.is_some_and(|block| block.acceptance().is_some())),
        ("replace", block.is_some() && record.is_compensating),
        ("cancel", !has_answered),
    ];
    actions.into_iter().filter_map(|(action, applies)| applies.then_some(action)).collect()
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
            assert_eq!(cause_of_blocker(reason), expected);
        }
    }
}
