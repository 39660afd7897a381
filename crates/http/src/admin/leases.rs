//! Lists the leases.

use axum::http::Method;
use axum::response::Response;
use catga_core::Timestamp;
use catga_runtime::LeaseStatus;
use serde::Serialize;
use utoipa::ToSchema;

use super::AdminState;
use super::request::{AdminRequest, FROM, LIMIT, page};
use crate::Role;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::BuiltIn;
use crate::schema::json::named;

/// The OpenAPI description and the handler of the route.
pub(super) fn route() -> (BuiltIn, Handler<AdminState>) {
    (LIST, handler(list))
}

const LIST: BuiltIn = BuiltIn {
    method: Method::GET,
    path: "/cluster/leases",
    name: "ListLeases",
    summary: "Lists the leases of all nodes",
    role: Some(Role::Reader),
    query: &[FROM, LIMIT],
    answer: "A page: `items`, each with `name`, `node`, `token` and `since`, and `next` unless it is the last",
    reply: Some(named::<Leases>),
    ..BuiltIn::FOR_OPERATORS
};

/// A page of leases.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CatgaLeases)]
struct Leases {
    /// In the order of their names.
    items: Vec<Lease>,
    /// Where the next page begins; null after the last.
    next: Option<String>,
}

/// A lease that a process holds, or has held and that has not expired yet.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CatgaLease)]
struct Lease {
    /// Its name.
    name: String,
    /// The node of the holder.
    node: String,
    /// Its fencing token.
    token: u64,
    /// When it was acquired, by the clock of that node.
    #[schema(value_type = String)]
    since: Timestamp,
}

async fn list(mut request: AdminRequest) -> Response {
    let (from, limit) = page(&mut request.query);
    let item = |LeaseStatus { name, node, token, since, .. }| Lease { name, node, token, since };
    let read = async {
        let page = request.node.leases(&from, limit).await?;
        Ok(Leases { items: page.items.into_iter().map(item).collect(), next: page.next })
    };
    request.found(read).await
}
