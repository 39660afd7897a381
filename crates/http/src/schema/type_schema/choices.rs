//! `ToSchema` describes each enum by `oneOf`, which refuses a value that fits two variants. serde takes the first.

use serde_json::Value;

use super::{DEPTH_MAX, Definition, resolved};
use crate::schema::json::{alternatives, list, properties, remove, types};

/// Replaces `oneOf` by `anyOf`, unless each value of the type fits only one variant.
pub(super) fn allow_overlap(schema: &mut Value, definitions: &[Definition]) {
    let variants = list(schema, "oneOf");
    let differs_from_earlier = |(at, one): (usize, &Value)| {
        variants[..at].iter().all(|other| differ(one, other, definitions, DEPTH_MAX))
    };
    // The program has promised that the variants differ in the discriminator.
    if schema["discriminator"].is_null() && !variants.iter().enumerate().all(differs_from_earlier) {
        schema["anyOf"] = remove(schema, "oneOf").unwrap_or_default();
    }
}

fn differ(one: &Value, other: &Value, definitions: &[Definition], depth: usize) -> bool {
    let Some(depth) = depth.checked_sub(1) else { return false };
    let one = resolved(one, definitions);
    let other = resolved(other, definitions);
    let differ = |one: &Value, other: &Value| differ(one, other, definitions, depth);
    for (one, other) in [(one, other), (other, one)] {
        if let variants @ [_, ..] = alternatives(one) {
            return variants.iter().all(|variant| differ(variant, other));
        }
        if let parts @ [_, ..] = list(one, "allOf") {
            // The tag comes last.
            return parts.iter().rev().any(|part| differ(part, other));
        }
    }
    let kinds = |schema| types(schema).map(|kind| if kind == "integer" { "number" } else { kind });
    let are_disjoint = |one: &[&str], other: &[&str]| {
        !one.is_empty() && !other.is_empty() && !one.iter().any(|kind| other.contains(kind))
    };
    let texts = |schema| list(schema, "enum").iter().filter_map(Value::as_str).collect::<Vec<_>>();
    are_disjoint(&Vec::from_iter(kinds(one)), &Vec::from_iter(kinds(other)))
        || are_disjoint(&texts(one), &texts(other))
        || have_different_tags(one, other)
        || needs_a_foreign_field(one, other) && needs_a_foreign_field(other, one)
}

fn have_different_tags(one: &Value, other: &Value) -> bool {
    list(one, "required").iter().filter_map(Value::as_str).any(|name| {
        let tags = [one, other].map(|schema| list(&schema["properties"][name], "enum"));
        matches!(tags, [[one], [other]] if one != other)
    })
}

/// True if `one` requires a field that `other` never has.
fn needs_a_foreign_field(one: &Value, other: &Value) -> bool {
    let is_foreign = |name: &Value| properties(other).all(|(known, _)| name != known);
    !other["additionalProperties"].is_object() && list(one, "required").iter().any(is_foreign)
}
