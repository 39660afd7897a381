//! Finds out how the retry of a dead letter has ended.
//!
//! A retried event stays a dead letter until it is delivered. A retried send stops being one at once, so the two are
//! watched at different routes.

use std::collections::BTreeMap;

use hyper::StatusCode;
use serde_json::Value;

use super::named::{self, Listed};
use crate::client::Call;
use crate::failure::CommandError;
use crate::node::{NodeApi, expect};
use crate::operator::encoded;

/// A dead letter as it was before its retry.
#[derive(Debug)]
pub(super) enum Watched {
    /// `queue` is the name of a subscriber, or `table:NAME`.
    Event {
        queue: String,
        event: String,
        attempts: u32,
    },
    Send {
        name: String,
        version: u64,
        is_held: bool,
    },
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
    /// No longer listed, but not known to be delivered.
    Gone(&'static str),
    Failed(String),
}

/// One round of questions to a node. It reads the list of each subscriber or table once.
#[derive(Default)]
pub(super) struct Poll {
    lists: BTreeMap<String, Listed>,
}

impl Poll {
    pub(super) async fn state(
        &mut self,
        api: &mut NodeApi,
        watched: &Watched,
    ) -> Result<Retried, CommandError> {
        match watched {
            Watched::Event { queue, event, attempts } => {
                if !self.lists.contains_key(queue) {
                    self.lists
                        .insert(queue.clone(), named::list(api, queue, "?discarded=true").await?);
                }
                Ok(of_event(event, *attempts, &self.lists[queue]))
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
}

/// The state of `event`, which had these `attempts` before its retry.
fn of_event(event: &str, attempts: u32, now: &Listed) -> Retried {
    let effect = event.rsplit_once('.').map_or("", |(effect, _)| effect);
    match (now.dead_letters.iter().find(|letter| letter.event == event), &now.discarded) {
        (Some(letter), _) if letter.attempts > attempts && !letter.retrying => {
            Retried::Failed(letter.error.clone())
        }
        (Some(_), _) if now.held => Retried::Held,
        (Some(_), _) => Retried::Waiting,
        (None, Some(all))
            if all.iter().any(|discarded| discarded == event || discarded == effect) =>
        {
            Retried::Gone("another operator has discarded it, so it may not have been delivered")
        }
        (None, Some(_)) => Retried::Delivered,
        (None, None) => Retried::Gone(
            "it was delivered or discarded; a node of this release does not say which",
        ),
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
    use super::super::named::tests::letter;
    use super::*;

    #[test]
    fn retried_letter_is_delivered_only_if_it_is_gone_without_a_discard() {
        let listed =
            |dead_letters| of_event("1-0-1.0", 3, &Listed { dead_letters, ..Listed::default() });
        assert_eq!(listed(vec![letter("1-0-1.0", 3, "no")]), Retried::Waiting);
        assert_eq!(listed(vec![letter("1-0-1.0", 6, "never")]), Retried::Failed("never".into()));
        let mut running = letter("1-0-1.0", 4, "not yet");
        running.running = true;
        assert_eq!(listed(vec![running.clone()]), Retried::Failed("not yet".into()), "an outage");
        running.retrying = true;
        assert_eq!(listed(vec![running]), Retried::Waiting);
        assert!(matches!(listed(Vec::new()), Retried::Gone(_)));
        let after = |discarded: &str| {
            of_event(
                "1-0-1.0",
                3,
                &Listed { discarded: Some(vec![discarded.into()]), ..Listed::default() },
            )
        };
        assert_eq!(after("1-0-1.1"), Retried::Delivered);
        assert!(matches!([after("1-0-1.0"), after("1-0-1")], [Retried::Gone(_), Retried::Gone(_)]));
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
