//! Pauses, resumes and runs schedules, subscribers and jobs.

use axum::http::Method;
use catga_operator_api::List;
use catga_operator_api::pauses::PausedWork;
use catga_runtime::{Pausable, Pause};
use catga_vocabulary::{Fault, FaultCode};

use super::jobs;
use super::request::{AdminRequest, AdminRoute, Answer, done, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] = &[
    (LIST, |request| Box::pin(list(request))),
    (PAUSE, |request| Box::pin(pause(request))),
    (RESUME, |request| Box::pin(resume(request))),
    (RUN, |request| Box::pin(run(request))),
];

const KIND: (&str, &str) = ("kind", "`schedule`, `subscriber` or `send`");

const LIST: BuiltIn = BuiltIn {
    path: "/cluster/pauses",
    name: "ListPausedWork",
    summary: "Lists the work that operators have paused",
    role: Some(Role::Viewer),
    answer: "The paused work",
    reply: Reply::Named(named!(List<PausedWork>, "CatgaPauses")),
    ..BuiltIn::FOR_OPERATORS
};

const RESUME: BuiltIn = BuiltIn {
    method: Method::DELETE,
    path: "/cluster/pauses/{kind}/{name}",
    name: "ResumePausedWork",
    summary: "Ends the pause of an operator",
    role: Some(Role::Operator),
    params: &[KIND, ("name", "The name of the schedule, the subscriber or the command")],
    status: "204",
    answer: "Done",
    ..BuiltIn::FOR_OPERATORS
};

const PAUSE: BuiltIn = BuiltIn {
    method: Method::POST,
    name: "PauseBackgroundWork",
    summary: "Pauses a schedule, a subscriber, or the sends of a command",
    query: &[QueryParam::text("reason", "A note for other operators")],
    ..RESUME
};

const RUN: BuiltIn = BuiltIn {
    path: "/cluster/run/{kind}/{name}",
    name: "RunBackgroundWork",
    summary: "Runs a schedule, the retries of a subscriber, or one send now",
    params: &[KIND, ("name", "The name of the schedule, the subscriber or the send")],
    query: &[jobs::NAME, jobs::TENANT, jobs::VERSION],
    ..PAUSE
};

async fn list(request: &mut AdminRequest) -> Answer {
    let is_viewer = request.checked()?.is_viewer();
    let item = |Pause { kind, name, by, reason, since, .. }| PausedWork {
        kind: kind.as_str().to_owned(),
        name,
        since,
        by: (!is_viewer).then_some(by),
        reason: (!is_viewer).then_some(reason),
    };
    let pauses = request.node.pauses().list().await?;
    found(&List { items: pauses.into_iter().map(item).collect() })
}

async fn pause(request: &mut AdminRequest) -> Answer {
    let name = request.param("name");
    let reason = request.query.text("reason").unwrap_or_default();
    let pauses = request.checked()?.node.pauses();
    done(pauses.pause(kind(request)?, &name, request.operator(), &reason).await)
}

async fn resume(request: &mut AdminRequest) -> Answer {
    let pauses = request.checked()?.node.pauses();
    done(pauses.resume(kind(request)?, &request.param("name")).await.map(drop))
}

async fn run(request: &mut AdminRequest) -> Answer {
    let kind = kind(request)?;
    if kind != Pausable::Sends {
        let name = jobs::name(request);
        return done(request.checked()?.node.pauses().run_now(kind, &name).await);
    }
    let version = jobs::version(request);
    let name = jobs::listed_name(request).await?;
    let node = &request.node;
    done(node.sends().run_now(&jobs::changed_name(node, name, version).await?, version).await)
}

fn kind(request: &AdminRequest) -> Result<Pausable, Fault> {
    let unknown = || Fault::new(FaultCode::NotFound, format!("the kind must be {}", KIND.1));
    Pausable::named(&request.param("kind")).ok_or_else(unknown)
}
