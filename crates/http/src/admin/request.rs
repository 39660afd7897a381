//! The extractor of the operator routes, and the parameters of their lists.

use std::convert::Infallible;

use axum::Json;
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use catga_core::Fault;
use catga_runtime::Node;
use serde::Serialize;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{ObjectBuilder, Schema, Type};

use super::AdminState;
use super::history::parameters::{Parameters, limit};
use super::history::rejection::Rejection;
use super::operator::Operator;
use crate::openapi::document::{ParamType, QueryParam};
use crate::schema::json::Schemas;

pub(super) const FROM: QueryParam = QueryParam {
    name: "from",
    kind: ParamType::Text,
    description: "The `next` of the former page",
};

pub(super) const LIMIT: QueryParam = QueryParam {
    name: "limit",
    kind: ParamType::UpTo(1000),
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

/// The request of an operator, who has been authenticated before.
pub(super) struct AdminRequest {
    pub(super) node: Node,
    pub(super) trace: u128,
    pub(super) query: Parameters,
    pub(super) sender: Operator,
}

impl FromRequestParts<AdminState> for AdminRequest {
    type Rejection = Infallible;

    async fn from_request_parts(head: &mut Parts, state: &AdminState) -> Result<Self, Infallible> {
        let (trace, query) = (state.trace(&head.headers), Parameters::untrimmed(head));
        Ok(Self { node: state.node.clone(), trace, query, sender: Operator::of(head) })
    }
}

impl AdminRequest {
    /// True if the response must contain no key, principal, tag, step name or error text.
    pub(super) fn is_viewer(&self) -> bool {
        self.sender.is_viewer()
    }

    /// The name of the pass, the id of the caller, or `admin-token`.
    pub(super) fn operator(&self) -> &str {
        &self.sender.name
    }

    /// Responds with the result of `read`, which is not polled if a parameter is invalid or has not been read.
    pub(super) fn found<T: Serialize>(
        &self,
        read: impl Future<Output = Result<T, Fault>>,
    ) -> impl Future<Output = Response> {
        // Boxed, since the operations of a node have large futures.
        self.respond(Box::pin(read), |reply: T| Json(reply).into_response())
    }

    /// As [`found`](Self::found), for a response without a body.
    pub(super) fn recorded(
        &self,
        change: impl Future<Output = Result<(), Fault>>,
    ) -> impl Future<Output = Response> {
        self.respond(Box::pin(change), |()| StatusCode::NO_CONTENT.into_response())
    }

    pub(super) fn reject(&self, why: impl Into<Rejection>) -> Response {
        why.into().problem(self.trace).into_response()
    }

    async fn respond<T>(
        &self,
        run: impl Future<Output = Result<T, Fault>>,
        reply: fn(T) -> Response,
    ) -> Response {
        if let Err(invalid) = self.query.clone().finish() {
            return self.reject(invalid);
        }
        run.await.map_or_else(|fault| self.reject(fault), reply)
    }
}
