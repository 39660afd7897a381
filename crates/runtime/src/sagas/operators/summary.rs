//! What the name and the record of a saga say about it, without its events.

use catga_core::Timestamp;
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

use crate::base::error_cause::cause;
use crate::base::error_texts::ErrorTexts;
use crate::base::stored_texts;
use crate::command::sends::ids::saga_parts;
use crate::sagas::{FailedAttempts, PREFIX, SagaId, SagaRecord, SagaState};

/// The command, the key and the principal that identify a saga.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SagaName {
    /// The name of its command.
    pub command: String,
    /// The key of its caller, or a generated one.
    pub key: String,
    /// The caller to whom the key belongs.
    pub principal: Option<String>,
}

impl SagaName {
    /// The saga whose events are in `stream`; none for another stream.
    pub fn of_stream(stream: &str) -> Option<Self> {
        stream.strip_prefix(PREFIX).map(Self::of_job)
    }

    pub(crate) fn of_job(job: &str) -> Self {
        let (command, key, principal) = saga_parts(job);
        Self { command, key, principal }
    }
}

/// A saga in a listing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SagaSummary {
    /// The name of its command.
    pub command: String,
    /// The key of its caller, or a generated one.
    pub key: String,
    /// The caller to whom the key belongs.
    pub principal: Option<String>,
    /// Its state.
    pub state: SagaState,
    /// Why it is paused or stuck, or that it is held after a restore.
    pub reason: Option<String>,
    /// When its current run began.
    pub began: Timestamp,
    /// Changes with each event, and with the step that blocks it. For [`SagaHandle::at_version`](crate::sagas::SagaHandle::at_version).
    pub version: u64,
    /// Which of `retry`, `skip`, `accept`, `replace` and `cancel` apply to it.
    pub actions: Vec<&'static str>,
    /// The code of the rejection or the fault that blocks it, or with which a step keeps failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Since when it is paused or stuck; none if an earlier build has blocked it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocked: Option<Timestamp>,
    /// The id of its [group](crate::sagas::SagaGroup), if it is blocked or failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// The attempts at the open step that has failed most often, unless the saga is blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures: Option<FailedAttempts>,
}

impl SagaSummary {
    /// Its error texts are decrypted.
    pub(crate) fn of(id: &SagaId, record: &SagaRecord, is_held: bool, texts: &ErrorTexts) -> Self {
        let (command, key, principal) = id.parts();
        let shown = |text: &String| {
            let mut text = text.clone();
            texts.show(&mut text);
            text
        };
        let origin = record.block.as_ref().and_then(|block| block.origin.as_deref());
        let failures = record.most_failures().filter(|_| record.block.is_none());
        let mut summary = Self {
            command,
            key,
            principal,
            state: record.state(),
            reason: record.block.as_ref().map(|block| shown(&block.reason)),
            began: Timestamp::from_millis(record.began_ms),
            version: record.version_for_repairs(),
            actions: actions(record, record.is_compensating),
            code: match failures {
                Some(failures) => failures.hints().code.map(|code| code.as_str().to_owned()),
                None => origin.and_then(|it| it.code.clone()),
            },
            blocked: origin.map(|it| Timestamp::from_millis(it.at_ms)),
            cause: None,
            failures: failures.map(|it| FailedAttempts {
                count: it.attempts,
                last_error: shown(&it.last_error),
                retried: None,
            }),
        };
        summary.cause = summary.trouble().map(|(state, cause)| {
            let code = summary.code.as_deref().unwrap_or_default();
            let group = [summary.command.as_str(), state, code, &cause].join("\0");
            format!("{:016x}", xxh3_64(group.as_bytes()))
        });
        if is_held {
            summary.reason.get_or_insert_with(|| "held after a restore, until `resume`".to_owned());
        }
        summary
    }

    /// `paused`, `stuck` or `failing`, and the error without the parts that differ between sagas.
    pub(super) fn trouble(&self) -> Option<(&'static str, String)> {
        match (self.state, &self.reason, &self.failures) {
            (SagaState::Paused | SagaState::Stuck, Some(reason), _) => {
                Some((self.state.as_str(), cause_of_blocker(reason)))
            }
            (_, _, Some(failures)) => Some(("failing", cause(&failures.last_error))),
            _ => None,
        }
    }
}

/// The cause of `reason`, with the name of the compensation or the step at its beginning: one repair must not skip
/// different ones. The name of a step loses its key and its numbers.
fn cause_of_blocker(reason: &str) -> String {
    let Some(([before, name, after], is_compensation)) = stored_texts::split_name(reason) else {
        return cause(reason);
    };
    // By its parts, since `charge.v2` and `refund.v2` are no ids.
    let without_numbers = |name: &str| String::from_iter(name.split_inclusive('.').map(cause));
    let name = match name.split_once('/') {
        _ if is_compensation => name.to_owned(),
        Some((step, _)) => without_numbers(step) + "/…",
        None => without_numbers(name),
    };
    format!("{}`{name}`{}", masked(before), masked(after))
}

/// As [`cause`], with the blanks at both ends.
fn masked(text: &str) -> String {
    text.replacen(text.trim(), &cause(text), 1)
}

pub(super) fn actions(record: &SagaRecord, has_answered: bool) -> Vec<&'static str> {
    let block = record.block.as_ref();
    let actions = [
        ("retry", block.is_some()),
        ("skip", block.is_some_and(|it| it.step.is_some())),
        ("accept", block.is_some_and(|it| it.acceptance().is_some())),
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
