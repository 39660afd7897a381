//! Erases people, and rotates the keys of their personal data.

use axum::http::{Method, StatusCode};
use catga_operator_api::people::Rotated;
use catga_vocabulary::{Fault, FaultCode};

use super::request::{AdminRequest, AdminRoute, Answer, acting_for, done, found};
use crate::openapi::document::{BuiltIn, QueryParam, Reply};
use crate::schema::built_in::named;

pub(super) const ROUTES: &[AdminRoute] =
    &[(ERASE, |request| Box::pin(erase(request))), (ROTATE, |request| Box::pin(rotate(request)))];

const REASON: QueryParam = QueryParam::text(
    "reason",
    "The reason, which the journal keeps. It must have no personal data",
);

const TENANT: QueryParam = QueryParam::text("tenant", "The tenant of the person");

const ERASE: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/people/{person}/erase",
    name: "ErasePerson",
    summary: "Erases a person: the personal data cannot be decrypted any more",
    role: None,
    params: &[("person", "The id of the person")],
    query: &[REASON, TENANT],
    status: "204",
    answer: "The person is erased",
    ..BuiltIn::FOR_OPERATORS
};

const ROTATE: BuiltIn = BuiltIn {
    path: "/cluster/people/rotate",
    name: "RotatePeopleKeys",
    summary: "Encrypts the keys of all people with the current root key; the node must be the leader",
    params: &[],
    query: &[],
    status: "200",
    answer: "The number of keys that had another root key",
    reply: Reply::Named(named!(Rotated, "Rotated")),
    ..ERASE
};

async fn erase(request: &mut AdminRequest) -> Answer {
    let reason = request.query.text(REASON.name);
    let tenant = request.query.text_or_empty(TENANT.name);
    let Some(reason) = reason.filter(|reason| !reason.trim().is_empty()) else {
        return Err(Fault::invalid("give the reason for the journal: `?reason=…`").into());
    };
    // A misspelt `tenant` must not erase another person with this id.
    let node = &request.checked()?.node;
    let person = request.param("person");
    done(acting_for(tenant).scope(node.erase_person(&person, &reason)).await)
}

async fn rotate(request: &mut AdminRequest) -> Answer {
    match request.node.rotate_person_keys().await {
        // 409, because the caller must choose another node instead of retrying here.
        Err(fault) if fault.code() == FaultCode::NotLeader => {
            request.problem(StatusCode::CONFLICT, fault.code(), fault.message())
        }
        rotated => found(&Rotated { rotated: rotated? }),
    }
}
