//! The successful responses of operations.

use serde_json::Value;

use super::parameters::text;
use crate::response::sse;
use crate::schema::json::object;

/// A response with `Catga-Position`, and with JSON if there is a `schema`.
pub(super) fn response(description: &str, schema: Option<Value>) -> Value {
    let mut response = object! { "description": description };
    add_header(&mut response, "Catga-Position", "A session token for later requests");
    if let Some(schema) = schema {
        response["content"]["application/json"]["schema"] = schema;
    }
    response
}

pub(super) fn add_header(response: &mut Value, name: &str, description: &str) {
    response["headers"][name] = object! { "description": description, "schema": text() };
}

pub(super) fn add_link(response: &mut Value) {
    add_header(response, "Link", "The next page, if there is one and its cursor has at most 2 KiB");
}

pub(super) fn add_stream(response: &mut Value) {
    response["content"][sse::MEDIA_TYPE]["schema"] = text();
}
