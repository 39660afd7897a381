//! The routes about the node itself. The probes and the status are on each server. The routes for operators (members,
//! backups, dead letters, personal data, the history, subscribers, sagas, sends, schedules, leases and imports) exist
//! only with an admin token or an operator grant.

mod applications;
mod backup;
mod catalog;
pub(crate) mod cluster_status;
mod dead_letters;
mod designer;
mod gate;
pub(crate) mod health;
mod history;
mod incident;
mod leases;
mod monitoring;
mod operator;
pub(crate) mod page;
mod passes;
mod people;
mod performance;
mod request;
mod resume;
mod sagas;
mod schedules;
mod sends;
mod subscribers;
pub(crate) mod who_am_i;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::extract::Path;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use catga_core::FaultCode;
use catga_monitor::{ClusterPerformance, Monitor, ServerFacts};
use catga_runtime::{MembershipError, Node};

pub(crate) use self::backup::BackupDirectory;
pub(crate) use self::catalog::Catalog;
use self::history::HistoryState;
pub(crate) use self::history::parameters::Parameters;
pub(crate) use self::history::{Aggregates, parameters};
use self::request::AdminRequest;
use crate::auth::access::{Access, Audience, Guard};
use crate::auth::passes::Passes;
use crate::base::drain::DrainState;
use crate::base::handler::{Handler, handler};
use crate::base::trace::trace_in;
use crate::observer::Observer;
use crate::openapi::document::BuiltIn;
use crate::openapi::operation::Operation;
use crate::response::problem::Problem;

/// The state of the operator routes.
#[derive(Clone)]
struct AdminState {
    node: Node,
    observer: Arc<Observer>,
    /// Set by the program, never by a request.
    backups: Option<BackupDirectory>,
    history: HistoryState,
    monitor: Monitor,
    performance: ClusterPerformance,
    catalog: Arc<Catalog>,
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
    catalog: Catalog,
) -> AdminRouters {
    let facts = ServerFacts { version, has_backup_directory: settings.backups.is_some() };
    let monitor = settings.monitor.get_or_init(|| Monitor::start(&observer.node, facts));
    let state = AdminState {
        node: observer.node.clone(),
        observer: observer.clone(),
        monitor: monitor.clone(),
        performance: ClusterPerformance::start(monitor),
        catalog: Arc::new(catalog),
        body_wait: settings.body_wait,
        passes: Arc::clone(&access.passes),
        backups: settings.backups,
        scans: catga_monitor::Scans::new(Arc::clone(observer.node.host())),
        history: HistoryState::new(aggregates, settings.drain),
    };
    let guard = Arc::new(Guard::new(access, Audience::Operators));
    let router = |routes: Vec<(BuiltIn, Handler<AdminState>)>| {
        let mut router = Router::new();
        for (operation, handler) in routes {
            let handler = handler.bound_to(state.clone()).on(&operation.method);
            router = router.route(operation.path, gate::guarded(handler, &operation, &guard));
        }
        router
    };
    AdminRouters { reserved: router(routes()), unreserved: router(unreserved_routes()) }
}

/// The operations at reserved paths.
pub(crate) fn operations() -> impl Iterator<Item = BuiltIn> {
    routes().into_iter().map(|(operation, _)| operation)
}

/// The unreserved operations that are not shadowed by the program's `own` operations.
pub(crate) fn unreserved_operations(
    own: &[&Operation],
    aggregates: &Aggregates,
) -> impl Iterator<Item = BuiltIn> {
    let is_hidden =
        |operation: &BuiltIn| own.iter().any(|own| own.hides(operation.name, operation.path));
    let operations = unreserved_routes().into_iter().map(|(operation, _)| operation);
    operations.filter(move |operation| {
        !is_hidden(operation) && (!aggregates.is_empty() || !history::is_about_states(operation))
    })
}

/// The routes that the program can shadow.
fn unreserved_routes() -> Vec<(BuiltIn, Handler<AdminState>)> {
    let routes = history::routes().into_iter().chain(sagas::routes()).chain(subscribers::routes());
    let routes = routes.chain(passes::routes()).chain([who_am_i::route()]);
    let routes = routes.chain([incident::route()]);
    let routes = routes.chain(performance::routes()).chain([catalog::route()]);
    let routes =
        routes.chain(monitoring::routes()).chain(sends::routes()).chain(schedules::routes());
    routes
        .chain(applications::routes())
        .chain([designer::route(), leases::route(), resume::route()])
        .collect()
}

/// The OpenAPI description and the handler of each route.
fn routes() -> Vec<(BuiltIn, Handler<AdminState>)> {
    let mut routes = vec![
        (REMOVE, handler(remove)),
        (PROMOTE, handler(promote)),
        (LEAD, handler(lead)),
        (backup::OPERATION, handler(backup::back_up)),
    ];
    routes.extend(dead_letters::routes());
    routes.extend(people::routes());
    routes
}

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

async fn remove(Path(name): Path<String>, request: AdminRequest) -> Response {
    membership_response(request.node.cluster().remove(name).await, &request)
}

async fn promote(Path(name): Path<String>, request: AdminRequest) -> Response {
    membership_response(request.node.cluster().promote(name).await, &request)
}

async fn lead(Path(name): Path<String>, request: AdminRequest) -> Response {
    membership_response(request.node.cluster().lead(name).await, &request)
}

fn membership_response(changed: Result<(), MembershipError>, request: &AdminRequest) -> Response {
    match changed {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(MembershipError::Unfinished(fault)) => request.reject(fault),
        Err(error) => {
            let status = match error {
                MembershipError::NoSuchMember { .. } => StatusCode::NOT_FOUND,
                _ => StatusCode::CONFLICT,
            };
            let code = FaultCode::InvalidMessage.as_str();
            Problem::new(status, code, &error.to_string(), request.trace).into_response()
        }
    }
}

impl AdminState {
    fn trace(&self, headers: &HeaderMap) -> u128 {
        trace_in(headers).unwrap_or_else(|| self.observer.new_trace())
    }
}
