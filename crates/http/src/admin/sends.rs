//! Shows, retries and discards the sends that have not run.

use axum::extract::Path;
use axum::http::Method;
use axum::response::Response;
use catga_core::{Fault, FaultCode, Timestamp};
use catga_runtime::{Node, SendStatus};
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::AdminState;
use super::request::{AdminRequest, FROM, LIMIT, page};
use crate::Role;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::{BuiltIn, ParamType, QueryParam};
use crate::schema::json::named_object;

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> [(BuiltIn, Handler<AdminState>); 4] {
    [
        (LIST, handler(list)),
        (SHOW, handler(show)),
        (RETRY, handler(retry)),
        (DISCARD, handler(discard)),
    ]
}

const DEAD_LETTERS: QueryParam = QueryParam {
    name: "deadLetters",
    kind: ParamType::Flag,
    description: "Only the sends that are not retried any more",
};

const NAME: QueryParam = QueryParam {
    name: "name",
    kind: ParamType::Text,
    description: "Replaces the name in the path, where a browser would rewrite `..`",
};

const VERSION: QueryParam = QueryParam {
    name: "version",
    kind: ParamType::Count,
    description: "The `version` of the send; with another one the status is 409",
};

const FORCE: QueryParam = QueryParam {
    name: "force",
    kind: ParamType::Flag,
    description: "Discards it although an attempt may be running, which may still complete",
};

const LIST: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/sends",
    name: "ListSends",
    summary: "Lists the sends that have not run",
    role: Some(Role::Viewer),
    query: &[DEAD_LETTERS, FROM, LIMIT],
    answer: "A page: `items`, and `next` unless it is the last",
    reply: Some(named_object::<Sends>),
    ..BuiltIn::FOR_OPERATORS
};

const SHOW: BuiltIn = BuiltIn {
    path: "/cluster/sends/{name}",
    name: "ShowSend",
    summary: "Shows a send that has not run",
    params: &[(
        "name",
        "The name of the send, as the list shows it or as the program has written it",
    )],
    query: &[NAME],
    answer: "The send with its payload",
    reply: Some(named_object::<SendBody>),
    role: Some(Role::Reader),
    ..LIST
};

const RETRY: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/sends/{name}/retry",
    name: "RetrySend",
    summary: "Retries a failed send immediately",
    query: &[NAME, VERSION],
    status: "204",
    answer: "The request is recorded",
    reply: None,
    role: Some(Role::Operator),
    ..SHOW
};

const DISCARD: BuiltIn = BuiltIn {
    method: Method::DELETE,
    path: "/cluster/sends/{name}",
    name: "DiscardSend",
    summary: "Removes a send; the status is 409 while an attempt may be running",
    query: &[NAME, VERSION, FORCE],
    ..RETRY
};

/// A page of the sends that have not run.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CatgaSends)]
struct Sends {
    /// In the order of their names.
    items: Vec<SendBody>,
    /// Where the next page begins; null after the last. A viewer gets only the first page.
    next: Option<String>,
}

/// A send that waits or is a dead letter.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = CatgaSend)]
struct SendBody {
    /// Its name. A viewer does not get it.
    #[schema(required = false)]
    name: String,
    /// The name of its command.
    command: String,
    /// The command; not in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<Value>,
    /// When the next attempt is due; null for a dead letter.
    #[schema(required, value_type = Option<String>)]
    due: Option<Timestamp>,
    /// The number of failed attempts.
    attempts: u32,
    /// The error of the last of them. A viewer does not get it.
    last_error: Option<String>,
    /// That error without numbers, ids and quoted parts. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<String>,
    /// Changes when it is replaced, becomes a dead letter, or is retried as one. A viewer does not get it.
    #[schema(required = false)]
    version: u64,
    /// True if an attempt may be running. A viewer does not get it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    running: bool,
}

