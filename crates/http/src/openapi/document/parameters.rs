//! The parameters of operations, with the values that the server accepts.

use serde_json::{Value, json};

use crate::openapi::route_path::path_params;
use crate::schema::json::object;

/// A position has three hexadecimal numbers of 64, 32 and 64 bits, without leading zeros.
const POSITION: &str =
    "(0|[1-9a-f][0-9a-f]{0,15})-(0|[1-9a-f][0-9a-f]{0,7})-(0|[1-9a-f][0-9a-f]{0,15})";

pub(super) fn text() -> Value {
    object! { "type": "string" }
}

pub(super) fn position() -> Value {
    object! { "type": "string", "pattern": format!("^{POSITION}$") }
}

/// A position, or the place of one of its events.
pub(super) fn cursor() -> Value {
    object! { "type": "string", "pattern": format!("^{POSITION}(\\.[0-9]{{1,9}})?$") }
}

/// The parameters of `path`. `schema_of` gives the schema for a name.
pub(super) fn of_path(path: &str, schema_of: impl Fn(&str) -> Value) -> Vec<Value> {
    let mut parameters = Vec::new();
    for name in path_params(path) {
        let mut schema = schema_of(name);
        // No route matches an empty segment.
        if schema["type"] == "string"
            && ["minLength", "format"].iter().all(|keyword| schema[keyword].is_null())
        {
            schema["minLength"] = json!(1);
        }
        let mut parameter =
            object! { "name": name, "in": "path", "required": true, "schema": schema };
        if path.ends_with(&format!("{{*{name}}}")) {
            parameter["description"] =
                json!("The rest of the path. It may contain `/`, plain or encoded");
        }
        if !parameters.iter().any(|known: &Value| known["name"] == name) {
            parameters.push(parameter);
        }
    }
    parameters
}

pub(super) fn in_query(name: &str, description: &str, schema: Value) -> Value {
    optional(name, "query", description, schema)
}

pub(super) fn in_header(name: &str, description: &str, schema: Value) -> Value {
    optional(name, "header", description, schema)
}

fn optional(name: &str, place: &str, description: &str, schema: Value) -> Value {
    let mut parameter =
        object! { "name": name, "in": place, "required": false, "description": description };
    parameter["schema"] = schema;
    parameter
}

pub(super) fn session_token() -> Value {
    in_header("Catga-Position", "A session token: the reply is at least as recent", position())
}

pub(super) fn trace_context() -> Value {
    in_header("traceparent", "W3C trace context; an invalid one is ignored", text())
}

pub(super) fn prefer(description: &str) -> Value {
    in_header("Prefer", description, text())
}

pub(super) fn last_event_id(schema: Value) -> Value {
    in_header("Last-Event-ID", "The `id` of the last server-sent event, to resume a stream", schema)
}
