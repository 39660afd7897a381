//! Shows, retries and discards the jobs that have not run.

use std::collections::BTreeSet;

use axum::http::Method;
use catga_operator_api::jobs::{CompensatedSaga, Job, JobProgress, JobSchedule, ViewerJob};
use catga_operator_api::{List, Page};
use catga_runtime::{Node, Progress, SendFilter, SendStatus};
use catga_vocabulary::{Fault, FaultCode, owned_name};

use super::history::parameters::time;
use super::history::rejection::Rejection;
use super::request::{AdminRequest, AdminRoute, Answer, FROM, LIMIT, done, found, page};
use crate::Role;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] = &[
    (LIST, |request| Box::pin(list(request))),
    (SHOW, |request| Box::pin(show(request))),
    (RETRY, |request| Box::pin(retry(request))),
    (DISCARD, |request| Box::pin(discard(request))),
];

const BY_TIME: QueryParam = QueryParam::flag(
    "byTime",
    "Lists them in the order in which they are due, without the dead letters",
);

const COMMAND: QueryParam = QueryParam::text("command", "Only the sends of this command");

const FAILING: QueryParam =
    QueryParam::flag("failing", "Only those that have failed, and are still retried");

const SINCE: QueryParam =
    QueryParam::text("since", "Only those that are due at this time or later. It implies `byTime`");

const UNTIL: QueryParam =
    QueryParam::text("until", "Only those that are due before this time. It implies `byTime`");

pub(super) const NAME: QueryParam =
    QueryParam::text("name", "Replaces the name in the path, where a browser would rewrite `..`");

pub(super) const TENANT: QueryParam = QueryParam::text(
    "tenant",
    "The tenant of the send, whose name is then the one that the program has written",
);

pub(super) const VERSION: QueryParam =
    QueryParam::count("version", "The `version` of the send; with another one the status is 409");

const FORCE: QueryParam = QueryParam::flag(
    "force",
    "Discards it although an attempt may be running, which may still complete",
);

const LIST: BuiltIn = BuiltIn {
    path: "/cluster/sends",
    name: "ListSends",
    summary: "Lists the sends that have not run",
    role: Some(Role::Viewer),
    query: &[BY_TIME, COMMAND, FAILING, SINCE, UNTIL, FROM, LIMIT],
    answer: "A page, in the order of the names, or of the times with `byTime`. A viewer gets only the first page",
    reply: Reply::Named(named!(Page<Job>, "CatgaSends")),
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
    query: &[NAME, TENANT],
    answer: "The send with its payload",
    reply: Reply::Named(named!(Job, "CatgaSend")),
    role: Some(Role::Reader),
    ..LIST
};

const RETRY: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/sends/{name}/retry",
    name: "RetrySend",
    summary: "Retries a failed send immediately",
    query: &[NAME, TENANT, VERSION],
    status: "204",
    answer: "The request is recorded",
    reply: Reply::Empty,
    role: Some(Role::Operator),
    ..SHOW
};

const DISCARD: BuiltIn = BuiltIn {
    method: Method::DELETE,
    path: "/cluster/sends/{name}",
    name: "DiscardSend",
    summary: "Removes a send; the status is 409 while an attempt may be running",
    query: &[NAME, TENANT, VERSION, FORCE],
    ..RETRY
};

fn job_reply(job: SendStatus) -> Job {
    let cause = job.cause();
    Job {
        name: job.name,
        command: job.command,
        payload: job.payload,
        due: job.due,
        attempts: job.attempts,
        last_error: job.last_error,
        cause,
        version: job.version,
        running: job.running,
        progress: job.progress.map(|Progress { done, total }| JobProgress { done, total }),
        schedule: job.schedule.map(|schedule| JobSchedule {
            rule: schedule.rule,
            occurrence: schedule.occurrence,
            missed: schedule.missed.to_owned(),
        }),
        compensated_saga: job.compensated_saga.map(|saga| CompensatedSaga {
            command: saga.command,
            key: Some(saga.key),
            principal: saga.principal,
        }),
    }
}

