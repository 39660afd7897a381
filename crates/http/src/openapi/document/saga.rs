//! The OpenAPI description of a route whose handler is a saga.

use utoipa::openapi::path::{OperationBuilder, ParameterBuilder, ParameterIn};
use utoipa::openapi::{Required, Response};

use super::{Schemas, header, in_header, response, text, trace_context};
use crate::openapi::schema::named;
use crate::response::saga_accepted::SagaAccepted;
use crate::routes::operation::Operation;

pub(super) fn accepted(schemas: &mut Schemas) -> Response {
    let description = "The saga goes on, and has not answered within the wait (`Prefer: wait` or `respond-async`)";
    let mut accepted = response(description, Some(named::<SagaAccepted>(schemas)));
    for (name, description) in [
        ("Location", "Where the caller gets the answer"),
        ("Retry-After", "The seconds until it should ask"),
    ] {
        accepted.headers.insert(name.to_owned(), header(description).into());
    }
    accepted
}

pub(super) fn answer_request(operation: &Operation) -> OperationBuilder {
    let key = ParameterBuilder::new()
        .name("key")
        .parameter_in(ParameterIn::Query)
        .required(Required::True)
        .description(Some("The key of a saga of the caller"))
        .schema(Some(text()));
    OperationBuilder::new()
        .summary(Some(format!("Gets the answer to {} {}", operation.method, operation.path)))
        .parameter(key)
        .parameter(in_header("Prefer", "`wait=SECONDS`: how long to wait for the answer"))
        .parameter(trace_context())
}