/// What a viewer gets of a [`SendBody`].
#[derive(Debug, Serialize)]
struct ViewerSend {
    command: String,
    due: Option<Timestamp>,
    attempts: u32,
}

impl From<SendStatus> for SendBody {
    fn from(send: SendStatus) -> Self {
        let cause = send.cause();
        let SendStatus {
            name, command, payload, due, attempts, last_error, version, running, ..
        } = send;
        Self { name, command, payload, due, attempts, last_error, cause, version, running }
    }
}

impl From<SendStatus> for ViewerSend {
    fn from(SendStatus { command, due, attempts, .. }: SendStatus) -> Self {
        Self { command, due, attempts }
    }
}

async fn list(mut request: AdminRequest) -> Response {
    let only_dead = request.query.flag(DEAD_LETTERS.name);
    let (from, limit) = page(&mut request.query);
    let read = async {
        // By the place at which a page begins, a viewer could guess the names.
        if request.is_viewer() && !from.is_empty() {
            return Err(Fault::invalid("a viewer gets only the first page of sends"));
        }
        let sends = request.node.sends();
        let page = match only_dead {
            true => sends.dead_letters(&from, limit).await?,
            false => sends.list(&from, limit).await?,
        };
        let items = page.items.into_iter();
        Ok(match request.is_viewer() {
            true => json!({ "items": items.map(ViewerSend::from).collect::<Vec<_>>() }),
            false => json!(Sends { items: items.map(SendBody::from).collect(), next: page.next }),
        })
    };
    request.found(read).await
}

async fn show(Path(name): Path<String>, mut request: AdminRequest) -> Response {
    let (name, node) = (request.query.text(NAME.name).unwrap_or(name), &request.node);
    let read = async { node.sends().get(&name).await.map(SendBody::from) };
    request.found(read).await
}

async fn retry(Path(name): Path<String>, mut request: AdminRequest) -> Response {
    let version = version(&mut request);
    let (name, node) = (request.query.text(NAME.name).unwrap_or(name), &request.node);
    let retry = async {
        let name = changed_name(node, name, version).await?;
        match version {
            Some(version) => node.sends().retry_version(&name, version).await,
            None => node.sends().retry(&name).await,
        }
    };
    request.recorded(retry).await
}

async fn discard(Path(name): Path<String>, mut request: AdminRequest) -> Response {
    let (version, is_forced) = (version(&mut request), request.query.flag(FORCE.name));
    let (name, node) = (request.query.text(NAME.name).unwrap_or(name), &request.node);
    let discard = async {
        let name = changed_name(node, name, version).await?;
        match version {
            _ if !is_forced => node.sends().discard_idle(&name, version).await,
            Some(version) => node.sends().discard_version(&name, version).await,
            None => node.sends().discard(&name).await,
        }
    };
    request.recorded(discard).await
}

fn version(request: &mut AdminRequest) -> Option<u64> {
    let parse = |text: &str| text.parse().map_err(|_| format!("`{text}` is not a version"));
    request.query.one(VERSION.name, parse)
}

/// The name under which a send is listed. With a `version` that is `name`. Otherwise `name` may also be the text that
/// names a send, but it must not fit both: the repetition of a change would hit the other one.
async fn changed_name(node: &Node, name: String, version: Option<u64>) -> Result<String, Fault> {
    let Ok(send) = node.sends().get(&name).await else { return Ok(name) };
    if version.is_some() && send.name != name {
        let message = format!("no send is listed as {name}, but one as {}", send.name);
        return Err(Fault::new(FaultCode::NotFound, message));
    } else if version.is_some() {
        return Ok(name);
    }
    let text = name.replace('%', "%25").replace('/', "%2F");
    if send.name != text && node.sends().get(&text).await.is_ok_and(|other| other.name == text) {
        let message = format!(
            "this name fits two sends: add `--if-version {}` for {name}, or name {text} for the other one",
            send.version
        );
        return Err(Fault::new(FaultCode::WrongState, message));
    }
    Ok(send.name)
}
