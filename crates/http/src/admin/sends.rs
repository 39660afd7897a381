//! Shows, retries and discards the sends that have not run.

use axum::extract::{Path, Request, State};
use axum::http::Method;
use axum::response::Response;
use axum::routing::{MethodRouter, delete, get, post};
use catga_core::{FaultCode, StreamName};
use catga_runtime::Node;
use utoipa::openapi::schema::Type;

use super::AdminState;
use super::request::{FROM, LIMIT, found, object, page, recorded};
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

async fn list(State(state): State<AdminState>, request: Request) -> Response {
    let (trace, mut query) = state.trace_and_query(request);
    let result = async {
        let (only_dead, (from, limit)) = (query.flag(DEAD_LETTERS.name), page(&mut query));
        query.finish()?;
        Ok(match only_dead {
            true => state.node.sends().dead_letters(&from, limit).await?,
            false => state.node.sends().list(&from, limit).await?,
        })
    };
    found(result.await, trace)
}

async fn show(
    State(state): State<AdminState>,
    Path(name): Path<String>,
    request: Request,
) -> Response {
    let (trace, query) = state.trace_and_query(request);
    let result = async {
        query.finish()?;
        Ok(state.node.sends().get(&listed_name(&state.node, name).await).await?)
    };
    found(result.await, trace)
}

async fn retry(
    State(state): State<AdminState>,
    Path(name): Path<String>,
    request: Request,
) -> Response {
    let (trace, query) = state.trace_and_query(request);
    let result = async {
        query.finish()?;
        Ok(state.node.sends().retry(&listed_name(&state.node, name).await).await?)
    };
    recorded(result.await, trace)
}

async fn discard(
    State(state): State<AdminState>,
    Path(name): Path<String>,
    request: Request,
) -> Response {
    let (trace, query) = state.trace_and_query(request);
    let result = async {
        query.finish()?;
        Ok(state.node.sends().discard(&listed_name(&state.node, name).await).await?)
    };
    recorded(result.await, trace)
}

/// The name under which a send is listed: `name`, unless only the send whose name has that text exists.
async fn listed_name(node: &Node, name: String) -> String {
    // The name of a send is escaped like the key of a stream.
    let escaped = StreamName::new("", &name).as_str()[1..].to_owned();
    let is_missing = async |name: &str| {
        node.sends().get(name).await.is_err_and(|fault| fault.code() == FaultCode::NotFound)
    };
    if escaped != name && is_missing(&name).await && !is_missing(&escaped).await {
        escaped
    } else {
        name
    }
}
