//! Finds out how the retry of a dead letter has ended.
//!
//! A retried event stays a dead letter until it is delivered. A retried send stops being one at once, so the two are
//! watched at different routes.

use hyper::StatusCode;
use serde::Deserialize;
use serde_json::Value;

use super::PATH;
use crate::client::Call;
use crate::failure::CommandError;
use crate::node::{NodeApi, expect, rejection};
use crate::operator::encoded;

/// A dead letter as it was before its retry.
#[derive(Debug)]
pub(super) enum Watched {
    Event { attempts: u32 },
    Send { name: String, version: u64, is_held: bool },
}

/// The state of a dead letter after a retry request.
#[derive(Debug, PartialEq)]
pub(super) enum Retried {
    Waiting,
    /// The retry waits for an operator.
    Held,
    Delivered,
    /// The send is gone. The node does not say whether its command was done or rejected.
    Ended,
    Discarded,
    Failed(String),
}

/// An event that is still a dead letter, as a node shows it.
#[derive(Deserialize)]
struct FailedEvent {
    attempts: u32,
    error: String,
    retrying: bool,
    held: bool,
}

/// Asks a node for the state of the retried dead letter `id`.
pub(super) async fn state(
    api: &mut NodeApi,
    id: &str,
    watched: &Watched,
) -> Result<Retried, CommandError> {
    match watched {
        Watched::Event { attempts } => {
            let call = Call::get(format!("{PATH}/-?id={}", encoded(id)));
            let answer = api.send_as_operator(call).await?;
            match answer.status {
                StatusCode::NOT_FOUND => Ok(Retried::Delivered),
                StatusCode::GONE => Ok(Retried::Discarded),
                _ => {
                    let answer = expect(answer, StatusCode::OK)?;
                    Ok(of_event(*attempts, answer.json().ok_or_else(|| rejection(&answer))?))
                }
            }
        }
        Watched::Send { name, version, is_held } => {
            let call = Call::get(format!("/cluster/sends/-?name={}", encoded(name)));
            let answer = api.send_as_operator(call).await?;
            if answer.status == StatusCode::NOT_FOUND {
                return Ok(Retried::Ended);
            }
            Ok(of_send(name, *version, *is_held, &expect(answer, StatusCode::OK)?.value()))
        }
    }
}

/// The state of an event that had these `attempts` before its retry.
fn of_event(attempts: u32, now: FailedEvent) -> Retried {
    if now.attempts > attempts && !now.retrying {
        Retried::Failed(now.error)
    } else if now.held {
        Retried::Held
    } else {
        Retried::Waiting
    }
}

/// The state of the send `name`, which had `version` as a dead letter. `now` is the send that the node has found.
fn of_send(name: &str, version: u64, is_held: bool, now: &Value) -> Retried {
    // For the missing name `a/b`, the node answers with the send `a%2Fb` if there is one.
    if now["name"] != name {
        return Retried::Ended;
    }
    // A retry forgets the failures, so this one is new. The send may be retried for a day, which is too long to wait.
    if let Some(error) = now["lastError"].as_str() {
        return Retried::Failed(error.to_owned());
    }
    // A retried send has its first version again, which is lower. A higher one belongs to its successor: a reminder
    // that has run may send the next one under the same name.
    if now["version"].as_u64() > Some(version) {
        return Retried::Ended;
    }
    // A send that is not due only waits, as for a rate limit or an open circuit breaker.
    if is_held { Retried::Held } else { Retried::Waiting }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retried_event_has_failed_only_after_its_last_attempt() {
        let state = |attempts: u32, retrying: bool| {
            of_event(3, FailedEvent { attempts, error: "no".to_owned(), retrying, held: false })
        };
        assert_eq!(state(3, false), Retried::Waiting);
        assert_eq!(state(4, true), Retried::Waiting);
        assert_eq!(state(6, false), Retried::Failed("no".to_owned()));
    }

    #[test]
    fn retried_send_has_ended_if_its_successor_has_its_name() {
        let state = |version: u64, is_held: bool| {
            of_send("a", 7, is_held, &serde_json::json!({ "name": "a", "version": version }))
        };
        assert_eq!([state(5, false), state(5, true)], [Retried::Waiting, Retried::Held]);
        assert_eq!(state(9, false), Retried::Ended);
    }
}
