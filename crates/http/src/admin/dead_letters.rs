//! The routes for the dead letters of one subscriber or table. They are older than [`letters`](super::letters), and
//! also tell the command line how a retry has ended.

use axum::http::{Method, StatusCode};
use axum::response::IntoResponse;
use catga_core::{Fault, FaultCode, Position};
use catga_runtime::{DeadLetter, FindingCode, HistoryCursor, SubscriberState};
use serde::Serialize;

use super::history::rejection::Rejection;
use super::request::{AdminRequest, AdminRoute, Answer, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] = &[
    (LIST, |it| Box::pin(list(it))),
    (RETRY, |it| Box::pin(retry(it))),
    (DISCARD, |it| Box::pin(discard(it))),
];

const SUBSCRIBER: (&str, &str) = ("subscriber", "The name of the subscriber");
const EVENT: (&str, &str) = ("event", "The event, as the list has it: `1a2b-0-ff.0`");

const DISCARDED: QueryParam =
    QueryParam::flag("discarded", "Also lists the events that were discarded lately");

const ATTEMPTS: QueryParam = QueryParam::count(
    "attempts",
    "The `attempts` of the dead letter; the status is 409 if it has changed or another request is unfinished",
);

const FORCE: QueryParam = QueryParam::flag(
    "force",
    "Discards it although a retry may be running, which may still complete. Not with `attempts`",
);

const LIST: BuiltIn = BuiltIn {
    path: "/cluster/subscribers/{subscriber}/dead-letters",
    name: "ListDeadLetters",
    summary: "Lists the events that a subscriber could not process",
    role: Some(Role::Viewer),
    params: &[SUBSCRIBER],
    query: &[DISCARDED],
    answer: "The dead letters, oldest first",
    reply: Reply::Named(named!(DeadLetters, "DeadLetters")),
    ..BuiltIn::FOR_OPERATORS
};

const RETRY: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/subscribers/{subscriber}/dead-letters/{event}/retry",
    name: "RetryDeadLetter",
    summary: "Delivers a dead letter again, and then the events that wait behind it",
    params: &[SUBSCRIBER, EVENT],
    query: &[ATTEMPTS],
    status: "202",
    answer: "The request is recorded; the node that owns the subscriber handles it",
    reply: Reply::Empty,
    role: Some(Role::Operator),
    ..LIST
};

const DISCARD: BuiltIn = BuiltIn {
    method: Method::DELETE,
    path: "/cluster/subscribers/{subscriber}/dead-letters/{event}",
    name: "DiscardDeadLetter",
    summary: "Discards a dead letter, and delivers the events that wait behind it",
    query: &[ATTEMPTS, FORCE],
    ..RETRY
};

/// The dead letters of a subscriber.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(rename_all = "camelCase")]
struct DeadLetters {
    /// Oldest first.
    dead_letters: Vec<DeadLetterBody>,
    /// True if this node holds its jobs or an operator has paused the subscriber, so that retries wait.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    held: bool,
    /// The events that were discarded lately, if they were asked for; for a table, their effects. A viewer does not get them.
    #[serde(skip_serializing_if = "Option::is_none")]
    discarded: Option<Vec<String>>,
}

/// An event that a subscriber could not process.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = Letter))]
#[serde(rename_all = "camelCase")]
struct DeadLetterBody {
    /// Its position, and its number within the effect.
    event: String,
    /// Its name.
    name: String,
    /// Its stream. A viewer does not get it.
    stream: String,
    /// The number of attempts to deliver it.
    attempts: u32,
    /// The last error. A viewer does not get it.
    error: String,
    /// The error without numbers, ids and quoted parts. A viewer does not get it.
    cause: String,
    /// The time of the last attempt.
    at: String,
    /// The number of later events of its stream that wait behind it.
    waiting: usize,
    /// True while it is being retried, so that an attempt may be running.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    running: bool,
    /// True until a retry has used all its attempts. The attempts of an outage do not count.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    retrying: bool,
}

/// What a viewer gets of [`DeadLetters`].
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ViewerLetters {
    dead_letters: Vec<ViewerLetter>,
    held: bool,
}

#[derive(Debug, Serialize)]
struct ViewerLetter {
    event: String,
    name: String,
    attempts: u32,
    at: String,
    waiting: usize,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    running: bool,
}

