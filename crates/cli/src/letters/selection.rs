//! Selects dead letters of any kind, by their ids or by a filter.

use std::error::Error;

use catga_operator_api::Page;
use catga_operator_api::dead_letters::DeadLetter;
use hyper::StatusCode;

use super::queue::Chosen;
use super::{Filter, PATH};
use crate::client::Call;
use crate::failure::CommandError;
use crate::node::{NodeApi, expect};
use crate::operator::encoded;

impl Filter {
    /// The parameters of the query, each with a `&` after it.
    pub(super) fn query(&self) -> String {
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
pub(super) async fn choose(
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
        let page = api.get::<Page<DeadLetter>>(&path).await?.body;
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
    let is_missing = matches!(answer.status, StatusCode::NOT_FOUND | StatusCode::GONE);
    let listed = if is_missing && version.is_some() {
        // A repeated command goes on with its other dead letters. The node refuses this one, and the result says so.
        Chosen::new(id.to_owned(), 0, 0, false)
    } else {
        Chosen::from(expect(answer, StatusCode::OK)?.reply::<DeadLetter>()?.body)
    };
    Ok(Chosen {
        version: version.unwrap_or(listed.version),
        is_pinned: version.is_some(),
        ..listed
    })
}

/// Splits `ID@VERSION`. The name of a job may contain `@` too, so only a number after the last one is a version.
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

impl From<DeadLetter> for Chosen {
    fn from(letter: DeadLetter) -> Self {
        // Only the reply to a viewer lacks the id or the version.
        let version = letter.version.unwrap_or_default();
        Self::new(letter.id.unwrap_or_default(), version, letter.attempts, letter.held)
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
