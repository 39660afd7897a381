//! Helpers for the routes of sagas, sends and schedules.

use axum::Json;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};

use super::AdminState;
pub(super) use super::history::parameters::Parameters;
use super::history::parameters::limit;
pub(super) use super::history::rejection::Rejection;
use crate::openapi::document::QueryParam;
use crate::routes::fields::Schemas;

pub(super) const FROM: QueryParam =
    QueryParam { name: "from", kind: Type::String, description: "The `next` of the former page" };

pub(super) const LIMIT: QueryParam = QueryParam {
    name: "limit",
    kind: Type::Integer,
    description: "The most items: 1 to 1000, by default 100",
};

/// Reads [`FROM`] and [`LIMIT`].
pub(super) fn page(query: &mut Parameters) -> (String, usize) {
    let from = query.text(FROM.name).unwrap_or_default();
    (from, query.one(LIMIT.name, |text| limit(text.trim())).unwrap_or(100))
}

/// The schema of a reply whose type has no `ToSchema`: any object.
pub(super) fn object(_: &mut Schemas) -> RefOr<Schema> {
    RefOr::T(Schema::Object(ObjectBuilder::new().schema_type(Type::Object).build()))
}

impl AdminState {
    /// The trace id and the query string of a request without a body.
    pub(super) fn trace_and_query(&self, request: Request) -> (u128, Parameters) {
        (self.trace(&request), Parameters::untrimmed(&request.into_parts().0))
    }
}

pub(super) fn found(result: Result<impl Serialize, Rejection>, trace: u128) -> Response {
    match result {
        Ok(reply) => Json(reply).into_response(),
        Err(why) => why.problem(trace).into_response(),
    }
}

pub(super) fn recorded(result: Result<(), Rejection>, trace: u128) -> Response {
    match result {
        Ok(()) => StatusCode::NO_CONTENT.into_response(),
        Err(why) => why.problem(trace).into_response(),
    }
}
