//! The OpenAPI description of the route of a message, and of the route at which a saga answers.

use axum::http::Method;
use serde_json::{Value, json};

use super::parameters::{self, in_header, in_query, prefer, session_token, text, trace_context};
use super::responses::{add_header, add_link, add_stream, response};
use super::{Document, SAGA_ACCEPTED};
use crate::openapi::components::Added;
use crate::openapi::operation::{Handler, Operation};
use crate::request::call_headers::ANONYMOUS_KEY_BYTES_MIN;
use crate::schema::json::{alternatives, list, object};
use crate::schema::type_schema::{DEPTH_MAX, TypeSchema};

/// Adds `operation`, and the route of its answers at `answer_path`.
pub(super) fn add(
    document: &mut Document<'_>,
    operation: &Operation,
    answer_path: Option<&String>,
) {
    let Operation { method, path, policy, fields, .. } = operation;
    let added = document.components.add(&operation.schema);
    let field = |name: &str| {
        fields.by_name.get(name).map_or_else(text, |field| added.part(field.schema.clone()))
    };
    let mut parameters = parameters::of_path(path, field);
    // Server-filled fields, like path fields, are not in the body or the query string.
    let mut given = operation.path_params();
    given.extend(policy.fields.names().chain(policy.new_token_field()));
    let mut body = None;
    if operation.has_body {
        body = request_body(document, operation, &added, &given);
    } else {
        parameters.extend(query_string(operation, &added, &given))
    }
    parameters.extend(headers(document, operation));
    let responses = responses(document, operation);
    let security = document.security.of_route(policy);
    let mut described = object! {
        "operationId": operation.name,
        "tags": [document.title],
        "summary": operation.summary,
        "parameters": parameters,
        "requestBody": body,
        "responses": responses,
        "security": security,
    };
    document.add(method, path, described.clone());
    if let Some(answer_path) = answer_path {
        let id = document.free_id(&format!("{}Answer", operation.name));
        described["operationId"] = json!(id);
        described["summary"] = json!(format!("Gets the answer to {method} {path}"));
        described["parameters"] = answer_parameters(document.access.admits_guests(policy));
        described["requestBody"] = Value::Null;
        if let Some(responses) = described["responses"].as_object_mut() {
            let problems = document.problems(policy, &[404], operation.rejections);
            responses.retain(|status, _| {
                !OF_A_BODY.iter().any(|of_body| of_body.to_string() == *status)
            });
            responses.insert("404".to_owned(), problems["404"].clone());
        }
        document.add(&Method::GET, answer_path, described);
    }
}

/// The statuses of a request whose body is refused.
const OF_A_BODY: [u16; 3] = [408, 413, 415];

/// The statuses of a command whose effect is recorded.
const OF_AN_EFFECT: [u16; 3] = [409, 429, 507];

fn answer_parameters(admits_guests: bool) -> Value {
    let schema = object! { "type": "string", "minLength": 1 };
    let mut key = in_query("key", "The key of a saga of the caller", schema);
    key["required"] = json!(true);
    let mut parameters = vec![key];
    if admits_guests {
        let description = "The token in the `Location`. A guest gets 404 without it";
        parameters.push(in_query("token", description, text()));
    }
    parameters.extend([prefer("`wait=SECONDS`: how long to wait for the answer"), trace_context()]);
    json!(parameters)
}

/// The fields of a query: as `form` with `explode`, the default of OpenAPI, or as JSON if that cannot express them.
fn query_string(operation: &Operation, added: &Added, given: &[&str]) -> Vec<Value> {
    let required = operation.required().unwrap_or_default();
    let fields =
        operation.fields.by_name.iter().filter(|(name, _)| !given.contains(&name.as_str()));
    let mut parameters = Vec::new();
    for (name, field) in fields {
        let mut parameter =
            object! { "name": name, "in": "query", "required": required.contains(name) };
        let schema = added.part(field.schema.clone());
        if field.shape.is_json() {
            parameter["content"]["application/json"]["schema"] = schema;
        } else {
            parameter["schema"] = schema;
        }
        parameters.push(parameter);
    }
    parameters
}

/// The body of a request: the fields that are not `given` otherwise, if there are any.
fn request_body(
    document: &mut Document<'_>,
    operation: &Operation,
    added: &Added,
    given: &[&str],
) -> Option<Value> {
    let Operation { fields, name, schema: of, .. } = operation;
    let is_closed = fields.is_closed() && !operation.ignores_unknown_fields;
    if is_closed && fields.by_name.keys().all(|name| given.contains(&name.as_str())) {
        return None;
    }
    let name = if given.is_empty() { name.clone() } else { format!("{name}Body") };
    let schema = of.without(given);
    let is_required = !fields.is_object || needs_a_field(&schema, of, DEPTH_MAX);
    let schema = document.components.name(&name, added.part(schema), of);
    let content = object! { "application/json": object! { "schema": schema } };
    Some(object! { "required": is_required, "content": content })
}

