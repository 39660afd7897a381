//! Lists schedules, and removes those of former releases.

use axum::extract::Path;
use axum::http::Method;
use axum::response::Response;
use catga_core::Timestamp;
use catga_runtime::ScheduleStatus;
use serde::Serialize;
use utoipa::ToSchema;

use super::AdminState;
use super::request::AdminRequest;
use crate::Role;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::BuiltIn;
use crate::schema::json::named_object;

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> [(BuiltIn, Handler<AdminState>); 2] {
    [(LIST, handler(list)), (REMOVE, handler(remove))]
}

const LIST: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/schedules",
    name: "ListSchedules",
    summary: "Lists the schedules",
    role: Some(Role::Viewer),
    answer: "`items`, each with `name`, `cron`, `last` and `next`",
    reply: Some(named_object::<Schedules>),
    ..BuiltIn::FOR_OPERATORS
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
    role: None,
    ..LIST
};

/// The schedules that a leader has recorded.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CatgaSchedules)]
struct Schedules {
    /// In the order of their names.
    items: Vec<Schedule>,
}

/// A schedule. Viewers get all of it, so it has nothing of the command.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CatgaSchedule)]
struct Schedule {
    /// Its name.
    name: String,
    /// Its cron expression and time zone.
    cron: String,
    /// The last occurrence that was sent.
    #[schema(required, value_type = Option<String>)]
    last: Option<Timestamp>,
    /// The next occurrence; null if this node does not have the schedule.
    #[schema(required, value_type = Option<String>)]
    next: Option<Timestamp>,
}

async fn list(request: AdminRequest) -> Response {
    let item = |ScheduleStatus { name, cron, last, next, .. }| Schedule { name, cron, last, next };
    let read = async {
        Ok(Schedules { items: request.node.schedules().await?.into_iter().map(item).collect() })
    };
    request.found(read).await
}

async fn remove(Path(name): Path<String>, request: AdminRequest) -> Response {
    request.recorded(request.node.remove_schedule(&name)).await
}
