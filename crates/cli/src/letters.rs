//! Shows, retries and discards the dead letters of a subscriber or a table.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use clap::Subcommand;
use hyper::StatusCode;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;

use crate::client::Call;
use crate::failure::CommandError;
use crate::node::{NodeApi, expect, rejection};
use crate::output::table;
use crate::{Done, Output};

/// How long a node may take to answer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The interval at which retried dead letters are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a retry may take: all attempts of one event with the waits between them.
const RETRY_TIMEOUT: Duration = Duration::from_secs(300);

/// The commands for dead letters.
#[derive(Clone, Debug, Subcommand)]
#[non_exhaustive]
pub enum LettersCommand {
    /// Count the dead letters by cause; the default.
    Causes,
    /// List the dead letters.
    List,
    /// Retry dead letters: one first, and then the rest. Stops when one fails again.
    Retry {
        /// Only these events, as `list` shows them.
        events: Vec<String>,
        /// Only the dead letters whose cause contains this text.
        #[arg(long, conflicts_with = "events")]
        cause: Option<String>,
        /// The maximum number of retries per second.
        #[arg(long, default_value = "10", value_parser = clap::value_parser!(u32).range(1..=1000))]
        rate: u32,
    },
    /// Discard dead letters. The events that wait behind them are then delivered.
    Discard {
        /// The events, as `list` shows them.
        #[arg(required = true)]
        events: Vec<String>,
    },
}

/// A dead letter, as a node lists it.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct DeadLetter {
    event: String,
    name: String,
    stream: String,
    attempts: u32,
    error: String,
    cause: String,
    at: String,
    waiting: usize,
}

/// Runs `command` for `subscriber` at the node `at`, whose token is in `data_dirs` or below it.
pub(crate) async fn run(
    subscriber: &str,
    command: LettersCommand,
    at: &str,
    data_dirs: &Path,
    output: Output,
) -> Done {
    let path = format!(
        "/cluster/subscribers/{}/dead-letters",
        utf8_percent_encode(subscriber, NON_ALPHANUMERIC)
    );
    let mut queue =
        Queue { api: NodeApi::new(at, TIMEOUT).await?, path, data_dirs, is_held: false };
    let letters = queue.list().await?;
    match command {
        LettersCommand::Causes => show_causes(&letters, output),
        LettersCommand::List => show(&letters, output),
        LettersCommand::Retry { events, cause, rate } => {
            let chosen = choose(&letters, &events, cause.as_deref())?;
            queue.retry(chosen, rate, output).await
        }
        LettersCommand::Discard { events } => {
            let chosen = choose(&letters, &events, None)?;
            for letter in &chosen {
                let call = Call::delete(format!("{}/{}", queue.path, letter.event));
                queue.change(call).await?;
            }
            output.write(&json!({ "discarded": chosen.len() }), || {
                format!("{} discarded", chosen.len())
            })
        }
    }
}

/// The dead letters of one subscriber, at a node.
struct Queue<'a> {
    api: NodeApi,
    path: String,
    data_dirs: &'a Path,
    /// True if the last list said that the node holds its jobs.
    is_held: bool,
}

/// The state of a dead letter after a retry request.
#[derive(Debug, PartialEq)]
enum Retried {
    Waiting,
    Delivered,
    Failed(String),
}

