//! Builds the OpenAPI document from the operations of the program and the built-in ones.

mod built_in;
mod events;
mod saga;
mod security;

use std::collections::BTreeMap;

use axum::http::Method;
use utoipa::openapi::header::HeaderBuilder;
use utoipa::openapi::path::{OperationBuilder, Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::schema::{ComponentsBuilder, ObjectBuilder, Schema, Type};
use utoipa::openapi::{
    Content, HttpMethod, InfoBuilder, OpenApiBuilder, Paths, Ref, RefOr, Required, Response,
    ResponseBuilder, Server, Tag,
};

pub(crate) use self::built_in::{BuiltIn, QueryParam};
use self::security::Security;
use crate::auth::access::{Access, Audience};
use crate::openapi::schema::{named, without};
use crate::response::problem::ProblemBody;
use crate::response::sse;
use crate::routes::EventsOperation;
use crate::routes::fields::{Field, Schemas};
use crate::routes::operation::Operation;

/// The group of the built-in routes.
const CLUSTER_TAG: &str = "cluster";

/// The OpenAPI document of the messages and the built-in routes, as JSON.
pub(crate) fn write(
    title: &str,
    version: &str,
    operations: &[&Operation],
    events: &[EventsOperation],
    built_in: &[BuiltIn],
    access: &Access,
) -> String {
    let security = Security::of(access);
    let mut schemas = Vec::new();
    let problem = named::<ProblemBody>(&mut schemas);
    let mut paths = Paths::new();
    for operation in operations {
        schemas.extend(operation.schemas.iter().cloned());
        let policy = &operation.policy;
        let secured = |described| security.require(described, policy.audience(), &policy.grants);
        let described = secured(describe(title, operation, &problem, &mut schemas));
        paths.add_path_operation(&operation.path, methods(&operation.method), described);
        if let Some(path) = &operation.answer_path {
            let name = format!("{}Answer", operation.name);
            if !operations.iter().any(|own| own.hides(&name, path)) {
                let builder = saga::answer_request(operation).operation_id(Some(name)).tag(title);
                let described = with_responses(builder, operation, &problem, &mut schemas);
                paths.add_path_operation(path, vec![HttpMethod::Get], secured(described));
            }
        }
    }
    for operation in built_in {
        let audience = if operation.for_operators { Audience::Operators } else { access.metrics };
        let described = security.require(operation.describe(&problem, &mut schemas), audience, &[]);
        let described = Security::admit_pass(described, operation.role);
        paths.add_path_operation(operation.path, methods(&operation.method), described);
    }
    for events in events {
        let described = events::describe(title, events, &problem, &mut schemas);
        let described =
            security.require(described, events.policy.audience(), &events.policy.grants);
        paths.add_path_operation(&events.path, vec![HttpMethod::Get], described);
    }
    let components =
        ComponentsBuilder::new().schemas_from_iter(schemas.into_iter().collect::<BTreeMap<_, _>>());
    OpenApiBuilder::new()
        .info(InfoBuilder::new().title(title).version(version).build())
        // Relative to the document, because a proxy may serve the node under a prefix.
        .servers(Some([Server::new(".")]))
        // Swagger UI shows the groups in this order.
        .tags(Some([Tag::new(title), Tag::new(CLUSTER_TAG)]))
        .paths(paths)
        .components(Some(security.add_schemes(components).build()))
        .build()
        .to_json()
        .expect("a document can be written as JSON")
}

fn describe(
    title: &str,
    operation: &Operation,
    problem: &RefOr<Schema>,
    schemas: &mut Schemas,
) -> utoipa::openapi::path::Operation {
    let mut params = operation.path_params();
    let mut builder = OperationBuilder::new()
        .operation_id(Some(&operation.name))
        .tag(title)
        .summary(operation.summary.as_ref());
    for name in &params {
        let schema = operation.fields.by_name.get(*name).map(|field| field.schema.clone());
        builder =
            builder.parameter(in_path(name).schema(schema.or_else(|| Some(RefOr::T(text())))));
    }
    // Server-filled fields, like path fields, are not in the body or the query string.
    params.extend(operation.policy.fields.names());
    let is_in_path = |name: &String| params.contains(&name.as_str());
    if operation.is_command {
        if let Some(body) = body(operation, &params, schemas) {
            builder = builder.request_body(Some(body));
        }
    } else {
        let required = operation.required().unwrap_or_default();
        for (name, field) in operation.fields.by_name.iter().filter(|(name, _)| !is_in_path(name)) {
            builder = builder.parameter(in_query(name, field, required.contains(name)));
        }
    }
    for header in headers(operation.is_command) {
        builder = builder.parameter(header);
    }
    if !operation.is_command {
        let description = "The `ETag` of an earlier reply: 304 if the reply is the same";
        builder = builder.parameter(in_header("If-None-Match", description));
    }
    if operation.is_live {
        builder = builder.parameter(last_event_id());
    }
    with_responses(builder, operation, problem, schemas)
}

fn with_responses(
    mut builder: OperationBuilder,
    operation: &Operation,
    problem: &RefOr<Schema>,
    schemas: &mut Schemas,
) -> utoipa::openapi::path::Operation {
    if operation.answer_path.is_some() {
        builder = builder.response("202", saga::accepted(schemas));
    }
    let (status, description) = match &operation.reply {
        _ if operation.creates => ("201", "Created"),
        Some(_) => ("200", "The reply"),
        None => ("204", "Done"),
    };
    let mut success = response(description, operation.reply.clone());
    if operation.creates {
        success
            .headers
            .insert("Location".to_owned(), header("The path of what was created").into());
    }
    if !operation.is_command {
        success.headers.insert("ETag".to_owned(), header("A weak tag of the reply").into());
    }
    if operation.is_paged {
        success.headers.insert("Link".to_owned(), header("The next page, if there is one").into());
    }
    if operation.is_live {
        add_stream(&mut success);
    }
    builder
        .response(status, success)
        .response("4XX", problem_response("The request was rejected", problem))
        .response("5XX", problem_response("The node cannot serve the request", problem))
        .build()
}

/// The body of a command: the fields that are not in the path, if there are any.
fn body(
    operation: &Operation,
    params: &[&str],
    schemas: &mut Schemas,
) -> Option<utoipa::openapi::request_body::RequestBody> {
    let Operation { fields, name, schema, .. } = operation;
    let is_in_path = |name: &String| params.contains(&name.as_str());
    if fields.is_closed() && fields.by_name.keys().all(is_in_path) {
        return None;
    }
    let name = if params.is_empty() { name.clone() } else { format!("{name}Body") };
    let required = !fields.required.iter().all(is_in_path);
    let schema = without(schema, params, schemas);
    schemas.push((name.clone(), schema));
    let content = Content::new(Some(RefOr::<Schema>::Ref(Ref::from_schema_name(name))));
    let body = RequestBodyBuilder::new().content("application/json", content);
    Some(body.required(Some(if required { Required::True } else { Required::False })).build())
}

/// A field in the query string: as `form` with `explode`, the default of OpenAPI, or as JSON if it may
/// contain an object.
fn in_query(name: &str, field: &Field, is_required: bool) -> ParameterBuilder {
    let parameter = ParameterBuilder::new()
        .name(name)
        .parameter_in(ParameterIn::Query)
        .required(if is_required { Required::True } else { Required::False });
    if field.shape.is_json() {
        parameter.content("application/json", Content::new(Some(field.schema.clone())))
    } else {
        parameter.schema(Some(field.schema.clone()))
    }
}

/// The headers that every message accepts.
fn headers(is_command: bool) -> Vec<Parameter> {
    let mut headers = vec![
        in_header("Catga-Position", "A session token: the reply is at least as recent"),
        in_header("Prefer", "`wait=SECONDS`: how long the caller waits, fractions allowed"),
        trace_context(),
        in_header("X-Correlation-Id", "The id of what the request belongs to"),
    ];
    headers.push(if is_command {
        in_header("Idempotency-Key", "Makes retries safe: one key is one command")
    } else {
        in_header("Catga-Read", "`local`, `session` or `linearizable`")
    });
    headers
}

fn last_event_id() -> Parameter {
    in_header("Last-Event-ID", "The `id` of the last server-sent event, to resume a stream")
}

fn add_stream(response: &mut Response) {
    response.content.insert(sse::MEDIA_TYPE.to_owned(), Content::new(Some(text())).into());
}

fn trace_context() -> Parameter {
    in_header("traceparent", "W3C trace context")
}

fn in_header(name: &str, description: &str) -> Parameter {
    ParameterBuilder::new()
        .name(name)
        .parameter_in(ParameterIn::Header)
        .required(Required::False)
        .description(Some(description))
        .schema(Some(text()))
        .build()
}

fn in_path(name: &str) -> ParameterBuilder {
    ParameterBuilder::new().name(name).parameter_in(ParameterIn::Path).required(Required::True)
}

fn response(description: &str, schema: Option<RefOr<Schema>>) -> Response {
    let mut response = ResponseBuilder::new()
        .description(description)
        .header("Catga-Position", header("A session token for later requests"));
    if schema.is_some() {
        response = response.content("application/json", Content::new(schema));
    }
    response.build()
}

fn problem_response(description: &str, problem: &RefOr<Schema>) -> Response {
    ResponseBuilder::new()
        .description(description)
        .content("application/problem+json", Content::new(Some(problem.clone())))
        .header("Catga-Position", header("A session token for later requests"))
        .build()
}

fn header(description: &str) -> utoipa::openapi::Header {
    HeaderBuilder::new().schema(Some(text())).description(Some(description)).build()
}

fn text() -> Schema {
    Schema::Object(ObjectBuilder::new().schema_type(Type::String).build())
}

fn methods(method: &Method) -> Vec<HttpMethod> {
    vec![match *method {
        Method::PUT => HttpMethod::Put,
        Method::PATCH => HttpMethod::Patch,
        Method::DELETE => HttpMethod::Delete,
        Method::POST => HttpMethod::Post,
        _ => HttpMethod::Get,
    }]
}
