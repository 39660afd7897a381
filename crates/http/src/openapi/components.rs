//! Names the schemas of all routes. Equal ones share a name, and different ones never do.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::variants::name_variants;
use crate::schema::built_in::{self, Named};
use crate::schema::json::{COMPOSITIONS, NAMED, list, list_mut, object, remove, visit};
use crate::schema::type_schema::{
    DEPTH_MAX, Definition, TypeSchema, Usage, is_standard, reference, resolved, target,
};

#[derive(Default)]
pub(super) struct Components {
    /// They keep their names, on which the dashboard and clients rely.
    built_in: Vec<String>,
    definitions: Vec<Definition>,
    /// That of each definition.
    usages: Vec<Usage>,
}

/// The definitions of one type among all.
pub(super) struct Added(usize);

impl Added {
    /// Makes a part of the type's schema fit for the document.
    pub(super) fn part(&self, mut schema: Value) -> Value {
        visit(&mut schema, &mut |part| {
            if let Some(index) = target(part) {
                part["$ref"] = json!(self.0 + index);
            }
        });
        schema
    }
}

impl Components {
    pub(super) fn built_in(&mut self, schema: Named) -> Value {
        self.built_in.push(schema.name.to_owned());
        object! { "$ref": format!("{NAMED}{}", schema.name) }
    }

    pub(super) fn add(&mut self, of: &TypeSchema) -> Added {
        let added = Added(self.definitions.len());
        for mut definition in of.definitions.iter().cloned() {
            definition.schema = added.part(definition.schema);
            self.definitions.push(definition);
            self.usages.push(of.usage);
        }
        added
    }

    /// Adds the type of a reply. A struct, or an enum with fields, gets a name.
    pub(super) fn reply(&mut self, of: &TypeSchema) -> Value {
        let schema = self.add(of).part(of.root.clone());
        let is_plain = COMPOSITIONS
            .iter()
            .chain(&["properties", "$ref"])
            .all(|keyword| schema[keyword].is_null());
        if is_plain || is_standard(of.rust) { schema } else { self.name(&of.name, schema, of) }
    }

    /// Gives a name to the schema of the type `of`, and returns a reference to it.
    pub(super) fn name(&mut self, name: &str, schema: Value, of: &TypeSchema) -> Value {
        let name = name.to_owned();
        let rust = Some(of.rust);
        let derived = Some(of.derived.clone());
        self.definitions.push(Definition { name, rust, derived, schema });
        self.usages.push(of.usage);
        reference(self.definitions.len() - 1)
    }

    /// Replaces the indices in `paths` by names. Returns the schemas of those names.
    pub(super) fn finish(self, paths: &mut Value) -> Map<String, Value> {
        let chosen = self.representatives();
        let mut schemas: Vec<_> =
            self.definitions.iter().map(|definition| definition.schema.clone()).collect();
        for (at, traced) in self.definitions.iter().enumerate() {
            if traced.derived.is_none() && self.is_closed_body(at) {
                visit(&mut schemas[chosen[at]], &mut forbid_other_fields);
            }
        }
        for part in schemas.iter_mut().chain([&mut *paths]) {
            each_object(part, &mut |part| {
                if let Some(index) = target(part) {
                    part["$ref"] = json!(chosen[index]);
                }
            });
        }
        let mut definitions = self.definitions;
        definitions
            .iter_mut()
            .zip(&schemas)
            .for_each(|(definition, schema)| definition.schema.clone_from(schema));
        for part in schemas.iter_mut().chain([&mut *paths]) {
            each_object(part, &mut |part| open_flattened(part, &definitions));
        }
        let mut named = built_in::read(self.built_in);
        let mut names = BTreeMap::new();
        for index in reachable(paths, &schemas) {
            let name = free_name(&definitions[index], |name| named.contains_key(name));
            named.insert(name.clone(), schemas[index].take());
            names.insert(index, name);
        }
        for part in named.values_mut().chain([paths]) {
            each_object(part, &mut |part| {
                if let Some(index) = target(part) {
                    part["$ref"] = json!(format!("{NAMED}{}", names[&index]));
                }
                bound_tuple(part);
            });
        }
        names.values().for_each(|name| name_variants(name, &mut named));
        named
    }

