//! Selects dead letters of any kind, by their ids or by a filter, and shows them or passes them to the [`Queue`].

use std::error::Error;

use hyper::StatusCode;
use serde::Deserialize;

use super::progress::Watched;
use super::queue::{Chosen, Queue};
use super::{Filter, LettersCommand, check_count};
use crate::Done;
use crate::client::Call;
use crate::failure::CommandError;
use crate::node::{NodeApi, expect, rejection};
use crate::operator::{Target, encoded};

const PATH: &str = "/cluster/letters";

/// A page of dead letters, as a node lists it.
#[derive(Deserialize)]
struct Page {
    items: Vec<Letter>,
    next: Option<String>,
}

/// What a retry or a discard needs of a dead letter.
#[derive(Deserialize)]
struct Letter {
    id: String,
    attempts: u32,
    version: u64,
    held: bool,
}

pub(super) async fn run(command: LettersCommand, target: &Target) -> Done {
    let mut api = target.connect().await?;
    check_release(&mut api).await?;
    let query = command.filter().query();
    let mut queue = Queue { api, path: PATH.to_owned(), version_parameter: "version" };
    match command {
        LettersCommand::Causes { .. } => {
            let columns = ["kind", "source", "count", "waiting", "first", "last", "cause"];
            target
                .list_at(queue.api, &format!("{PATH}/causes?{query}"), "dead letters", &columns)
                .await
        }
        LettersCommand::List { from, limit, .. } => {
            let from = from.unwrap_or_default();
            let path =
                format!("{PATH}?{query}from={}&limit={}", encoded(&from), limit.unwrap_or(100));
            let columns = ["id", "message", "stream", "attempts", "waiting", "running", "error"];
            target.list_at(queue.api, &path, "dead letters", &columns).await
        }
        LettersCommand::Retry { ids, all, rate, .. } => {
            // An operator whose subscriber is called `retry` may expect `letters retry` to count its dead letters.
            if ids.is_empty() && query.is_empty() && !all {
                return Err("name the dead letters by their ids, --source, --kind or --cause, or give --all".into());
            }
            let chosen = choose(&mut queue.api, &ids, &query).await?;
            queue.retry(chosen, rate, target.output).await
        }
        LettersCommand::Discard { ids, count, force, .. } => {
            let chosen = choose(&mut queue.api, &ids, &query).await?;
            if ids.is_empty() {
                check_count(chosen.len(), count)?;
            }
            queue.discard(&chosen, force, target.output).await
        }
    }
}

/// Fails with advice if the node lacks the routes. Their 404 would otherwise look like a missing dead letter.
async fn check_release(api: &mut NodeApi) -> Result<(), CommandError> {
    // With this kind, the node reads neither its subscribers' queues nor its sends.
    let answer = api.send_as_operator(Call::get(format!("{PATH}?kind=table&limit=1"))).await?;
    if answer.status != StatusCode::NOT_FOUND {
        return expect(answer, StatusCode::OK).map(drop);
    }
    let why = format!(
        "{} has no list of all dead letters; it may run an earlier release. Ask another node, or use `letters NAME` \
         for one subscriber or table, and `sends list --dead-letters`",
        api.at
    );
    Err(CommandError::new("not-found", why))
}

impl Filter {
    /// The parameters of the query, each with a `&` after it.
    fn query(&self) -> String {
        let cause = self.cause.as_deref().map(str::trim).filter(|cause| !cause.is_empty());
        let mut query = String::new();
        for (name, value) in
            [("source", self.source.as_deref()), ("kind", self.kind.as_deref()), ("cause", cause)]
        {
            if let Some(value) = value {
                query += &format!("{name}={}&", encoded(value));
            }
        }
        query
    }
}

/// Selects the dead letters by `ids`, or else by the filter in `query`.
async fn choose(
    api: &mut NodeApi,
    ids: &[String],
    query: &str,
) -> Result<Vec<Chosen>, Box<dyn Error>> {
    let mut chosen = Vec::new();
    for id in ids {
        chosen.push(find(api, id).await?);
    }

    let mut next = ids.is_empty().then(String::new);
    while let Some(from) = next {
        let path = format!("{PATH}?{query}from={}&limit=1000", encoded(&from));
        let page: Page = serde_json::from_value(api.get(&path).await?)?;
        chosen.extend(page.items.into_iter().map(Chosen::from));
        next = page.next;
    }
    if chosen.is_empty() {
        return Err("no dead letter fits; `letters` shows their sources and causes".into());
    }
    Ok(chosen)
}

/// Reads the dead letter that `operand` names: an id, which `@VERSION` may follow.
async fn find(api: &mut NodeApi, operand: &str) -> Result<Chosen, CommandError> {
    let (id, version) = split_version(operand);
    let answer = api.send_as_operator(Call::get(format!("{PATH}/-?id={}", encoded(id)))).await?;
    let letter = if answer.status == StatusCode::NOT_FOUND && version.is_some() {
        // A repeated command goes on with its other dead letters. The node refuses this one, and the result says so.
        Letter { id: id.to_owned(), attempts: 0, version: 0, held: false }
    } else {
        let answer = expect(answer, StatusCode::OK)?;
        answer.json().ok_or_else(|| rejection(&answer))?
    };
    let listed = Chosen::from(letter);
    Ok(Chosen {
        version: version.unwrap_or(listed.version),
        is_pinned: version.is_some(),
        ..listed
    })
}

/// Splits `ID@VERSION`. The name of a send may contain `@` too, so only a number after the last one is a version.
/// A name that ends like a version, such as `a@7`, is written with a bare `@` after it.
fn split_version(operand: &str) -> (&str, Option<u64>) {
    match operand.rsplit_once('@') {
        Some((id, "")) => (id, None),
        Some((id, version)) => {
            version.parse().map_or((operand, None), |version| (id, Some(version)))
        }
        None => (operand, None),
    }
}

impl From<Letter> for Chosen {
    fn from(letter: Letter) -> Self {
        let Letter { id, attempts, version, held } = letter;
        let watched = if let Some(name) = id.strip_prefix("send:") {
            Watched::Send { name: name.to_owned(), version, is_held: held }
        } else {
            // The route of one queue calls a subscriber `NAME`, and a table `table:NAME`.
            let (queue, event) = id.rsplit_once(':').unwrap_or_default();
            let queue = queue.strip_prefix("subscriber:").unwrap_or(queue);
            Watched::Event { queue: queue.to_owned(), event: event.to_owned(), attempts }
        };
        Self { id, version, is_pinned: false, watched }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_number_at_the_end_is_a_version() {
        assert_eq!(split_version("send:ann@example.com"), ("send:ann@example.com", None));
        assert_eq!(split_version("send:ann@example.com@3"), ("send:ann@example.com", Some(3)));
        assert_eq!(split_version("send:a@7@"), ("send:a@7", None));
    }
}
