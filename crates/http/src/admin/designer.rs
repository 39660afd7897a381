//! Serves the outlines that `#[service]` has read from the functions of sagas.

#[cfg(test)]
mod schemas;

use catga_vocabulary::Fault;
use serde_json::Value;

use super::request::{AdminRequest, AdminRoute, Answer, found};
use crate::Role;
use crate::openapi::document::{BuiltIn, Reply};
use crate::schema::built_in::named;
use crate::schema::json::{list_mut, object};

pub(super) const ROUTES: &[AdminRoute] = &[(LIST, |it| Box::pin(list(it)))];

const LIST: BuiltIn = BuiltIn {
    path: "/cluster/designer/outlines",
    name: "ListOutlines",
    summary: "Lists the sagas of this node, with the outlines and the text of their functions",
    role: Some(Role::Reader),
    answer: "The sagas. Only a build with `debug_assertions` has outlines",
    reply: Reply::Named(named!(schemas::Outlines, "CatgaOutlines")),
    ..BuiltIn::FOR_OPERATORS
};

async fn list(request: &mut AdminRequest) -> Answer {
    let mut sagas = Vec::new();
    for saga in request.checked()?.node.saga_outlines() {
        sagas.push(outlined(saga.command, saga.service, saga.json)?);
    }
    found(&object! { "sagas": sagas })
}

/// Adds the fields that `#[service]` leaves out because they have their defaults.
fn outlined(command: &str, service: &str, json: Option<&str>) -> Result<Value, Fault> {
    let outline = json.map(str::parse::<Value>).transpose();
    let mut outline = outline
        .map_err(|why| Fault::internal(format!("cannot read the outline of `{command}`: {why}")))?;
    if let Some(outline) = &mut outline {
        fill(outline, &["error", "text"], &Value::Null);
        fill(outline, &["isCut"], &false.into());
        fill_lane(&mut outline["body"]);
    }
    Ok(object! { "command": command, "service": service, "outline": outline })
}

fn fill_lane(lane: &mut Value) {
    fill(lane, &["at", "label", "head"], &Value::Null);
    fill(lane, &["nodes"], &Value::Array(Vec::new()));
    fill_node(&mut lane["head"]);
    list_mut(lane, "nodes").iter_mut().for_each(fill_node);
}

fn fill_node(node: &mut Value) {
    if node.is_object() {
        fill(node, &["at", "edit", "name", "key", "method", "code"], &Value::Null);
        fill(node, &["event", "compensation", "within", "head"], &Value::Null);
        fill(node, &["isDetached", "isTail"], &false.into());
        fill(node, &["lanes"], &Value::Array(Vec::new()));
        fill_node(&mut node["head"]);
        list_mut(node, "lanes").iter_mut().for_each(fill_lane);
    }
}

fn fill(object: &mut Value, fields: &[&str], default: &Value) {
    for field in fields {
        if object[field].is_null() {
            object[field] = default.clone();
        }
    }
}
