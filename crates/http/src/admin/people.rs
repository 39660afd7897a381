use axum::Json;
use axum::extract::Path;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use catga_core::{Fault, FaultCode};
use serde::Serialize;
use utoipa::ToSchema;

use super::AdminState;
use super::request::AdminRequest;
use crate::base::handler::{Handler, handler};
use crate::openapi::document::{BuiltIn, ParamType, QueryParam};
use crate::request::query_string::not_utf8;
use crate::response::problem::Problem;
use crate::schema::json::named;

/// The OpenAPI description and the handler of each route.
pub(super) fn routes() -> [(BuiltIn, Handler<AdminState>); 2] {
    [(ERASE, handler(erase)), (ROTATE, handler(rotate))]
}

const ERASE: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/people/{person}/erase",
    name: "ErasePerson",
    summary: "Erases a person: the personal data cannot be decrypted any more",
    role: None,
    params: &[("person", "The id of the person")],
    query: &[QueryParam {
        name: "reason",
        kind: ParamType::Text,
        description: "The reason, which the journal keeps. It must have no personal data",
    }],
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
    reply: Some(named::<Rotated>),
    ..ERASE
};

/// The result of a rotation.
#[derive(Debug, Serialize, ToSchema)]
struct Rotated {
    /// The number of keys that had another root key.
    rotated: u64,
}

async fn erase(Path(person): Path<String>, uri: Uri, request: AdminRequest) -> Response {
    let query = uri.query().unwrap_or_default();
    let mut params = form_urlencoded::parse(query.as_bytes());
    let reason = params.find(|(name, _)| name == "reason").map(|(_, reason)| reason);
    let erased = match reason.filter(|reason| !reason.trim().is_empty()) {
        Some(_) if not_utf8(query).any(|name| name == "reason") => {
            Err(Fault::invalid("the reason is not percent-encoded UTF-8"))
        }
        Some(reason) => request.node.erase_person(&person, &reason).await,
        None => Err(Fault::invalid("give the reason for the journal: `?reason=…`")),
    };
    match erased {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(fault) => request.reject(fault),
    }
}

async fn rotate(request: AdminRequest) -> Response {
    match request.node.rotate_person_keys().await {
        Ok(rotated) => Json(Rotated { rotated }).into_response(),
        // 409, because the caller must choose another node instead of retrying here.
        Err(fault) if fault.code() == FaultCode::NotLeader => {
            let (code, message) = (fault.code().as_str(), fault.message());
            Problem::new(StatusCode::CONFLICT, code, message, request.trace).into_response()
        }
        Err(fault) => request.reject(fault),
    }
}
