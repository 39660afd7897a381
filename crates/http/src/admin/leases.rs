//! Lists the leases.

use catga_operator_api::Page;
use catga_operator_api::leases::Lease;
use catga_runtime::LeaseStatus;

use super::request::{AdminRequest, AdminRoute, Answer, FROM, LIMIT, found, page};
use crate::Role;
use crate::openapi::document::{BuiltIn, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] = &[(LIST, |request| Box::pin(list(request)))];

const LIST: BuiltIn = BuiltIn {
    path: "/cluster/leases",
    name: "ListLeases",
    summary: "Lists the leases of all nodes",
    role: Some(Role::Reader),
    query: &[FROM, LIMIT],
    answer: "A page of the leases, in the order of their names",
    reply: Reply::Named(named!(Page<Lease>, "CatgaLeases")),
    ..BuiltIn::FOR_OPERATORS
};

async fn list(request: &mut AdminRequest) -> Answer {
    let (from, limit) = page(&mut request.query);
    let item = |LeaseStatus { name, node, token, since, .. }| Lease { name, node, token, since };
    let page = request.checked()?.node.leases(&from, limit).await?;
    found(&Page { items: page.items.into_iter().map(item).collect(), next: page.next })
}
