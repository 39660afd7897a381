//! The routes about the node itself. The probes and the status are on each server. The routes for operators (members,
//! backups, dead letters, personal data, the history, subscribers, sagas, jobs, schedules, leases and imports) exist
//! only with an admin token or an operator grant.

mod applications;
mod backup;
mod catalog;
pub(crate) mod cluster_status;
mod designer;
mod download;
mod event_lines;
mod gate;
pub(crate) mod health;
mod history;
mod incident;
mod jobs;
mod leases;
mod letters;
mod monitoring;
mod operator;
pub(crate) mod page;
mod passes;
mod pauses;
mod people;
mod performance;
mod request;
mod resume;
mod sagas;
mod schedules;
mod subscribers;
#[cfg(test)]
mod tests;
pub(crate) mod who_am_i;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::http::{Method, StatusCode};
use catga_monitor::{ClusterPerformance, Monitor, ServerFacts};
use catga_runtime::MembershipError;
use catga_vocabulary::FaultCode;

pub(crate) use self::backup::BackupDirectory;
pub(crate) use self::catalog::CatalogMessages;
use self::history::HistoryState;
pub(crate) use self::history::parameters::Parameters;
pub(crate) use self::history::{Aggregates, parameters};
use self::request::{AdminRequest, AdminRoute, Answer, done};
use crate::auth::access::{Access, Audience, Guard};
use crate::auth::passes::Passes;
use crate::base::drain::DrainState;
use crate::base::handler::Handler;
use crate::observer::Observer;
use crate::openapi::document::BuiltIn;
use crate::openapi::operation::Operation;

/// The state of the operator routes.
struct AdminState {
    observer: Arc<Observer>,
    /// Set by the program, never by a request.
    backups: Option<BackupDirectory>,
    history: HistoryState,
    monitor: Monitor,
    performance: ClusterPerformance,
    catalog: CatalogMessages,
    scans: catga_monitor::Scans,
    body_wait: Duration,
    passes: Arc<Passes>,
}

/// The settings of the server that the operator routes need.
pub(crate) struct AdminSettings<'a> {
    pub(crate) backups: Option<BackupDirectory>,
    pub(crate) body_wait: Duration,
    pub(crate) drain: DrainState,
    pub(crate) monitor: &'a OnceLock<Monitor>,
}

/// The operator routes, each behind its [`gate`].
pub(crate) struct AdminRouters {
    /// Routes at reserved paths, which the program must not use.
    pub(crate) reserved: Router,
    /// Routes that the program can shadow with its own.
    pub(crate) unreserved: Router,
}

pub(crate) fn routers(
    observer: &Arc<Observer>,
    access: &Arc<Access>,
    settings: AdminSettings<'_>,
    aggregates: Aggregates,
    version: String,
    catalog: CatalogMessages,
) -> AdminRouters {
    let facts = ServerFacts { version, has_backup_directory: settings.backups.is_some() };
    let monitor = settings.monitor.get_or_init(|| Monitor::start(&observer.node, facts));
    let state = Arc::new(AdminState {
        observer: observer.clone(),
        monitor: monitor.clone(),
        performance: ClusterPerformance::start(monitor),
        catalog,
        body_wait: settings.body_wait,
        passes: Arc::clone(&access.passes),
        backups: settings.backups,
        scans: catga_monitor::Scans::new(Arc::clone(observer.node.host())),
        history: HistoryState::new(aggregates, settings.drain),
    });
    let guard = Arc::new(Guard::new(access, Audience::Operators));
    let router = |groups| {
        let mut router = Router::new();
        for route in each(groups) {
            let operation = &route.0;
            let state = Arc::clone(&state);
            let handler =
                Handler::new(move |given| Box::pin(request::serve(route, state.clone(), given)));
            router = router.route(operation.path, gate::guarded(handler, operation, &guard));
        }
        router
    };
    AdminRouters { reserved: router(RESERVED), unreserved: router(UNRESERVED) }
}

