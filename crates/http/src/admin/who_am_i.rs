//! Tells the dashboard who has logged in, and to which application.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{MatchedPath, Request};
use axum::http::StatusCode;
use axum::response::IntoResponse;
use catga_operator_api::passes::Pass;
use catga_operator_api::who_am_i::{MemberAddress, WhoAmI};
use futures_util::FutureExt;
use tower::ServiceExt;

use super::page::{self, DashboardOptions};
use super::request::{AdminRequest, AdminRoute, Answer, found};
use super::{UNRESERVED, each};
use crate::Role;
use crate::base::middleware::{Next, from_fn};
use crate::base::program::program;
use crate::openapi::document::{BuiltIn, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] = &[(WHO_AM_I, |request| Box::pin(show(request)))];

const WHO_AM_I: BuiltIn = BuiltIn {
    path: "/cluster/whoami",
    name: "DashboardWhoAmI",
    summary: "Shows the name and the role of the sender, and what the dashboard needs to know about this node",
    role: Some(Role::Viewer),
    answer: "The sender and the node",
    reply: Reply::Named(named!(WhoAmI, "CatgaWhoAmI")),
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
            let response =
                request.ok().and_then(|request| probe.clone().oneshot(request).now_or_never());
            matches!(response, Some(Ok(response)) if response.status() == StatusCode::OK)
        };
        let paths = each(UNRESERVED).into_iter().map(|(operation, _)| operation.path);
        let paths = paths.chain([page::PATH]).filter(|path| path.starts_with("/cluster/"));
        let mut hidden_paths: Vec<_> = paths.filter(is_hidden).map(str::to_owned).collect();
        hidden_paths.sort();
        hidden_paths.dedup();
        Arc::new(Self { title: title.to_owned(), options: options.clone(), hidden_paths })
    }
}

async fn show(request: &mut AdminRequest) -> Answer {
    let extensions = &request.checked()?.head.extensions;
    let about = extensions.get::<Arc<About>>().expect("a layer adds it");
    let pass = extensions.get::<Pass>();
    let About { title, options, hidden_paths } = &**about;
    let node = &request.node;
    let members = request.node.cluster().status().members.into_iter();
    found(&WhoAmI {
        name: request.operator().to_owned(),
        role: request.sender.role,
        pass_id: pass.map(|pass| pass.id.clone()),
        expires_at: pass.map(|pass| pass.expires_at.to_string()),
        is_local: pass.is_some_and(|pass| pass.is_local),
        application: title.clone(),
        program: program().to_owned(),
        node: node.name().to_string(),
        endpoint: node.endpoint().map(str::to_owned),
        members: members
            .map(|member| MemberAddress {
                name: member.name.to_string(),
                endpoint: member.endpoint,
            })
            .collect(),
        has_page: options.has_page && !hidden_paths.iter().any(|path| path == page::PATH),
        hidden_paths: hidden_paths.clone(),
        trace_url: options.trace_url.clone(),
        links: options.links.clone(),
    })
}
