//! Writes a schema from `Deserialize` alone, where `ToSchema` gives none.

use serde_json::{Map, Value, json};

use super::probe::{Form, Probe, Seen, Step, with};
use super::{Definition, Usage, bare_name, is_standard, map_keys, reference, repairs};
use crate::schema::json::object;

/// Ends the tracing of a recursive type without a name.
const PATH_MAX: usize = 32;

pub(super) struct Tracer<'a> {
    probe: Probe,
    usage: Usage,
    definitions: &'a mut Vec<Definition>,
    is_recursive: bool,
    /// False if a part had to be described as any value.
    is_complete: bool,
}

impl<'a> Tracer<'a> {
    pub(super) fn new(probe: Probe, usage: Usage, definitions: &'a mut Vec<Definition>) -> Self {
        Self { probe, usage, definitions, is_recursive: false, is_complete: true }
    }

    /// True if the type has a part that contains itself, and no part that cannot be traced.
    pub(super) fn is_recursive_and_complete(probe: Probe) -> bool {
        let mut definitions = Vec::new();
        let mut tracer = Tracer::new(probe, Usage::Other, &mut definitions);
        tracer.trace(&[]);
        tracer.is_recursive && tracer.is_complete
    }

    /// The schema of the value at `path`.
    pub(super) fn trace(&mut self, path: &[Step]) -> Value {
        let seen = if path.len() <= PATH_MAX { self.probe.at(path) } else { None };
        let Some(seen) = seen else {
            self.is_complete = false;
            return object! {};
        };
        let mut schema = self.named(bare_name(seen.rust), path, seen);
        if seen.is_optional {
            repairs::allow_null(&mut schema);
        }
        schema
    }

    /// The schema of the value at `path`, without `null`. It is a reference if the type is one of the program.
    pub(super) fn named(&mut self, name: &str, path: &[Step], seen: Seen) -> Value {
        if is_standard(seen.rust) || seen.rust == "uuid::Uuid" {
            return self.inline(path, seen);
        }
        let rust = Some(seen.rust);
        if let Some(index) = self
            .definitions
            .iter()
            .position(|definition| definition.rust == rust && definition.name == name)
        {
            self.is_recursive |= self.definitions[index].schema.is_null();
            return reference(index);
        }
        let index = self.definitions.len();
        let name = name.to_owned();
        self.definitions.push(Definition { name, rust, derived: None, schema: Value::Null });
        self.definitions[index].schema = self.inline(path, seen);
        reference(index)
    }

    pub(super) fn inline(&mut self, path: &[Step], seen: Seen) -> Value {
        let mut part = |step| self.trace(&with(path, step));
        let mut schema = match seen.form {
            Form::List => object! { "items": part(Step::Item(0)) },
            Form::Tuple(0) => object! {},
            Form::Tuple(count) if seen.rust.starts_with('[') => {
                object! { "items": part(Step::Item(0)), "maxItems": count }
            }
            Form::Tuple(count) => {
                object! { "prefixItems": (0..count).map(Step::Item).map(part).collect::<Value>() }
            }
            Form::Map => object! { "additionalProperties": part(Step::MapValue) },
            Form::Struct(fields) => {
                let mut properties = Map::new();
                for &name in fields {
                    properties.insert(name.to_owned(), part(Step::Field(name.to_owned())));
                }
                object! { "properties": properties, "required": self.probe.required(path, fields) }
            }
            Form::Enum(variants) => self.variants(path, variants),
            Form::Integer { bits: ..=32, is_signed: true } => object! { "format": "int32" },
            Form::Integer { .. } => object! { "format": "int64" },
            Form::Text if seen.rust == "uuid::Uuid" => object! { "format": "uuid" },
            Form::Unknown => {
                self.is_complete &= is_standard(seen.rust);
                object! {}
            }
            _ => object! {},
        };
        if let Some(name) = seen.form.json_type() {
            schema["type"] = json!(name);
        }
        repairs::add_bounds(&mut schema, seen.form, self.usage);
        map_keys::bound(&mut schema, self.probe, path);
        schema
    }

    fn variants(&mut self, path: &[Step], variants: &[&str]) -> Value {
        let mut units = Vec::new();
        let mut choices = Vec::new();
        for &name in variants {
            let path = with(path, Step::Variant(name.to_owned()));
            if self.probe.at(&path).is_some_and(|seen| seen.form == Form::UnitVariant) {
                units.push(name);
                continue;
            }
            let properties = object! { name: self.trace(&path) };
            let mut choice =
                object! { "type": "object", "properties": properties, "required": [name] };
            repairs::add_bounds(&mut choice, Form::Enum(&[]), self.usage);
            choices.push(choice);
        }
        let texts = object! { "type": "string", "enum": units };
        if choices.is_empty() {
            return texts;
        }
        choices.extend((!units.is_empty()).then_some(texts));
        object! { "oneOf": choices }
    }
}