impl From<DeadLetterBody> for ViewerLetter {
    fn from(letter: DeadLetterBody) -> Self {
        let DeadLetterBody { event, name, attempts, at, waiting, running, .. } = letter;
        Self { event, name, attempts, at, waiting, running }
    }
}

impl From<DeadLetter> for DeadLetterBody {
    fn from(letter: DeadLetter) -> Self {
        Self {
            event: format!("{}.{}", letter.position, letter.index),
            cause: letter.cause(),
            retrying: letter.has_attempts_left(),
            name: letter.event,
            stream: letter.stream.as_str().to_owned(),
            attempts: letter.attempts,
            error: letter.error,
            at: letter.at.to_string(),
            waiting: letter.parked,
            running: letter.is_retried,
        }
    }
}

async fn list(request: &mut AdminRequest) -> Answer {
    let (subscriber, node) = (request.param("subscriber"), &request.node);
    let letters = node.dead_letters(&subscriber).await.map_err(rejection)?;
    let mut discarded = None;
    if request.query.flag(DISCARDED.name) {
        // After the list, so that it has each discard that has removed a letter.
        let events = node.discarded_dead_letters(&subscriber).await.map_err(rejection)?;
        discarded = Some(Vec::from_iter(events.iter().map(|(position, index)| match index {
            Some(index) => format!("{position}.{index}"),
            None => position.to_string(),
        })));
    }
    let letters = letters.into_iter().map(DeadLetterBody::from);
    // A hold does not stop tables.
    let has_hold =
        node.health().findings.iter().any(|it| it.code == FindingCode::JobsHeld.as_str());
    let own = node.subscribers().into_iter().find(|it| it.name == subscriber);
    let held = own.is_some_and(|it| has_hold || it.state == SubscriberState::PausedByOperator);
    if request.is_viewer() {
        let dead_letters = letters.map(ViewerLetter::from).collect();
        return found(&ViewerLetters { dead_letters, held });
    }
    found(&DeadLetters { dead_letters: letters.collect(), held, discarded })
}

async fn retry(request: &mut AdminRequest) -> Answer {
    let attempts = attempts(request);
    let (position, index) =
        parse(&request.checked()?.param("event")).map_err(Rejection::Missing)?;
    let (node, subscriber) = (&request.node, request.param("subscriber"));
    accepted(match attempts {
        Some(seen) => node.retry_idle_dead_letter(&subscriber, position, index, seen).await,
        None => node.retry_dead_letter(&subscriber, position, index).await,
    })
}

async fn discard(request: &mut AdminRequest) -> Answer {
    let (attempts, is_forced) = (attempts(request), request.query.flag(FORCE.name));
    if is_forced && attempts.is_some() {
        return Err(Fault::invalid("give `force` or `attempts`, not both").into());
    }
    let (position, index) =
        parse(&request.checked()?.param("event")).map_err(Rejection::Missing)?;
    let (node, subscriber) = (&request.node, request.param("subscriber"));
    accepted(match is_forced {
        true => node.discard_dead_letter(&subscriber, position, index).await,
        false => node.discard_idle_dead_letter(&subscriber, position, index, attempts).await,
    })
}

fn attempts(request: &mut AdminRequest) -> Option<u32> {
    let parse = |text: &str| text.parse().map_err(|_| format!("`{text}` is not a number"));
    request.query.one(ATTEMPTS.name, parse)
}

fn accepted(change: Result<(), Fault>) -> Answer {
    change.map(|()| StatusCode::ACCEPTED.into_response()).map_err(rejection)
}

/// Parses the position of an event and its index within the effect. The index is required, since an effect may have
/// several events.
fn parse(event: &str) -> Result<(Position, u32), String> {
    let event = event.trim();
    let cursor: HistoryCursor = event.parse().map_err(|error| format!("`{event}` is {error}"))?;
    let index = cursor.index().ok_or_else(|| {
        format!("`{event}` is a whole effect: name one event of it, as the list does: `{event}.0`")
    })?;
    Ok((cursor.position(), index))
}

/// Maps an unknown subscriber or event to 404.
fn rejection(fault: Fault) -> Rejection {
    match fault.code() {
        FaultCode::InvalidMessage => Rejection::Missing(fault.message().to_owned()),
        _ => fault.into(),
    }
}
