//! The routes that create, list and revoke passes. A pass may only revoke itself, so it never creates another.

use std::time::Duration;

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::{Method, StatusCode};
use axum::response::Response;
use catga_core::Fault;
use serde::Serialize;
use utoipa::ToSchema;

use super::{AdminRequest, AdminState};
use crate::auth::passes::Pass;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::{BuiltIn, ParamType, QueryParam};
use crate::schema::json::named;
use crate::{Caller, Role};

const LIFETIME: Duration = Duration::from_hours(12);
const LIFETIME_MAX: Duration = Duration::from_hours(7 * 24);

/// A pass outlasts the grant of its caller by at most this time.
const LIFETIME_OF_CALLERS_MAX: Duration = Duration::from_hours(1);

const NAME_BYTES_MAX: usize = 100;

pub(super) fn routes() -> [(BuiltIn, Handler<AdminState>); 4] {
    [
        (LIST, handler(list)),
        (CREATE, handler(create)),
        (REVOKE, handler(revoke)),
        (LOG_OUT, handler(log_out)),
    ]
}

const LIST: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/passes",
    name: "ListDashboardPasses",
    summary: "Lists the passes of the dashboard that work at this node",
    role: None,
    answer: "The passes, by their expiry",
    reply: Some(named::<PassList>),
    ..BuiltIn::FOR_OPERATORS
};

const CREATE: BuiltIn = BuiltIn {
    method: Method::POST,
    name: "CreateDashboardPass",
    summary: "Creates a pass for the dashboard. A caller gets one of at most an hour, in its own name",
    query: &[
        QueryParam {
            name: "role",
            kind: ParamType::Text,
            description: "`viewer`, `reader` or `operator`, the default",
        },
        QueryParam {
            name: "name",
            kind: ParamType::Text,
            description: "The name under which its changes are logged, by default its role",
        },
        QueryParam {
            name: "seconds",
            kind: ParamType::UpTo(7 * 24 * 3600),
            description: "How long it is valid: at most 7 days, by default 12 hours",
        },
    ],
    status: "201",
    answer: "The pass, with its secret",
    reply: Some(named::<NewPass>),
    ..LIST
};

const REVOKE: BuiltIn = BuiltIn {
    method: Method::DELETE,
    path: "/cluster/passes/{id}",
    name: "RevokeDashboardPass",
    summary: "Revokes a pass",
    params: &[("id", "The id of the pass")],
    status: "204",
    answer: "Done",
    reply: None,
    ..LIST
};

const LOG_OUT: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/logout",
    name: "RevokeOwnDashboardPass",
    summary: "Revokes the pass of this request",
    role: Some(Role::Viewer),
    params: &[],
    ..REVOKE
};

/// The passes that work at a node.
#[derive(Serialize, ToSchema)]
#[schema(as = CatgaPassList)]
struct PassList {
    items: Vec<Pass>,
}

/// A pass that was just created.
#[derive(Serialize, ToSchema)]
#[schema(as = CatgaNewPass)]
struct NewPass {
    /// The secret, for the header `Catga-Pass`. No node can show it again.
    pass: String,
    #[serde(flatten)]
    details: Pass,
}

async fn list(State(state): State<AdminState>, request: AdminRequest) -> Response {
    request.found(async { Ok(PassList { items: state.passes.list().await? }) }).await
}

async fn create(
    State(state): State<AdminState>,
    caller: Option<Caller>,
    mut request: AdminRequest,
) -> Response {
    let role = request.query.one("role", |text| text.parse().map_err(str::to_owned));
    let role = role.unwrap_or(Role::Operator);
    let lifetime = request.query.one("seconds", lifetime).unwrap_or(LIFETIME);
    let (name, lifetime) = match caller {
        Some(caller) => (caller.id.to_string(), lifetime.min(LIFETIME_OF_CALLERS_MAX)),
        None => (request.query.one("name", name).unwrap_or_else(|| role.to_string()), lifetime),
    };
    let created = async {
        let (pass, details) = state.passes.create(&name, role, lifetime).await?;
        let (id, expires) = (&details.id, details.expires_at);
        tracing::info!(operator = request.operator(), id, name, %role, %expires, "a pass was created");
        Ok(NewPass { pass, details })
    };
    let mut response = request.found(created).await;
    if response.status() == StatusCode::OK {
        *response.status_mut() = StatusCode::CREATED;
    }
    response
}

async fn revoke(
    State(state): State<AdminState>,
    Path(id): Path<String>,
    request: AdminRequest,
) -> Response {
    let revoked = async {
        state.passes.revoke(&id).await?;
        tracing::info!(operator = request.operator(), id, "a pass was revoked");
        Ok(())
    };
    request.recorded(revoked).await
}

async fn log_out(
    state: State<AdminState>,
    pass: Option<Extension<Pass>>,
    request: AdminRequest,
) -> Response {
    match pass {
        Some(Extension(pass)) => revoke(state, Path(pass.id), request).await,
        None => request.reject(Fault::invalid("the request has no pass to revoke")),
    }
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let max = LIFETIME_MAX.as_secs();
    let seconds = text.parse().ok().filter(|seconds| (1..=max).contains(seconds));
    seconds
        .map(Duration::from_secs)
        .ok_or_else(|| format!("expected a number from 1 to {max} (7 days), got `{text}`"))
}

fn name(text: &str) -> Result<String, String> {
    let name = text.trim();
    match (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control) {
        true => Ok(name.to_owned()),
        false => Err(format!("expected 1 to {NAME_BYTES_MAX} bytes without control characters")),
    }
}
