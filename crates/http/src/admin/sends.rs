//! Shows, retries and discards the sends that have not run.

use std::collections::BTreeSet;

use axum::http::Method;
use catga_runtime::{Node, Progress, SagaName, SendFilter, SendStatus};
use catga_vocabulary::{Fault, FaultCode, Timestamp, owned_name};
use serde::Serialize;
use serde_json::{Value, json};

use super::history::parameters::time;
use super::history::rejection::Rejection;
use super::request::{AdminRequest, AdminRoute, Answer, FROM, LIMIT, done, found, page};
use crate::Role;
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::schema::built_in::named;
use crate::schema::json::object;

pub(super) const ROUTES: &[AdminRoute] = &[
    (LIST, |it| Box::pin(list(it))),
    (SHOW, |it| Box::pin(show(it))),
    (RETRY, |it| Box::pin(retry(it))),
    (DISCARD, |it| Box::pin(discard(it))),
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
    answer: "A page: `items`, and `next` unless it is the last",
    reply: Reply::Named(named!(Sends, "CatgaSends")),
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
    reply: Reply::Named(named!(SendBody, "CatgaSend")),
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

/// A page of the sends that have not run.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaSends))]
struct Sends {
    /// In the order of their names, or of their times with `byTime`.
    items: Vec<SendBody>,
    /// Where the next page begins; null after the last. A viewer gets only the first page.
    next: Option<String>,
}

/// A send that waits or is a dead letter.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaSend))]
#[serde(rename_all = "camelCase")]
struct SendBody {
    /// Its name. A viewer does not get it.
    #[cfg_attr(test, schema(required = false))]
    name: String,
    /// The name of its command.
    command: String,
    /// The command; not in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<Value>,
    /// When the next attempt is due; null for a dead letter.
    #[cfg_attr(test, schema(required, value_type = Option<String>))]
    due: Option<Timestamp>,
    /// The number of failed attempts.
    attempts: u32,
    /// The error of the last of them. A viewer does not get it.
    last_error: Option<String>,
    /// That error without numbers, ids and quoted parts. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<String>,
    /// Changes when it is replaced, becomes a dead letter, or is retried as one. A viewer does not get it.
    #[cfg_attr(test, schema(required = false))]
    version: u64,
    /// True if an attempt may be running. A viewer does not get it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    running: bool,
    /// What the running attempt has last reported. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    progress: Option<SendProgress>,
    /// Its rule and its next occurrence, if a handler has scheduled it. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    schedule: Option<ScheduleOfSend>,
    /// The saga whose compensation it repeats.
    #[serde(skip_serializing_if = "Option::is_none")]
    compensated_saga: Option<CompensatedSaga>,
}

/// The rule and the next occurrence of a send that recurs. To discard the send ends its schedule.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaSendSchedule))]
struct ScheduleOfSend {
    /// Its calendar in words.
    rule: String,
    /// The time of the first occurrence that has not ended.
    #[cfg_attr(test, schema(value_type = String))]
    occurrence: Timestamp,
    /// Which missed occurrences run: `all`, `one` or `none`.
    missed: &'static str,
}

/// How far a send is.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaSendProgress))]
struct SendProgress {
    done: u64,
    total: u64,
}

/// The saga whose compensation a send repeats.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaCompensatedSaga))]
struct CompensatedSaga {
    /// The name of its command.
    command: String,
    /// Its key. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The caller to whom the key belongs. A viewer does not get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    principal: Option<String>,
}

impl CompensatedSaga {
    fn for_reader(saga: SagaName) -> Self {
        Self { command: saga.command, key: Some(saga.key), principal: saga.principal }
    }

    fn for_viewer(saga: SagaName) -> Self {
        Self { command: saga.command, key: None, principal: None }
    }
}

/// What a viewer gets of a [`SendBody`].
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ViewerSend {
    command: String,
    due: Option<Timestamp>,
    attempts: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    compensated_saga: Option<CompensatedSaga>,
}

impl From<SendStatus> for SendBody {
    fn from(send: SendStatus) -> Self {
        let cause = send.cause();
        let schedule = send.schedule.clone().map(|schedule| ScheduleOfSend {
            rule: schedule.rule,
            occurrence: schedule.occurrence,
            missed: schedule.missed,
        });
        let progress = send.progress.map(|Progress { done, total }| SendProgress { done, total });
        let compensated_saga = send.compensated_saga.clone().map(CompensatedSaga::for_reader);
        let SendStatus {
            name, command, payload, due, attempts, last_error, version, running, ..
        } = send;
        Self {
            name,
            command,
            payload,
            due,
            attempts,
            last_error,
            cause,
            version,
            running,
            progress,
            schedule,
            compensated_saga,
        }
    }
}

impl From<SendStatus> for ViewerSend {
    fn from(send: SendStatus) -> Self {
        let SendStatus { command, due, attempts, compensated_saga, .. } = send;
        let compensated_saga = compensated_saga.map(CompensatedSaga::for_viewer);
        Self { command, due, attempts, compensated_saga }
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
        return Err(Fault::invalid("a viewer gets only the first page of sends").into());
    }

    let page = sends.find(&filter, &from, limit).await?;
    let items = page.items.into_iter();
    found(&if request.is_viewer() {
        object! { "items": items.map(ViewerSend::from).collect::<Vec<_>>() }
    } else {
        json!(Sends { items: items.map(SendBody::from).collect(), next: page.next })
    })
}

async fn show(request: &mut AdminRequest) -> Answer {
    let name = listed_name(request).await?;
    let node = &request.node;
    found(&SendBody::from(node.sends().get(&name).await?))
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

/// The name in the request, or with a `tenant` the name under which that tenant's send is listed. It checks the query,
/// so read the other parameters first.
pub(super) async fn listed_name(request: &mut AdminRequest) -> Result<String, Rejection> {
    let name = name(request);
    let tenant = request.query.text_or_empty(TENANT.name);
    let sends = request.checked()?.node.sends();
    let Some(tenant) = tenant else { return Ok(name) };

    let one_part = name.replace('%', "%25").replace('/', "%2F");
    let mut names = BTreeSet::new();
    // An earlier release has stored the send under its plain name.
    for stored in [owned_name(&name, &tenant), owned_name(&one_part, &tenant), name.clone()] {
        match sends.get(&stored).await {
            Ok(send) if send.tenant.as_deref() == Some(tenant.as_str()) => {
                names.insert(send.name);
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
        _ => Fault::new(FaultCode::NotFound, format!("`{tenant}` has no send {name}")),
    };
    Err(fault.into())
}

pub(super) fn version(request: &mut AdminRequest) -> Option<u64> {
    let parse = |text: &str| text.parse().map_err(|_| format!("`{text}` is not a version"));
    request.query.one(VERSION.name, parse)
}

/// The name under which a send is listed. With a `version` that is `name`. Otherwise `name` may also be the text that
/// names a send, but it must not fit both: the repetition of a change would hit the other one.
pub(super) async fn changed_name(
    node: &Node,
    name: String,
    version: Option<u64>,
) -> Result<String, Fault> {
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
