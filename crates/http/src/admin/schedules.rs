//! Lists schedules, and removes those of former releases.

use axum::http::Method;
use catga_runtime::ScheduleStatus;
use catga_vocabulary::Timestamp;
use serde::Serialize;

use super::request::{AdminRequest, AdminRoute, Answer, done, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] =
    &[(LIST, |it| Box::pin(list(it))), (REMOVE, |it| Box::pin(remove(it)))];

const LIST: BuiltIn = BuiltIn {
    path: "/cluster/schedules",
    name: "ListSchedules",
    summary: "Lists the schedules",
    role: Some(Role::Viewer),
    answer: "`items`, each with `name`, `cron`, `last` and `next`",
    reply: Reply::Named(named!(Schedules, "CatgaSchedules")),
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
    reply: Reply::Empty,
    role: None,
    ..LIST
};

/// The schedules that a leader has recorded.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaSchedules))]
struct Schedules {
    /// In the order of their names.
    items: Vec<Schedule>,
}

/// A schedule. Viewers get all of it, so it has nothing of the command.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaSchedule))]
struct Schedule {
    /// Its name.
    name: String,
    /// Its cron expression and time zone.
    cron: String,
    /// The last occurrence that was sent.
    #[cfg_attr(test, schema(required, value_type = Option<String>))]
    last: Option<Timestamp>,
    /// The next occurrence; null if this node does not have the schedule.
    #[cfg_attr(test, schema(required, value_type = Option<String>))]
    next: Option<Timestamp>,
}

async fn list(request: &mut AdminRequest) -> Answer {
    let item = |ScheduleStatus { name, cron, last, next, .. }| Schedule { name, cron, last, next };
    let all = request.checked()?.node.schedules().await?;
    found(&Schedules { items: all.into_iter().map(item).collect() })
}

async fn remove(request: &mut AdminRequest) -> Answer {
    done(request.checked()?.node.remove_schedule(&request.param("name")).await)
}
