//! Finds out how the retry of a dead letter has ended.
//!
//! A retried event stays a dead letter until it is delivered. A retried job stops being one at once, so the two are
//! watched at different routes.

use catga_operator_api::dead_letters::DeadLetter;
use catga_operator_api::jobs::Job;
use hyper::StatusCode;

use super::PATH;
use crate::client::Call;
use crate::failure::CommandError;
use crate::node::{NodeApi, expect};
use crate::operator::encoded;

/// A dead letter as it was before its retry.
#[derive(Debug)]
pub(super) enum Watched {
    Event { attempts: u32 },
    Job { name: String, version: u64, is_held: bool },
}

/// The state of a dead letter after a retry request.
#[derive(Debug, PartialEq)]
pub(super) enum Retried {
    Waiting,
    /// The retry waits for an operator.
    Held,
    Delivered,
    /// The job is gone. The node does not say whether its command was done or rejected.
    Ended,
    Discarded,
    Failed(String),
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
                _ => Ok(of_event(*attempts, expect(answer, StatusCode::OK)?.reply()?.body)),
            }
        }
        Watched::Job { name, version, is_held } => {
            let call = Call::get(format!("/cluster/sends/-?name={}", encoded(name)));
            let answer = api.send_as_operator(call).await?;
            if answer.status == StatusCode::NOT_FOUND {
                return Ok(Retried::Ended);
            }
            Ok(of_job(name, *version, *is_held, expect(answer, StatusCode::OK)?.reply()?.body))
        }
    }
}

/// The state of an event that had these `attempts` before its retry.
fn of_event(attempts: u32, now: DeadLetter) -> Retried {
    if now.attempts > attempts && !now.retrying {
        Retried::Failed(now.error.unwrap_or_default())
    } else if now.held {
        Retried::Held
    } else {
        Retried::Waiting
    }
}

/// The state of the job `name`, which had `version` as a dead letter. `now` is the job that the node has found.
fn of_job(name: &str, version: u64, is_held: bool, now: Job) -> Retried {
    // For the missing name `a/b`, the node answers with the job `a%2Fb` if there is one.
    if now.name != name {
        return Retried::Ended;
    }
    // A retry forgets the failures, so this one is new. The job may be retried for a day, which is too long to wait.
    if let Some(error) = now.last_error {
        return Retried::Failed(error);
    }
    // A retried job has its first version again, which is lower. A higher one belongs to its successor: a reminder
    // that has run may send the next one under the same name.
    if now.version > version {
        return Retried::Ended;
    }
    // A job that is not due only waits, as for a rate limit or an open circuit breaker.
    if is_held { Retried::Held } else { Retried::Waiting }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retried_event_has_failed_only_after_its_last_attempt() {
        let state = |attempts: u32, retrying: bool| {
            let error = Some("no".to_owned());
            of_event(3, DeadLetter { attempts, error, retrying, ..DeadLetter::default() })
        };
        assert_eq!(state(3, false), Retried::Waiting);
        assert_eq!(state(4, true), Retried::Waiting);
        assert_eq!(state(6, false), Retried::Failed("no".to_owned()));
    }

    #[test]
    fn retried_job_has_ended_if_its_successor_has_its_name() {
        let state = |version: u64, is_held: bool| {
            of_job("a", 7, is_held, Job { name: "a".to_owned(), version, ..Job::default() })
        };
        assert_eq!([state(5, false), state(5, true)], [Retried::Waiting, Retried::Held]);
        assert_eq!(state(9, false), Retried::Ended);
    }
}
