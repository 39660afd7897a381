//! Lists schedules, and removes those of former releases.

use axum::http::Method;
use catga_operator_api::List;
use catga_operator_api::schedules::Schedule;
use catga_runtime::ScheduleStatus;

use super::request::{AdminRequest, AdminRoute, Answer, done, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] =
    &[(LIST, |request| Box::pin(list(request))), (REMOVE, |request| Box::pin(remove(request)))];

const LIST: BuiltIn = BuiltIn {
    path: "/cluster/schedules",
    name: "ListSchedules",
    summary: "Lists the schedules",
    role: Some(Role::Viewer),
    answer: "The schedules that a leader has recorded, in the order of their names",
    reply: Reply::Named(named!(List<Schedule>, "CatgaSchedules")),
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

async fn list(request: &mut AdminRequest) -> Answer {
    let item = |ScheduleStatus { name, cron, last, next, .. }| Schedule { name, cron, last, next };
    let all = request.checked()?.node.schedules().await?;
    found(&List { items: all.into_iter().map(item).collect() })
}

async fn remove(request: &mut AdminRequest) -> Answer {
    done(request.checked()?.node.remove_schedule(&request.param("name")).await)
}
