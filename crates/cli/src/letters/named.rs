//! The older form of the commands, `letters NAME …`, which is about one subscriber or table.
//!
//! It names dead letters by their events, and uses routes that nodes of earlier releases have too.

use std::collections::BTreeMap;

use hyper::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::progress::Watched;
use super::queue::{Chosen, Queue};
use super::{Filter, LettersCommand, check_count};
use crate::client::Call;
use crate::failure::CommandError;
use crate::node::{NodeApi, rejection};
use crate::operator::encoded;
use crate::output::{add_row, table};
use crate::{Done, Output};

/// The list of a node.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Listed {
    pub(super) dead_letters: Vec<DeadLetter>,
    /// True if the node holds its jobs, or an operator has paused the subscriber.
    #[serde(default)]
    pub(super) held: bool,
    /// The events or effects that were discarded lately. A node of an earlier release does not list them.
    pub(super) discarded: Option<Vec<String>>,
}

/// A dead letter, as a node lists it.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct DeadLetter {
    pub(super) event: String,
    name: String,
    stream: String,
    pub(super) attempts: u32,
    pub(super) error: String,
    cause: String,
    at: String,
    waiting: usize,
    #[serde(default)]
    pub(super) running: bool,
    #[serde(default)]
    pub(super) retrying: bool,
}

pub(super) async fn run(
    name: &str,
    command: LettersCommand,
    mut api: NodeApi,
    output: Output,
) -> Done {
    let Filter { source, kind, cause } = command.filter();
    if source.is_some() || kind.is_some() {
        return Err(format!("leave out `{name}`, or --source and --kind").into());
    }
    let cause = cause.clone();
    let mut letters = list(&mut api, name, "").await?.dead_letters;
    let mut queue = Queue { api, path: path_of(name), version_parameter: "attempts" };
    match command {
        LettersCommand::Causes { .. } => {
            letters.retain(|letter| has_cause(letter, cause.as_deref()));
            show_causes(&letters, output)
        }
        LettersCommand::List { from, limit, .. } => {
            if from.is_some() || limit.is_some() {
                return Err(format!("for pages, use `letters list --source {name}`").into());
            }
            letters.retain(|letter| has_cause(letter, cause.as_deref()));
            show(&letters, output)
        }
        LettersCommand::Retry { ids, rate, .. } => {
            let chosen = choose(name, &letters, &ids, cause.as_deref())?;
            queue.retry(chosen, rate, output).await
        }
        LettersCommand::Discard { ids, count, force, .. } => {
            let chosen = choose(name, &letters, &ids, cause.as_deref())?;
            if ids.is_empty() {
                check_count(chosen.len(), count)?;
            }
            queue.discard(&chosen, force, output).await
        }
    }
}

fn path_of(name: &str) -> String {
    format!("/cluster/subscribers/{}/dead-letters", encoded(name))
}

/// Reads the dead letters of the subscriber or table `name`.
pub(super) async fn list(
    api: &mut NodeApi,
    name: &str,
    query: &str,
) -> Result<Listed, CommandError> {
    let answer = api.request(Call::get(path_of(name) + query), StatusCode::OK).await?;
    answer.json().ok_or_else(|| rejection(&answer))
}

fn has_cause(letter: &DeadLetter, cause: Option<&str>) -> bool {
    cause.is_none_or(|cause| letter.cause.to_lowercase().contains(&cause.trim().to_lowercase()))
}

