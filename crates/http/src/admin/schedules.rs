//! Lists schedules, and removes those of former releases.

use axum::extract::Path;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{MethodRouter, delete, get};
use serde_json::json;

use super::AdminState;
use super::request::{AdminRequest, object};
use crate::openapi::document::BuiltIn;

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> [(BuiltIn, MethodRouter<AdminState>); 2] {
    [(LIST, get(list)), (REMOVE, delete(remove))]
}

const LIST: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/schedules",
    name: "ListSchedules",
    summary: "Lists the schedules",
    for_operators: true,
    params: &[],
    query: &[],
    takes_body: false,
    status: "200",
    answer: "`items`, each with `name`, `cron`, `last` and `next`",
    reply: Some(object),
};

const REMOVE: BuiltIn = BuiltIn {
    method: Method::DELETE,
    path: "/cluster/schedules/{name}",
    name: "RemoveSchedule",
    summary: "Removes a schedule that the program does not have any more",
    params: &[("name", "The name of the schedule")],
    status: "204",
    answer: "The request is recorded",
    reply: None,
    ..LIST
};

async fn list(request: AdminRequest) -> Response {
    let read = async { request.node.schedules().await.map(|items| json!({ "items": items })) };
    request.found(read).await
}

async fn remove(Path(name): Path<String>, request: AdminRequest) -> Response {
    request.recorded(request.node.remove_schedule(&name)).await
}
