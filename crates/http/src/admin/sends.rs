//! Shows, retries and discards the sends that have not run.

use axum::extract::Path;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{MethodRouter, delete, get, post};
use catga_runtime::Node;
use utoipa::openapi::schema::Type;

use super::AdminState;
use super::request::{AdminRequest, FROM, LIMIT, object, page};
use crate::openapi::document::{BuiltIn, QueryParam};

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> [(BuiltIn, MethodRouter<AdminState>); 4] {
    [(LIST, get(list)), (SHOW, get(show)), (RETRY, post(retry)), (DISCARD, delete(discard))]
}

const DEAD_LETTERS: QueryParam = QueryParam {
    name: "deadLetters",
    kind: Type::Boolean,
    description: "Only the sends that are not retried any more",
};

const LIST: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/sends",
    name: "ListSends",
    summary: "Lists the sends that have not run",
    for_operators: true,
    params: &[],
    query: &[DEAD_LETTERS, FROM, LIMIT],
    takes_body: false,
    status: "200",
    answer: "A page: `items`, and `next` unless it is the last",
    reply: Some(object),
};

const SHOW: BuiltIn = BuiltIn {
    path: "/cluster/sends/{name}",
    name: "ShowSend",
    summary: "Shows a send that has not run",
    params: &[(
        "name",
        "The name of the send, as the list shows it or as the program has written it",
    )],
    query: &[],
    answer: "Its `command`, `payload`, `due`, `attempts` and `lastError`",
    ..LIST
};

const RETRY: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/sends/{name}/retry",
    name: "RetrySend",
    summary: "Retries a failed send immediately",
    status: "204",
    answer: "The request is recorded",
    reply: None,
    ..SHOW
};

const DISCARD: BuiltIn = BuiltIn {
    method: Method::DELETE,
    path: "/cluster/sends/{name}",
    name: "DiscardSend",
    summary: "Removes a send without running it",
    ..RETRY
};

async fn list(mut request: AdminRequest) -> Response {
    let only_dead = request.query.flag(DEAD_LETTERS.name);
    let (from, limit) = page(&mut request.query);
    match only_dead {
        true => request.found(request.node.sends().dead_letters(&from, limit)).await,
        false => request.found(request.node.sends().list(&from, limit)).await,
    }
}

async fn show(Path(name): Path<String>, request: AdminRequest) -> Response {
    let node = &request.node;
    request.found(async { node.sends().get(&listed_name(node, name).await).await }).await
}

async fn retry(Path(name): Path<String>, request: AdminRequest) -> Response {
    let node = &request.node;
    request.recorded(async { node.sends().retry(&listed_name(node, name).await).await }).await
}

async fn discard(Path(name): Path<String>, request: AdminRequest) -> Response {
    let node = &request.node;
    request.recorded(async { node.sends().discard(&listed_name(node, name).await).await }).await
}

/// The name under which a send is listed: `name`, unless only the send whose name has that text exists.
async fn listed_name(node: &Node, name: String) -> String {
    node.sends().get(&name).await.map_or(name, |send| send.name)
}