/// Selects the dead letters of `name` by `events`, else by `cause`, else all of them.
fn choose(
    name: &str,
    letters: &[DeadLetter],
    events: &[String],
    cause: Option<&str>,
) -> Result<Vec<Chosen>, String> {
    let chosen = |event: &str, attempts: u32, is_pinned: bool| Chosen {
        id: event.to_owned(),
        version: attempts.into(),
        is_pinned,
        watched: Watched::Event { queue: name.to_owned(), event: event.to_owned(), attempts },
    };
    let as_listed = |letter: &DeadLetter| chosen(&letter.event, letter.attempts, false);
    if !events.is_empty() {
        let find = |event: &String| {
            if let Some((event, attempts)) = event.trim().split_once('@') {
                let is_event =
                    event.chars().all(|char| char.is_ascii_hexdigit() || "-.".contains(char));
                return match attempts.parse() {
                    Ok(attempts) if is_event && event.contains('-') => {
                        Ok(chosen(event, attempts, true))
                    }
                    _ => Err("write an event with its attempts as in `1a2b-0-ff.0@3`".to_owned()),
                };
            }
            let found = letters.iter().find(|letter| letter.event == event.trim());
            found.map(as_listed).ok_or_else(|| format!("{event} is not a dead letter: see `list`"))
        };
        return events.iter().map(find).collect();
    }
    let wanted =
        Vec::from_iter(letters.iter().filter(|letter| has_cause(letter, cause)).map(as_listed));
    if !wanted.is_empty() {
        return Ok(wanted);
    }
    Err(match cause {
        Some(cause) => format!("no dead letter has a cause with `{cause}`, as `causes` shows them"),
        None => "there are no dead letters".to_owned(),
    })
}

fn show(letters: &[DeadLetter], output: Output) -> Done {
    output.write(&serde_json::to_value(letters)?, || {
        let mut table = table(&["event", "name", "stream", "attempts", "waiting", "error"]);
        for DeadLetter { event, name, stream, attempts, waiting, error, running, .. } in letters {
            let attempts = format!("{attempts}{}", if *running { ", being retried" } else { "" });
            add_row(&mut table, &[event, name, stream, &attempts, waiting, error]);
        }
        crate::table::fitted(&table)
    })
}

fn show_causes(letters: &[DeadLetter], output: Output) -> Done {
    let mut causes = BTreeMap::new();
    for DeadLetter { cause, at, .. } in letters {
        let (count, first, last) = causes.entry(cause).or_insert((0_usize, at, at));
        (*count, *first, *last) = (*count + 1, at.min(*first), at.max(*last));
    }
    let mut json = Vec::new();
    let mut table = table(&["count", "first", "last", "cause"]);
    for (cause, (count, first, last)) in &causes {
        json.push(json!({ "cause": cause, "count": count, "first": first, "last": last }));
        add_row(&mut table, &[count, first, last, cause]);
    }
    let text = || {
        if causes.is_empty() { "no dead letters".to_owned() } else { crate::table::fitted(&table) }
    };
    output.write(&Value::Array(json), text)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(in crate::letters) fn letter(event: &str, attempts: u32, error: &str) -> DeadLetter {
        DeadLetter {
            event: event.to_owned(),
            name: "order.placed".to_owned(),
            stream: "order/1".to_owned(),
            attempts,
            error: error.to_owned(),
            cause: error.to_owned(),
            at: "2026-01-01T00:00:00Z".to_owned(),
            waiting: 0,
            running: false,
            retrying: false,
        }
    }

    #[test]
    fn letters_are_chosen_by_event_or_cause() {
        let letters =
            [letter("1-0-1.0", 3, "Connection refused"), letter("1-0-2.0", 3, "no stock")];
        let chosen = |events: &[&str], cause| {
            let events: Vec<_> = events.iter().map(ToString::to_string).collect();
            let chosen = choose("", &letters, &events, cause)?;
            Ok::<_, String>(chosen.into_iter().map(|letter| letter.id).collect::<Vec<_>>())
        };
        assert_eq!(chosen(&[], None).expect("all").len(), 2);
        assert_eq!(chosen(&[" 1-0-2.0 "], None).expect("one"), ["1-0-2.0"]);
        assert_eq!(chosen(&[], Some("connection ")).expect("one"), ["1-0-1.0"]);
        assert_eq!(chosen(&["1-0-3.0@2"], None).expect("the node checks it"), ["1-0-3.0"]);
        assert!(chosen(&["1-0-2.0@"], None).is_err() && chosen(&["../x@1"], None).is_err());
        assert!(chosen(&["1-0-3.0"], None).expect_err("unknown").contains("1-0-3.0"));
        assert!(chosen(&[], Some("timeout")).expect_err("unknown").contains("timeout"));
    }
}
