//! Tells the dashboard who has logged in, and to which application.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{MatchedPath, Request};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use catga_core::sorted::sort;
use futures_util::FutureExt;
use serde::Serialize;
use tower::ServiceExt;
use utoipa::ToSchema;

use super::page::{self, DashboardOptions};
use super::{AdminRequest, AdminState, unreserved_routes};
use crate::Role;
use crate::auth::passes::Pass;
use crate::base::handler::{Handler, handler};
use crate::base::middleware::{Next, from_fn};
use crate::base::program::program;
use crate::openapi::document::BuiltIn;
use crate::schema::json::named;

pub(super) fn route() -> (BuiltIn, Handler<AdminState>) {
    (WHO_AM_I, handler(show))
}

const WHO_AM_I: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/whoami",
    name: "DashboardWhoAmI",
    summary: "Shows the name and the role of the sender, and what the dashboard needs to know about this node",
    role: Some(Role::Viewer),
    answer: "The sender and the node",
    reply: Some(named::<WhoAmI>),
    ..BuiltIn::FOR_OPERATORS
};

/// What does not change while a server runs. It is an extension of each request to an unreserved route.
pub(crate) struct About {
    title: String,
    options: DashboardOptions,
    hidden_paths: Vec<String>,
}

impl About {
    /// `preceding` has the routes that take precedence over the unreserved ones.
    pub(crate) fn new(title: &str, options: &DashboardOptions, preceding: &Router) -> Arc<Self> {
        // axum does not list the paths of a router. This layer answers in place of every route and fallback.
        let probe =
            preceding.clone().layer(from_fn(async |request: Request, _: Next| {
                match request.extensions().get::<MatchedPath>() {
                    Some(_) => StatusCode::OK.into_response(),
                    None => StatusCode::NOT_FOUND.into_response(),
                }
            }));
        let is_hidden = |path: &&str| {
            let request = Request::get(path.replace(['{', '}', '*'], "_")).body(Body::empty());
            let response = request.ok().and_then(|it| probe.clone().oneshot(it).now_or_never());
            matches!(response, Some(Ok(response)) if response.status() == StatusCode::OK)
        };
        let paths = unreserved_routes().into_iter().map(|(operation, _)| operation.path);
        let paths = paths.chain([page::PATH]).filter(|path| path.starts_with("/cluster/"));
        let mut hidden_paths: Vec<_> = paths.filter(is_hidden).map(str::to_owned).collect();
        sort(&mut hidden_paths);
        hidden_paths.dedup();
        Arc::new(Self { title: title.to_owned(), options: options.clone(), hidden_paths })
    }
}

/// The sender of a request, and the node that answers it.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = CatgaWhoAmI)]
struct WhoAmI {
    /// The name of the pass, the id of the caller, or `admin-token`.
    name: String,
    role: Role,
    /// The id of the pass, if the request has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pass_id: Option<String>,
    /// The end of the pass, if the request has one.
    #[schema(required, format = DateTime)]
    expires_at: Option<String>,
    /// True if the pass was created without a quorum, and works only at this node.
    is_local: bool,
    /// The title of the program's routes.
    application: String,
    /// The first word of the operator commands.
    program: &'static str,
    /// The name of this node.
    node: String,
    /// The address of its HTTP server, if it is known.
    #[schema(required)]
    endpoint: Option<String>,
    /// All members, this node included.
    members: Vec<MemberAddress>,
    /// False if this node does not serve the page of the dashboard.
    has_page: bool,
    /// The operator routes that routes of the program hide.
    hidden_paths: Vec<String>,
    /// The setting `dashboard.trace_url`, in which `{trace}` stands for a trace id.
    #[schema(required)]
    trace_url: Option<String>,
    /// The setting `dashboard.links`: the dashboards of other applications and partitions.
    links: BTreeMap<String, String>,
}

/// Where a member serves HTTP.
#[derive(Serialize, ToSchema)]
#[schema(as = CatgaMemberAddress)]
struct MemberAddress {
    name: String,
    #[schema(required)]
    endpoint: Option<String>,
}

async fn show(
    Extension(about): Extension<Arc<About>>,
    pass: Option<Extension<Pass>>,
    request: AdminRequest,
) -> Response {
    let About { title, options, hidden_paths } = &*about;
    let (node, members) = (&request.node, request.node.cluster().status().members.into_iter());
    let reply = WhoAmI {
        name: request.operator().to_owned(),
        role: request.sender.role,
        pass_id: pass.as_ref().map(|pass| pass.id.clone()),
        expires_at: pass.as_ref().map(|pass| pass.expires_at.to_string()),
        is_local: pass.is_some_and(|pass| pass.is_local),
        application: title.clone(),
        program: program(),
        node: node.name().to_string(),
        endpoint: node.endpoint().map(str::to_owned),
        members: members
            .map(|it| MemberAddress { name: it.name.to_string(), endpoint: it.endpoint })
            .collect(),
        has_page: options.has_page && !hidden_paths.iter().any(|path| path == page::PATH),
        hidden_paths: hidden_paths.clone(),
        trace_url: options.trace_url.clone(),
        links: options.links.clone(),
    };
    request.found(async { Ok(reply) }).await
}
