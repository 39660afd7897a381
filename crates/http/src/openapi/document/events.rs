//! The OpenAPI description of a route that serves events.

use utoipa::openapi::path::{Operation, OperationBuilder, ParameterBuilder, ParameterIn};
use utoipa::openapi::schema::{
    AllOfBuilder, ArrayBuilder, ObjectBuilder, Schema, SchemaType, Type,
};
use utoipa::openapi::{RefOr, Required};

use super::{Schemas, add_stream, in_path, last_event_id, problem_response, response, text};
use crate::openapi::schema::schema_of;
use crate::routes::EventsOperation;
use crate::routes::event_route::EventJson;
use crate::routes::route_path::path_params;

pub(super) fn describe(
    title: &str,
    events: &EventsOperation,
    problem: &RefOr<Schema>,
    schemas: &mut Schemas,
) -> Operation {
    let summary = format!("Reads the events of one stream of `{}`", events.category);
    let mut builder = OperationBuilder::new().tag(title).summary(Some(summary));
    for name in path_params(&events.path) {
        builder = builder.parameter(in_path(name).schema(Some(text())));
    }
    for (name, kind, description) in [
        ("after", Type::String, "The `id` of an event, or the `next` of a page"),
        ("limit", Type::Integer, "The most events of a page: 1 to 1000, by default 50"),
    ] {
        let parameter = ParameterBuilder::new()
            .name(name)
            .parameter_in(ParameterIn::Query)
            .required(Required::False)
            .description(Some(description))
            .schema(Some(Schema::Object(ObjectBuilder::new().schema_type(kind).build())));
        builder = builder.parameter(parameter);
    }
    let data = ObjectBuilder::new()
        .property("data", ObjectBuilder::new().schema_type(SchemaType::AnyValue));
    let event = AllOfBuilder::new().item(schema_of::<EventJson>(schemas)).item(data).build();
    let page = ObjectBuilder::new()
        .property("items", ArrayBuilder::new().items(RefOr::T(Schema::AllOf(event))))
        .property(
            "next",
            ObjectBuilder::new().schema_type(SchemaType::from_iter([Type::String, Type::Null])),
        )
        .required("items");
    let mut success =
        response("The events, oldest first", Some(RefOr::T(Schema::Object(page.build()))));
    add_stream(&mut success);
    builder
        .parameter(last_event_id())
        .response("200", success)
        .response("4XX", problem_response("The request was rejected", problem))
        .response("5XX", problem_response("The node cannot serve the request", problem))
        .build()
}