/// The status, and the operations at reserved paths.
pub(crate) fn operations() -> Vec<&'static BuiltIn> {
    let mut operations = vec![&cluster_status::OPERATION];
    operations.extend(each(RESERVED).iter().map(|&route| &route.0));
    operations
}

/// The unreserved operations that are not shadowed by the program's `own` operations.
pub(crate) fn unreserved_operations(
    own: &[&Operation],
    aggregates: &Aggregates,
) -> Vec<&'static BuiltIn> {
    let mut operations = Vec::new();
    for (operation, _) in each(UNRESERVED) {
        let is_hidden = own.iter().any(|own| own.hides(operation.name, operation.path));
        if !is_hidden && (!aggregates.is_empty() || !history::states::is_about_states(operation)) {
            operations.push(operation);
        }
    }
    operations
}

/// The paths of the routes that the program can shadow.
pub(crate) fn unreserved_paths() -> Vec<&'static str> {
    each(UNRESERVED).iter().map(|(operation, _)| operation.path).collect()
}

/// The first segments of the unreserved paths.
pub(crate) fn unreserved_roots() -> BTreeSet<&'static str> {
    each(UNRESERVED).iter().filter_map(|(operation, _)| operation.path.split('/').nth(1)).collect()
}

fn each(groups: &[&'static [AdminRoute]]) -> Vec<&'static AdminRoute> {
    groups.iter().copied().flatten().collect()
}

static RESERVED: &[&[AdminRoute]] = &[ROUTES, people::ROUTES];

/// The routes that the program can shadow.
static UNRESERVED: &[&[AdminRoute]] = &[
    history::ROUTES,
    history::states::ROUTES,
    history::searches::ROUTES,
    event_lines::ROUTES,
    download::ROUTES,
    sagas::ROUTES,
    subscribers::ROUTES,
    passes::ROUTES,
    who_am_i::ROUTES,
    incident::ROUTES,
    performance::ROUTES,
    catalog::ROUTES,
    monitoring::ROUTES,
    jobs::ROUTES,
    schedules::ROUTES,
    pauses::ROUTES,
    applications::ROUTES,
    designer::ROUTES,
    leases::ROUTES,
    letters::ROUTES,
    resume::ROUTES,
];

const ROUTES: &[AdminRoute] = &[
    (REMOVE, |request| Box::pin(remove(request))),
    (PROMOTE, |request| Box::pin(promote(request))),
    (LEAD, |request| Box::pin(lead(request))),
    (backup::OPERATION, |request| Box::pin(backup::back_up(request))),
];

const REMOVE: BuiltIn = BuiltIn {
    method: Method::DELETE,
    path: "/cluster/members/{name}",
    name: "RemoveMember",
    summary: "Removes a member from the cluster, whether it is running or not",
    role: None,
    params: &[("name", "The name of the member")],
    status: "204",
    answer: "Done",
    ..BuiltIn::FOR_OPERATORS
};

const PROMOTE: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/members/{name}/promote",
    name: "PromoteMember",
    summary: "Promotes a learner to a voter, once its log has caught up",
    ..REMOVE
};

const LEAD: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/members/{name}/lead",
    name: "MoveLeadership",
    summary: "Transfers leadership to a voter",
    ..REMOVE
};

async fn remove(request: &mut AdminRequest) -> Answer {
    membership_answer(request.node.cluster().remove(request.param("name")).await, request)
}

async fn promote(request: &mut AdminRequest) -> Answer {
    membership_answer(request.node.cluster().promote(request.param("name")).await, request)
}

async fn lead(request: &mut AdminRequest) -> Answer {
    membership_answer(request.node.cluster().lead(request.param("name")).await, request)
}

fn membership_answer(changed: Result<(), MembershipError>, request: &AdminRequest) -> Answer {
    let (status, error) = match changed {
        Ok(()) => return done(Ok(())),
        Err(MembershipError::Unfinished(fault)) => return Err(fault.into()),
        Err(error @ MembershipError::NoSuchMember { .. }) => (StatusCode::NOT_FOUND, error),
        Err(error) => (StatusCode::CONFLICT, error),
    };
    request.problem(status, FaultCode::InvalidMessage, &error.to_string())
}
