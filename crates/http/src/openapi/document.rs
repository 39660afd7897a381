//! Builds the OpenAPI document from the operations of the program and the built-in ones.

mod built_in;
mod events;
mod messages;
mod parameters;
mod problems;
mod responses;
mod security;

use std::collections::HashSet;

use axum::http::Method;
use serde_json::{Value, json};

pub(crate) use self::built_in::{BuiltIn, QueryParam, Reply};
pub(crate) use self::events::EventsDescription;
pub(crate) use self::problems::ErrorsDescription;
use self::security::Security;
use super::components::Components;
use crate::auth::access::Access;
use crate::openapi::operation::Operation;
use crate::openapi::route_path::has_shape;
use crate::schema::built_in::{Named, named};
use crate::schema::json::object;

/// The group of the built-in routes.
const CLUSTER_TAG: &str = "cluster";

pub(crate) const PROBLEM: Named = named!(crate::response::problem::ProblemBody, "Problem");
pub(crate) const SAGA_ACCEPTED: Named =
    named!(crate::response::saga_accepted::SagaAccepted, "SagaAccepted");

/// A document while its operations are added.
struct Document<'a> {
    title: &'a str,
    access: &'a Access,
    security: Security<'a>,
    components: Components,
    /// The schema of a problem document.
    problem: Value,
    /// The schema of the errors of the program's routes, unless they are problem documents.
    error_body: Option<Value>,
    /// The status of a message with invalid fields.
    invalid_status: u16,
    /// The ids of the operations.
    ids: HashSet<String>,
    paths: Value,
}

/// The OpenAPI document of the messages and the built-in routes, as JSON.
pub(crate) fn write(
    title: &str,
    version: &str,
    operations: &[&Operation],
    events: &[EventsDescription<'_>],
    built_in: &[&BuiltIn],
    access: &Access,
    errors: ErrorsDescription<'_>,
) -> String {
    let mut components = Components::default();
    let problem = components.built_in(PROBLEM);
    let error_body = errors.body.map(|schema| components.reply(schema));
    let ids = operations
        .iter()
        .map(|operation| operation.name.as_str())
        .chain(built_in.iter().map(|operation| operation.name));
    let ids = ids.map(ToOwned::to_owned).collect();
    let security = Security::of(access);
    let mut document = Document {
        title,
        access,
        security,
        components,
        problem,
        error_body,
        invalid_status: errors.invalid_status,
        ids,
        paths: object! {},
    };
    for operation in operations {
        let is_free = |path: &&String| !operations.iter().any(|own| has_shape(&own.path, path));
        messages::add(&mut document, operation, operation.answer_path.as_ref().filter(is_free));
    }
    for events in events {
        events::add(&mut document, events);
    }
    for operation in built_in {
        if !events.iter().any(|own| has_shape(own.path, operation.path)) {
            operation.add_to(&mut document);
        }
    }
    document.finish(version, !built_in.is_empty()).to_string()
}

impl Document<'_> {
    fn add(&mut self, method: &Method, path: &str, mut operation: Value) {
        // A template of OpenAPI cannot have a literal brace, and the router does not match an encoded one.
        if path.contains("{{") || path.contains("}}") {
            return;
        }
        if let Some(fields) = operation.as_object_mut() {
            fields.retain(|_, value| !value.is_null() && *value != json!([]));
        }
        self.paths[path.replace("{*", "{")][method.as_str().to_lowercase()] = operation;
    }

    /// An id for an operation that the program has not named.
    fn free_id(&mut self, wanted: &str) -> String {
        let numbered = (2_u32..).map(|number| format!("{wanted}{number}"));
        let mut ids = [wanted.to_owned()].into_iter().chain(numbered);
        ids.find(|id| self.ids.insert(id.clone())).expect("the numbers do not end")
    }

    fn finish(mut self, version: &str, has_built_in: bool) -> Value {
        let mut components = object! {};
        components["schemas"] = Value::Object(self.components.finish(&mut self.paths));
        let own = (!has_built_in).then(|| self.paths.to_string());
        let is_used = |name: &str| {
            own.as_ref().is_none_or(|document| document.contains(&format!("{name}\":[")))
        };
        for (name, scheme) in self.security.schemes().filter(|(name, _)| is_used(name)) {
            components["securitySchemes"][name] = json!(scheme);
        }
        // Swagger UI shows the groups in this order.
        let mut tags = vec![object! { "name": self.title }];
        tags.extend(has_built_in.then(|| object! { "name": CLUSTER_TAG }));
        tags.dedup();
        let mut document = object! {
            "openapi": "3.1.0",
            "info": object! { "title": self.title, "version": version },
            // Relative to the document, because a proxy may serve the node under a prefix.
            "servers": [object! { "url": "." }],
            "tags": tags,
        };
        // `object!` would copy them.
        document["paths"] = self.paths;
        document["components"] = components;
        document
    }
}
