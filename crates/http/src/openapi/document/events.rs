//! The OpenAPI description of a route that serves events.

use axum::http::Method;
use catga_vocabulary::KeyKind;
use utoipa::PartialSchema;

use super::Document;
use super::parameters::{
    self, cursor, in_query, last_event_id, session_token, text, trace_context,
};
use super::responses::{add_link, add_stream, response};
use crate::auth::access::Policy;
use crate::openapi::operation::Operation;
use crate::response::event_json::EventJson;
use crate::response::page::{LIMIT, LIMIT_MAX};
use crate::schema::json::{object, to_json};

pub(crate) struct EventsDescription<'a> {
    pub(crate) path: &'a str,
    pub(crate) category: &'a str,
    pub(crate) policy: &'a Policy,
    /// The query that admits readers.
    pub(crate) query: Option<&'a Operation>,
    /// The kind of the part of the key that a parameter of the path has.
    pub(crate) kind_of: Box<dyn Fn(&str) -> KeyKind + 'a>,
}

pub(super) fn add(document: &mut Document<'_>, events: &EventsDescription<'_>) {
    let EventsDescription { path, category, policy, query, .. } = *events;
    let mut parameters = parameters::of_path(path, |name| match (events.kind_of)(name) {
        KeyKind::Integer => object! { "type": "integer", "format": "int64" },
        KeyKind::Uuid => object! { "type": "string", "format": "uuid" },
        KeyKind::Text | KeyKind::Unknown => text(),
    });
    let limit = object! { "type": "integer", "minimum": 1, "maximum": LIMIT_MAX, "default": LIMIT };
    parameters.extend([
        in_query("after", "The `id` of an event, or the `next` of a page", cursor()),
        in_query("limit", "The most events of a page", limit),
        last_event_id(cursor()),
        session_token(),
        trace_context(),
    ]);
    let any = object! { "data": object! {} };
    let data = object! { "type": "object", "properties": any, "required": ["data"] };
    let item = object! { "allOf": [to_json(&EventJson::schema()), data] };
    let items = object! { "type": "array", "items": item };
    let properties = object! { "items": items, "next": object! { "type": ["string", "null"] } };
    let page = object! { "type": "object", "properties": properties, "required": ["items"] };
    let mut success = response("The events, oldest first", Some(page));
    add_link(&mut success);
    add_stream(&mut success);
    let may_deny = query.is_some() || document.access.has_tenants;
    let own: &[u16] = if may_deny { &[403] } else { &[] };
    let mut responses = document.problems(policy, own, query.and_then(|query| query.rejections));
    responses["200"] = success;
    let id = document.free_id(&format!("Read{}Events", camel_case(category)));
    let described = object! {
        "operationId": id,
        "tags": [document.title],
        "summary": format!("Reads the events of one stream of `{category}`"),
        "parameters": parameters,
        "responses": responses,
        "security": document.security.of_route(policy),
    };
    document.add(&Method::GET, path, described);
}

/// `shop.order-line` becomes `ShopOrderLine`.
fn camel_case(name: &str) -> String {
    let words = name.split(|char: char| !char.is_ascii_alphanumeric());
    let parts = words.filter_map(|word| word.split_at_checked(1));
    parts.map(|(first, rest)| first.to_ascii_uppercase() + rest).collect()
}