fn needs_a_field(schema: &Value, of: &TypeSchema, depth: usize) -> bool {
    let schema = of.resolved(schema);
    let needs = |part| depth > 0 && needs_a_field(part, of, depth - 1);
    !list(schema, "required").is_empty()
        || list(schema, "allOf").iter().any(needs)
        || !alternatives(schema).is_empty() && alternatives(schema).iter().all(needs)
}

fn headers(document: &Document<'_>, operation: &Operation) -> Vec<Value> {
    let wait = "`wait=SECONDS`: how long the caller waits, at most 300, fractions allowed";
    let mut headers = vec![
        session_token(),
        match operation.answer_path {
            Some(_) => prefer(&format!("{wait}. `respond-async` waits a second")),
            None => prefer(wait),
        },
        trace_context(),
        in_header("X-Correlation-Id", "The id of what the request belongs to", text()),
    ];
    if operation.is_command {
        headers.extend(idempotency_key(document, operation));
    } else {
        let levels = object! { "type": "string", "enum": ["local", "session", "linearizable"] };
        headers.push(in_header("Catga-Read", "How recent the reply must be", levels));
    }
    if !operation.has_body {
        let description = "The `ETag` of an earlier reply: 304 if the reply is the same";
        headers.push(in_header("If-None-Match", description, text()));
    }
    if operation.version_field.is_some() {
        let description = "The `ETag` of a query: 412 if the version is another one";
        headers.push(in_header("If-Match", description, text()));
        let any = object! { "type": "string", "enum": ["*"] };
        headers.push(in_header("If-None-Match", "412 if the subject exists", any));
    }
    if operation.is_live {
        headers.push(parameters::last_event_id(parameters::position()));
    }
    headers
}

/// None for a command that is not recorded or that sets a cookie: each request runs it, whatever its key is.
fn idempotency_key(document: &Document<'_>, operation: &Operation) -> Option<Value> {
    if operation.policy.new_token_field().is_some() {
        return None;
    }
    let description = match operation.handler {
        Handler::Recorded => "Makes retries safe: one key is one command",
        Handler::Elsewhere => {
            "One key is one command, if the handler at the other node takes a transaction"
        }
        Handler::Plain => return None,
    };
    let is_anonymous =
        document.access.callers.is_some() && document.access.admits_guests(&operation.policy);
    let length_min = if is_anonymous { ANONYMOUS_KEY_BYTES_MIN } else { 1 };
    let schema = object! { "type": "string", "pattern": format!("^[!-~]{{{length_min},255}}$") };
    Some(in_header("Idempotency-Key", description, schema))
}

fn responses(document: &mut Document<'_>, operation: &Operation) -> Value {
    let is_recorded = operation.is_command && operation.handler != Handler::Plain;
    let mut own = Vec::new();
    if operation.has_body {
        own.extend(OF_A_BODY);
    }
    if is_recorded {
        own.extend(OF_AN_EFFECT);
    }
    if operation.job.is_some() {
        own.push(404);
    }
    if operation.policy.cookie.is_some() {
        own.push(403);
    }
    let mut responses = document.problems(&operation.policy, &own, operation.rejections);
    let reply = operation.reply.as_ref().map(|reply| {
        if !operation.is_paged {
            return document.components.reply(reply);
        }
        // In place, because `Paged` has one name for all types of items.
        document.components.add(reply).part(reply.root.clone())
    });
    let (status, description) = match reply {
        _ if operation.creates => ("201", "Created"),
        Some(_) => ("200", "The reply"),
        None => ("204", "Done"),
    };
    let mut success = response(description, reply);
    add_header(&mut success, "Preference-Applied", "The `wait` that counts, if one was given");
    if operation.creates {
        add_header(&mut success, "Location", "The path of what was created");
    }
    if let Some(change) = &operation.policy.cookie {
        let action = if change.token_field.is_some() { "Sets" } else { "Removes" };
        let description = format!("{action} the session cookie `{}`", change.cookie.secure_name());
        add_header(&mut success, "Set-Cookie", &description);
    }
    if is_recorded {
        let description = "`false` if the views of this node do not show the effect yet";
        add_header(&mut success, "Catga-Visible", description);
    }
    if !operation.has_body {
        responses["304"] = response("The reply has the tag in `If-None-Match`", None);
        for response in [&mut success, &mut responses["304"]] {
            add_header(response, "ETag", "The tag of the reply");
        }
        if operation.is_paged {
            add_link(&mut success);
        }
    }
    responses[status] = success;
    if operation.is_live {
        if status != "200" {
            responses["200"] = response("The stream of replies", None);
        }
        add_stream(&mut responses["200"]);
    }
    if operation.answer_path.is_some() {
        responses["202"] = accepted(document);
    }
    responses
}

fn accepted(document: &mut Document<'_>) -> Value {
    let description = "The saga goes on, and has not answered within the wait (`Prefer: wait` or `respond-async`)";
    let mut accepted = response(description, Some(document.components.built_in(SAGA_ACCEPTED)));
    add_header(&mut accepted, "Location", "Where the caller gets the answer");
    add_header(&mut accepted, "Retry-After", "The seconds until it should ask");
    accepted
}
