//! Lists the leases.

use axum::http::Method;
use axum::response::Response;
use axum::routing::{MethodRouter, get};

use super::AdminState;
use super::request::{AdminRequest, FROM, LIMIT, object, page};
use crate::openapi::document::BuiltIn;

/// The OpenAPI description and the handler of the route.
pub(super) fn route() -> (BuiltIn, MethodRouter<AdminState>) {
    (LIST, get(list))
}

const LIST: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/leases",
    name: "ListLeases",
    summary: "Lists the leases of all nodes",
    for_operators: true,
    params: &[],
    query: &[FROM, LIMIT],
    takes_body: false,
    status: "200",
    answer: "A page: `items`, each with `name`, `node`, `token` and `since`, and `next` unless it is the last",
    reply: Some(object),
};

async fn list(mut request: AdminRequest) -> Response {
    let (from, limit) = page(&mut request.query);
    request.found(request.node.leases(&from, limit)).await
}
