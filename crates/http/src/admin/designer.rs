//! Serves the outlines that `#[service]` has read from the functions of sagas.

use catga_operator_api::designer::{OutlinedSaga, Outlines};
use catga_vocabulary::Fault;

use super::request::{AdminRequest, AdminRoute, Answer, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] = &[(LIST, |request| Box::pin(list(request)))];

const LIST: BuiltIn = BuiltIn {
    path: "/cluster/designer/outlines",
    name: "ListOutlines",
    summary: "Lists the sagas of this node, with the outlines and the text of their functions",
    role: Some(Role::Reader),
    answer: "The sagas. Only a build with `debug_assertions` has outlines",
    reply: Reply::Named(named!(Outlines, "CatgaOutlines")),
    ..BuiltIn::FOR_OPERATORS
};

async fn list(request: &mut AdminRequest) -> Answer {
    let mut sagas = Vec::new();
    for saga in request.checked()?.node.saga_outlines() {
        let command = saga.command.to_owned();
        let outline = saga.json.map(serde_json::from_str).transpose();
        let outline = outline.map_err(|why| {
            Fault::internal(format!("cannot read the outline of `{command}`: {why}"))
        })?;
        sagas.push(OutlinedSaga { command, service: saga.service.to_owned(), outline });
    }
    found(&Outlines { sagas })
}