    /// True if the definition is a part of a body, and forbids unknown fields.
    fn is_closed_body(&self, at: usize) -> bool {
        self.usages[at] == Usage::Body
            && self.definitions[at].schema.to_string().contains(r#""additionalProperties":false"#)
    }

    /// For each definition, the index of the equal definition that tells the most about its type.
    fn representatives(&self) -> Vec<usize> {
        let all = &self.definitions;
        let mut order: Vec<_> = (0..all.len()).collect();
        order.sort_by_key(|&at| {
            (all[at].derived.is_none(), all[at].rust.is_none(), self.usages[at])
        });
        let mut chosen = vec![0; all.len()];
        let mut distinct = Vec::new();
        for at in order {
            let same = distinct.iter().find(|&&known| self.are_same(at, known, &mut Vec::new()));
            chosen[at] = same.copied().unwrap_or(at);
            distinct.extend((chosen[at] == at).then_some(at));
        }
        chosen
    }

    /// `assumed` has the pairs that are being compared, which a recursive type reaches again.
    fn are_same(&self, one: usize, other: usize, assumed: &mut Vec<(usize, usize)>) -> bool {
        let this = &self.definitions[one];
        let that = &self.definitions[other];
        if this.name != that.name {
            return false;
        }
        let is_open = |at: usize| self.usages[at] == Usage::OpenBody;
        let is_mixed = is_open(one) != is_open(other);
        if this.derived.is_none() || that.derived.is_none() {
            return this.rust == that.rust && !is_mixed;
        }
        // An open body must not get the schema of a closed one, also not by way of a reply.
        let closes = |at: usize| self.definitions[at].name == this.name && self.is_closed_body(at);
        if is_mixed && (0..self.definitions.len()).any(closes) {
            return false;
        }
        if assumed.contains(&(one, other)) {
            return true;
        }
        assumed.push((one, other));
        // A schema has no bounds where serde buffers its values.
        let is_alike = if this.rust.is_some() == that.rust.is_some() {
            outline(&this.schema) == outline(&that.schema)
        } else {
            this.derived == that.derived
        };
        let these = targets(&this.schema);
        let those = targets(&that.schema);
        let is_same = is_alike
            && these.len() == those.len()
            && these.into_iter().zip(those).all(|(one, other)| self.are_same(one, other, assumed));
        if !is_same {
            assumed.retain(|pair| *pair != (one, other));
        }
        is_same
    }
}

/// The schema without the targets of its references, and without what only a body forbids.
fn outline(schema: &Value) -> Value {
    let mut outline = schema.clone();
    visit(&mut outline, &mut |part| {
        if target(part).is_some() {
            part["$ref"] = Value::Null;
        }
        allow_other_fields(part);
    });
    outline
}

/// Says `items: false` in another way, since `openapi-python-client` reads no document that has it.
fn bound_tuple(schema: &mut Value) {
    if schema["items"] == false && schema["prefixItems"].is_array() {
        remove(schema, "items");
        schema["maxItems"] = json!(list(schema, "prefixItems").len());
    }
}

fn allow_other_fields(schema: &mut Value) -> bool {
    schema["additionalProperties"] == false && remove(schema, "additionalProperties").is_some()
}

/// For the schema of a reply that stands for one of a body.
fn forbid_other_fields(schema: &mut Value) {
    if schema["properties"].is_object() && schema["additionalProperties"].is_null() {
        schema["additionalProperties"] = json!(false);
    }
}

/// Lets each part of an `allOf` allow the fields of the other parts.
fn open_flattened(schema: &mut Value, definitions: &[Definition]) {
    for part in list_mut(schema, "allOf") {
        if let Some(open) = opened(part, definitions, DEPTH_MAX) {
            *part = open;
        }
    }
}

/// A copy that allows further fields; none if `schema` allows them.
fn opened(schema: &Value, definitions: &[Definition], depth: usize) -> Option<Value> {
    let schema = resolved(schema, definitions);
    let depth = depth.checked_sub(1)?;
    let mut open = schema.clone();
    let mut is_changed = allow_other_fields(&mut open);
    for keyword in COMPOSITIONS {
        for (at, part) in list(schema, keyword).iter().enumerate() {
            if let Some(part) = opened(part, definitions, depth) {
                open[keyword][at] = part;
                is_changed = true;
            }
        }
    }
    is_changed.then_some(open)
}

/// The definitions that `paths` needs, directly or not.
fn reachable(paths: &Value, schemas: &[Value]) -> BTreeSet<usize> {
    let mut reached = BTreeSet::new();
    let mut next = targets(paths);
    while let Some(index) = next.pop() {
        if reached.insert(index) {
            next.extend(targets(&schemas[index]));
        }
    }
    reached
}

fn targets(part: &Value) -> Vec<usize> {
    let mut found = Vec::from_iter(target(part));
    match part {
        Value::Object(all) => all.values().for_each(|part| found.append(&mut targets(part))),
        Value::Array(all) => all.iter().for_each(|part| found.append(&mut targets(part))),
        _ => {}
    }
    found
}

fn each_object(part: &mut Value, change: &mut dyn FnMut(&mut Value)) {
    match part {
        Value::Object(all) => all.values_mut().for_each(|part| each_object(part, change)),
        Value::Array(all) => return all.iter_mut().for_each(|part| each_object(part, change)),
        _ => return,
    }
    change(part);
}

/// The name of the definition. If that is taken, it gets the arguments of its type, its module, or a number.
fn free_name(definition: &Definition, is_taken: impl Fn(&str) -> bool) -> String {
    let name = &definition.name;
    let mut paths = definition.rust.unwrap_or_default().split(['<', '>', ',', ' ']);
    let module = paths.next().and_then(|path| path.rsplit("::").nth(1));
    let arguments =
        paths.filter_map(|path| path.rsplit("::").next()).filter(|name| !name.is_empty());
    let with_arguments = arguments.fold(name.clone(), |name, argument| {
        if name.contains(argument) { name } else { format!("{name}_{argument}") }
    });
    let names = [name.clone(), with_arguments].into_iter();
    let names = names.chain(module.map(|module| format!("{module}.{name}")));
    // OpenAPI 3.1, 4.8.7.1.
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || "._-".contains(char);
    let names = names.chain((2_u32..).map(|number| format!("{name}{number}")));
    let mut names = names.map(|name| name.replace(|char| !is_allowed(char), "_"));
    names.find(|name| !name.is_empty() && !is_taken(name)).expect("the numbers do not end")
}