impl Queue<'_> {
    async fn list(&mut self) -> Result<Vec<DeadLetter>, CommandError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct DeadLetters {
            dead_letters: Vec<DeadLetter>,
            #[serde(default)]
            held: bool,
        }
        let answer = self.api.send_as_operator(Call::get(&*self.path), self.data_dirs).await?;
        let letters = answer.json::<DeadLetters>().filter(|_| answer.status == StatusCode::OK);
        self.is_held = letters.as_ref().is_some_and(|letters| letters.held);
        letters.map(|letters| letters.dead_letters).ok_or_else(|| rejection(&answer))
    }

    async fn change(&mut self, call: Call) -> Result<(), CommandError> {
        let answer = self.api.send_as_operator(call, self.data_dirs).await?;
        expect(answer, StatusCode::ACCEPTED).map(drop)
    }

    /// Retries `letters`, `rate` a second, until one fails again.
    async fn retry(&mut self, letters: Vec<DeadLetter>, rate: u32, output: Output) -> Done {
        let count = letters.len();
        let mut delivered = 0;
        let mut waiting: Vec<DeadLetter> = Vec::new();
        let mut failed = None;
        for (number, letter) in letters.into_iter().enumerate() {
            self.change(Call::post(format!("{}/{}/retry", self.path, letter.event), &())).await?;
            waiting.push(letter);
            // Wait for the first retry alone, to see whether the cause is gone.
            let room = if number == 0 { 0 } else { rate as usize };
            failed = self.settle(&mut waiting, &mut delivered, room).await?;
            if failed.is_some() {
                break;
            }
            sleep(Duration::from_secs(1) / rate).await;
        }
        if failed.is_none() {
            failed = self.settle(&mut waiting, &mut delivered, 0).await?;
        }
        let json = json!({ "chosen": count, "delivered": delivered, "failed": failed });
        output.write(&json, || match &failed {
            None => format!("{delivered} delivered"),
            Some(error) => format!("stopped after {delivered} of {count}: {error}"),
        })?;
        Ok(failed.is_none())
    }

    /// Waits until at most `room` of the retried dead letters are `waiting`. Returns the error if one failed again.
    async fn settle(
        &mut self,
        waiting: &mut Vec<DeadLetter>,
        delivered: &mut usize,
        room: usize,
    ) -> Result<Option<String>, CommandError> {
        let mut polls = RETRY_TIMEOUT.as_millis() / POLL_INTERVAL.as_millis();
        while waiting.len() > room {
            let now = self.list().await?;
            let mut failed = None;
            waiting.retain(|letter| match state(letter, &now) {
                Retried::Waiting => true,
                Retried::Delivered => {
                    *delivered += 1;
                    false
                }
                Retried::Failed(error) => {
                    failed = Some(error);
                    false
                }
            });
            if failed.is_some() {
                return Ok(failed);
            }
            if self.is_held && !waiting.is_empty() {
                let why = "the node holds its jobs: one retry is recorded, and runs after a start without CATGA_HOLD_JOBS";
                return Ok(Some(why.to_owned()));
            }
            polls -= 1;
            if polls == 0 {
                let why = "no retry has ended for 5 minutes: see /health of each node";
                return Ok(Some(why.to_owned()));
            }
            if waiting.len() > room {
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(None)
    }
}

/// Derives the state of a retry from the dead letter before it and the current dead letters.
fn state(letter: &DeadLetter, now: &[DeadLetter]) -> Retried {
    match now.iter().find(|now| now.event == letter.event) {
        None => Retried::Delivered,
        Some(now) if now.attempts > letter.attempts => Retried::Failed(now.error.clone()),
        Some(_) => Retried::Waiting,
    }
}

/// Selects the dead letters by `events`, else by `cause`, else all of them.
fn choose(
    letters: &[DeadLetter],
    events: &[String],
    cause: Option<&str>,
) -> Result<Vec<DeadLetter>, String> {
    if !events.is_empty() {
        let find = |event: &String| {
            let found = letters.iter().find(|letter| letter.event == event.trim());
            found.cloned().ok_or_else(|| format!("{event} is not a dead letter: see `list`"))
        };
        return events.iter().map(find).collect();
    }
    let wanted = cause.map(|cause| cause.trim().to_lowercase());
    let is_wanted = |letter: &&DeadLetter| {
        wanted.as_ref().is_none_or(|wanted| letter.cause.to_lowercase().contains(wanted))
    };
    let chosen: Vec<_> = letters.iter().filter(is_wanted).cloned().collect();
    match (chosen.is_empty(), cause) {
        (true, Some(cause)) => Err(format!("no dead letter has a cause with `{cause}`")),
        (true, None) => Err("there are no dead letters".to_owned()),
        (false, _) => Ok(chosen),
    }
}

fn show(letters: &[DeadLetter], output: Output) -> Done {
    output.write(&serde_json::to_value(letters)?, || {
        let mut table = table(["event", "name", "stream", "attempts", "waiting", "error"]);
        for letter in letters {
            let (attempts, waiting) = (letter.attempts.to_string(), letter.waiting.to_string());
            table.add_row([
                &letter.event,
                &letter.name,
                &letter.stream,
                &attempts,
                &waiting,
                &letter.error,
            ]);
        }
        table.to_string()
    })
}

fn show_causes(letters: &[DeadLetter], output: Output) -> Done {
    let mut causes: BTreeMap<&str, Vec<&DeadLetter>> = BTreeMap::new();
    for letter in letters {
        causes.entry(&letter.cause).or_default().push(letter);
    }
    let times = |letters: &[&DeadLetter]| {
        let mut times: Vec<_> = letters.iter().map(|letter| letter.at.clone()).collect();
        times.sort_unstable();
        (times[0].clone(), times[times.len() - 1].clone())
    };
    let json: Vec<_> = causes
        .iter()
        .map(|(cause, letters)| {
            let (first, last) = times(letters);
            json!({ "cause": cause, "count": letters.len(), "first": first, "last": last })
        })
        .collect();
    output.write(&json.clone().into(), || {
        if json.is_empty() {
            return "no dead letters".to_owned();
        }
        let mut table = table(["count", "first", "last", "cause"]);
        for (cause, letters) in &causes {
            let (first, last) = times(letters);
            table.add_row([&letters.len().to_string(), &first, &last, *cause]);
        }
        table.to_string()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn letter(event: &str, attempts: u32, error: &str) -> DeadLetter {
        DeadLetter {
            event: event.to_owned(),
            name: "order.placed".to_owned(),
            stream: "order/1".to_owned(),
            attempts,
            error: error.to_owned(),
            cause: error.to_owned(),
            at: "2026-01-01T00:00:00Z".to_owned(),
            waiting: 0,
        }
    }

    #[test]
    fn letters_are_chosen_by_event_or_cause() {
        let letters =
            [letter("1-0-1.0", 3, "Connection refused"), letter("1-0-2.0", 3, "no stock")];
        let chosen = |events: &[&str], cause| {
            let events: Vec<_> = events.iter().map(ToString::to_string).collect();
            let chosen = choose(&letters, &events, cause)?;
            Ok::<_, String>(chosen.into_iter().map(|letter| letter.event).collect::<Vec<_>>())
        };
        assert_eq!(chosen(&[], None).expect("all").len(), 2);
        assert_eq!(chosen(&[" 1-0-2.0 "], None).expect("one"), ["1-0-2.0"]);
        assert_eq!(chosen(&[], Some("connection ")).expect("one"), ["1-0-1.0"]);
        assert!(chosen(&["1-0-3.0"], None).expect_err("unknown").contains("1-0-3.0"));
        assert!(chosen(&[], Some("timeout")).expect_err("unknown").contains("timeout"));
    }

    #[test]
    fn retried_letter_is_delivered_once_it_is_gone_and_failed_after_more_attempts() {
        let before = letter("1-0-1.0", 3, "no");
        assert_eq!(state(&before, &[]), Retried::Delivered);
        assert_eq!(state(&before, &[letter("1-0-1.0", 3, "no")]), Retried::Waiting);
        let failed = letter("1-0-1.0", 6, "still not");
        assert_eq!(state(&before, &[failed]), Retried::Failed("still not".to_owned()));
    }
}
