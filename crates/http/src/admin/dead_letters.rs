use axum::Json;
use axum::extract::Path;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use catga_core::{Fault, FaultCode, Position};
use catga_runtime::{DeadLetter, FindingCode, HistoryCursor};
use serde::Serialize;
use utoipa::ToSchema;

use super::AdminState;
use super::request::AdminRequest;
use crate::Role;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::{BuiltIn, ParamType, QueryParam};
use crate::response::problem::Problem;
use crate::schema::json::named;

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> [(BuiltIn, Handler<AdminState>); 3] {
    [(LIST, handler(list)), (RETRY, handler(retry)), (DISCARD, handler(discard))]
}

const SUBSCRIBER: (&str, &str) = ("subscriber", "The name of the subscriber");
const EVENT: (&str, &str) = ("event", "The event, as the list has it: `1a2b-0-ff.0`");

const DISCARDED: QueryParam = QueryParam {
    name: "discarded",
    kind: ParamType::Flag,
    description: "Also lists the events that were discarded lately",
};

const ATTEMPTS: QueryParam = QueryParam {
    name: "attempts",
    kind: ParamType::Count,
    description: "The `attempts` of the dead letter; the status is 409 if it has changed or another request is unfinished",
};

const FORCE: QueryParam = QueryParam {
    name: "force",
    kind: ParamType::Flag,
    description: "Discards it although a retry may be running, which may still complete. Not with `attempts`",
};

const LIST: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/subscribers/{subscriber}/dead-letters",
    name: "ListDeadLetters",
    summary: "Lists the events that a subscriber could not process",
    role: Some(Role::Viewer),
    params: &[SUBSCRIBER],
    query: &[DISCARDED],
    answer: "The dead letters, oldest first",
    reply: Some(named::<DeadLetters>),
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
    reply: None,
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
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct DeadLetters {
    /// Oldest first.
    dead_letters: Vec<DeadLetterBody>,
    /// True if this node holds its jobs, and so makes no retry.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    held: bool,
    /// The events that were discarded lately, if they were asked for; for a table, their effects. A viewer does not get them.
    #[serde(skip_serializing_if = "Option::is_none")]
    discarded: Option<Vec<String>>,
}

/// An event that a subscriber could not process.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = Letter)]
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

async fn list(Path(subscriber): Path<String>, mut request: AdminRequest) -> Response {
    let (with_discarded, node) = (request.query.flag(DISCARDED.name), &request.node);
    let read = async {
        let letters = node.dead_letters(&subscriber).await?;
        if !with_discarded {
            return Ok((letters, None));
        }
        // After the list, so that it has each discard that has removed a letter.
        let discarded = node.discarded_dead_letters(&subscriber).await?.into_iter();
        let discarded = discarded.map(|(position, index)| match index {
            Some(index) => format!("{position}.{index}"),
            None => position.to_string(),
        });
        Ok::<_, Fault>((letters, Some(discarded.collect::<Vec<_>>())))
    };
    match Box::pin(read).await {
        Ok((letters, discarded)) => {
            let letters = letters.into_iter().map(DeadLetterBody::from);
            // A hold does not stop tables.
            let held = request.node.subscribers().iter().any(|it| it.name == subscriber)
                && request
                    .node
                    .health()
                    .findings
                    .iter()
                    .any(|it| it.code == FindingCode::JobsHeld.as_str());
            if request.is_viewer() {
                let dead_letters = letters.map(ViewerLetter::from).collect();
                return Json(ViewerLetters { dead_letters, held }).into_response();
            }
            Json(DeadLetters { dead_letters: letters.collect(), held, discarded }).into_response()
        }
        Err(fault) => problem(&fault, request.trace),
    }
}

async fn retry(
    Path((subscriber, event)): Path<(String, String)>,
    mut request: AdminRequest,
) -> Response {
    let (attempts, node) = (attempts(&mut request), &request.node);
    let retry = async |position, index| match attempts {
        Some(seen) => node.retry_idle_dead_letter(&subscriber, position, index, seen).await,
        None => node.retry_dead_letter(&subscriber, position, index).await,
    };
    change(&event, &request, retry).await
}

async fn discard(
    Path((subscriber, event)): Path<(String, String)>,
    mut request: AdminRequest,
) -> Response {
    let (attempts, is_forced) = (attempts(&mut request), request.query.flag(FORCE.name));
    if is_forced && attempts.is_some() {
        return request.reject(Fault::invalid("give `force` or `attempts`, not both"));
    }
    let node = &request.node;
    let discard = async |position, index| match is_forced {
        true => node.discard_dead_letter(&subscriber, position, index).await,
        false => node.discard_idle_dead_letter(&subscriber, position, index, attempts).await,
    };
    change(&event, &request, discard).await
}

fn attempts(request: &mut AdminRequest) -> Option<u32> {
    let parse = |text: &str| text.parse().map_err(|_| format!("`{text}` is not a number"));
    request.query.one(ATTEMPTS.name, parse)
}

/// Requests a change of the dead letter `event`, which is text from the path.
async fn change(
    event: &str,
    request: &AdminRequest,
    change: impl AsyncFnOnce(Position, u32) -> Result<(), Fault>,
) -> Response {
    if let Err(invalid) = request.query.clone().finish() {
        return request.reject(invalid);
    }
    let changed = match parse(event) {
        Ok((position, index)) => Box::pin(change(position, index)).await,
        Err(why) => Err(Fault::new(FaultCode::InvalidMessage, why)),
    };
    match changed {
        Ok(()) => StatusCode::ACCEPTED.into_response(),
        Err(fault) => problem(&fault, request.trace),
    }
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
fn problem(fault: &Fault, trace: u128) -> Response {
    let problem = match fault.code() {
        FaultCode::InvalidMessage => {
            Problem::new(StatusCode::NOT_FOUND, fault.code().as_str(), fault.message(), trace)
        }
        _ => Problem::fault(fault, true, trace),
    };
    problem.into_response()
}
