//! The routes that create, list and revoke passes. A pass may only revoke itself, so it never creates another.

use std::time::Duration;

use axum::http::{Method, StatusCode};
use catga_operator_api::List;
use catga_operator_api::passes::{NewPass, Pass};
use catga_vocabulary::Fault;

use super::request::{AdminRequest, AdminRoute, Answer, done, found};
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::response::reply::own_json;
use crate::schema::built_in::named;
use crate::{Caller, Role};

const LIFETIME: Duration = Duration::from_hours(12);
const LIFETIME_MAX: Duration = Duration::from_hours(7 * 24);

/// A pass outlasts the grant of its caller by at most this time.
const LIFETIME_OF_CALLERS_MAX: Duration = Duration::from_hours(1);

const NAME_BYTES_MAX: usize = 100;

pub(super) const ROUTES: &[AdminRoute] = &[
    (LIST, |request| Box::pin(list(request))),
    (CREATE, |request| Box::pin(create(request))),
    (REVOKE, |request| Box::pin(revoke(request))),
    (LOG_OUT, |request| Box::pin(log_out(request))),
];

const LIST: BuiltIn = BuiltIn {
    path: "/cluster/passes",
    name: "ListDashboardPasses",
    summary: "Lists the passes of the dashboard that work at this node",
    role: None,
    answer: "The passes, by their expiry",
    reply: Reply::Named(named!(List<Pass>, "CatgaPassList")),
    ..BuiltIn::FOR_OPERATORS
};

const CREATE: BuiltIn = BuiltIn {
    method: Method::POST,
    name: "CreateDashboardPass",
    summary: "Creates a pass for the dashboard. A caller gets one of at most an hour, in its own name",
    query: &[
        QueryParam::text("role", "`viewer`, `reader` or `operator`, the default"),
        QueryParam::text(
            "name",
            "The name under which its changes are logged, by default its role",
        ),
        QueryParam::up_to(
            "seconds",
            7 * 24 * 3600,
            "How long it is valid: at most 7 days, by default 12 hours",
        ),
    ],
    status: "201",
    answer: "The pass, with its secret",
    reply: Reply::Named(named!(NewPass, "CatgaNewPass")),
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
    reply: Reply::Empty,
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

async fn list(request: &mut AdminRequest) -> Answer {
    found(&List { items: request.checked()?.state.passes.list().await? })
}

async fn create(request: &mut AdminRequest) -> Answer {
    let role = request.query.one("role", |text| text.parse().map_err(str::to_owned));
    let role = role.unwrap_or(Role::Operator);
    let lifetime = request.query.one("seconds", lifetime).unwrap_or(LIFETIME);
    let (name, lifetime) = match Caller::extract(&request.head).await {
        Some(caller) => (caller.id.to_string(), lifetime.min(LIFETIME_OF_CALLERS_MAX)),
        None => (request.query.one("name", name).unwrap_or_else(|| role.to_string()), lifetime),
    };
    let (pass, details) = request.checked()?.state.passes.create(&name, role, lifetime).await?;
    let id = &details.id;
    let expires = details.expires_at;
    tracing::info!(operator = request.operator(), id, name, %role, %expires, "a pass was created");
    Ok(own_json(StatusCode::CREATED, &NewPass { pass, details }))
}

async fn revoke(request: &mut AdminRequest) -> Answer {
    revoke_id(&request.param("id"), request).await
}

async fn log_out(request: &mut AdminRequest) -> Answer {
    let pass = request.head.extensions.get::<Pass>();
    let pass = pass.ok_or_else(|| Fault::invalid("the request has no pass to revoke"))?;
    revoke_id(&pass.id, request).await
}

async fn revoke_id(id: &str, request: &AdminRequest) -> Answer {
    request.checked()?.state.passes.revoke(id).await?;
    tracing::info!(operator = request.operator(), id, "a pass was revoked");
    done(Ok(()))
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
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control) {
        Ok(name.to_owned())
    } else {
        Err(format!("expected 1 to {NAME_BYTES_MAX} bytes without control characters"))
    }
}
