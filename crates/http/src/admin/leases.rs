//! Lists the leases.

use catga_runtime::LeaseStatus;
use catga_vocabulary::Timestamp;
use serde::Serialize;

use super::request::{AdminRequest, AdminRoute, Answer, FROM, LIMIT, found, page};
use crate::Role;
use crate::openapi::document::{BuiltIn, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] = &[(LIST, |it| Box::pin(list(it)))];

const LIST: BuiltIn = BuiltIn {
    path: "/cluster/leases",
    name: "ListLeases",
    summary: "Lists the leases of all nodes",
    role: Some(Role::Reader),
    query: &[FROM, LIMIT],
    answer: "A page: `items`, each with `name`, `node`, `token` and `since`, and `next` unless it is the last",
    reply: Reply::Named(named!(Leases, "CatgaLeases")),
    ..BuiltIn::FOR_OPERATORS
};

/// A page of leases.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaLeases))]
struct Leases {
    /// In the order of their names.
    items: Vec<Lease>,
    /// Where the next page begins; null after the last.
    next: Option<String>,
}

/// A lease that a process holds, or has held and that has not expired yet.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema), schema(as = CatgaLease))]
struct Lease {
    /// Its name.
    name: String,
    /// The node of the holder.
    node: String,
    /// Its fencing token.
    token: u64,
    /// When it was acquired, by the clock of that node.
    #[cfg_attr(test, schema(value_type = String))]
    since: Timestamp,
}

async fn list(request: &mut AdminRequest) -> Answer {
    let (from, limit) = page(&mut request.query);
    let item = |LeaseStatus { name, node, token, since, .. }| Lease { name, node, token, since };
    let page = request.checked()?.node.leases(&from, limit).await?;
    found(&Leases { items: page.items.into_iter().map(item).collect(), next: page.next })
}