async fn list(request: &mut AdminRequest) -> Answer {
    let mut filter = SendFilter::default();
    filter.is_by_time = request.query.flag(BY_TIME.name);
    filter.command = request.query.text(COMMAND.name).map(|name| name.trim().to_owned());
    filter.is_failing = request.query.flag(FAILING.name);
    filter.since = request.query.one(SINCE.name, |text| time(text.trim()));
    filter.until = request.query.one(UNTIL.name, |text| time(text.trim()));
    let (from, limit) = page(&mut request.query);
    let sends = request.checked()?.node.sends();
    // By the place at which a page begins, a viewer could guess the names.
    if request.is_viewer() && !from.is_empty() {
        return Err(Fault::invalid("a viewer gets only the first page of jobs").into());
    }

    let page = sends.find(&filter, &from, limit).await?;
    let jobs = page.items.into_iter().map(job_reply);
    if request.is_viewer() {
        return found(&List { items: jobs.map(ViewerJob::from).collect() });
    }
    found(&Page { items: jobs.collect(), next: page.next })
}

async fn show(request: &mut AdminRequest) -> Answer {
    let name = listed_name(request).await?;
    let node = &request.node;
    found(&job_reply(node.sends().get(&name).await?))
}

async fn retry(request: &mut AdminRequest) -> Answer {
    let version = version(request);
    let name = listed_name(request).await?;
    let node = &request.node;
    let name = changed_name(node, name, version).await?;
    done(match version {
        Some(version) => node.sends().retry_version(&name, version).await,
        None => node.sends().retry(&name).await,
    })
}

async fn discard(request: &mut AdminRequest) -> Answer {
    let version = version(request);
    let is_forced = request.query.flag(FORCE.name);
    let name = listed_name(request).await?;
    let node = &request.node;
    let name = changed_name(node, name, version).await?;
    done(match version {
        _ if !is_forced => node.sends().discard_idle(&name, version).await,
        Some(version) => node.sends().discard_version(&name, version).await,
        None => node.sends().discard(&name).await,
    })
}

pub(super) fn name(request: &mut AdminRequest) -> String {
    request.query.text(NAME.name).unwrap_or_else(|| request.param("name"))
}

/// The name in the request, or with a `tenant` the name under which that tenant's job is listed. It checks the query,
/// so read the other parameters first.
pub(super) async fn listed_name(request: &mut AdminRequest) -> Result<String, Rejection> {
    let name = name(request);
    let tenant = request.query.text_or_empty(TENANT.name);
    let sends = request.checked()?.node.sends();
    let Some(tenant) = tenant else { return Ok(name) };

    let one_part = name.replace('%', "%25").replace('/', "%2F");
    let mut names = BTreeSet::new();
    // An earlier release has stored the job under its plain name.
    for stored in [owned_name(&name, &tenant), owned_name(&one_part, &tenant), name.clone()] {
        match sends.get(&stored).await {
            Ok(job) if job.tenant.as_deref() == Some(tenant.as_str()) => {
                names.insert(job.name);
            }
            Err(fault) if fault.code() != FaultCode::NotFound => return Err(fault.into()),
            _ => {}
        }
    }
    let fault = match (names.pop_first(), names.pop_first()) {
        (Some(only), None) => return Ok(only),
        (Some(first), Some(second)) => {
            let message = format!("this name fits two sends: write {first} or {second}");
            Fault::new(FaultCode::WrongState, message)
        }
        _ => Fault::new(FaultCode::NotFound, format!("`{tenant}` has no job {name}")),
    };
    Err(fault.into())
}

pub(super) fn version(request: &mut AdminRequest) -> Option<u64> {
    let parse = |text: &str| text.parse().map_err(|_| format!("`{text}` is not a version"));
    request.query.one(VERSION.name, parse)
}

/// The name under which a job is listed. With a `version` that is `name`. Otherwise `name` may also be the text that
/// names a job, but it must not fit both: the repetition of a change would hit the other one.
pub(super) async fn changed_name(
    node: &Node,
    name: String,
    version: Option<u64>,
) -> Result<String, Fault> {
    let Ok(job) = node.sends().get(&name).await else { return Ok(name) };
    if version.is_some() && job.name != name {
        let message = format!("no job is listed as {name}, but one as {}", job.name);
        return Err(Fault::new(FaultCode::NotFound, message));
    } else if version.is_some() {
        return Ok(name);
    }
    let text = name.replace('%', "%25").replace('/', "%2F");
    if job.name != text && node.sends().get(&text).await.is_ok_and(|other| other.name == text) {
        let message = format!(
            "this name fits two sends: add `--if-version {}` for {name}, or name {text} for the other one",
            job.version
        );
        return Err(Fault::new(FaultCode::WrongState, message));
    }
    Ok(job.name)
}
