//! Walks a derived schema beside its type, repairs it, and replaces each name in it by the definition that is meant.

use serde_json::Value;
use utoipa::PartialSchema;

use super::probe::{Form, Probe, Seen, Step, with};
use super::tracer::Tracer;
use super::{Definition, Usage, bare_name, is_standard, map_keys, reference, repairs};
use crate::response::page::is_page;
use crate::schema::json::{
    COMPOSITIONS, NAMED, Schemas, alternatives, has_type, is_option, list, list_mut, name_in,
    object, properties, remove, to_json, types,
};

pub(super) struct Linker {
    probe: Probe,
    root: &'static str,
    /// True for a `Paged`, the only generic type whose `ToSchema` lists its argument.
    lists_arguments: bool,
    usage: Usage,
    /// The schemas that `ToSchema` has listed. Several may have one name.
    listed: Vec<(String, Value)>,
    /// The unnamed schemas around the current one. `ToSchema` lists none for a field with `no_recursion`.
    enclosing: Vec<Enclosing>,
    definitions: Vec<Definition>,
}

struct Enclosing {
    name: String,
    rust: &'static str,
    depth: usize,
    derived: Value,
}

/// A path, and what the type expects there. None where serde buffers the value.
type Place<'p> = Option<(&'p [Step], Seen)>;

impl Linker {
    pub(super) fn new(probe: Probe, root: &'static str, usage: Usage, nested: &Schemas) -> Self {
        let mut listed = Vec::new();
        for (name, schema) in nested {
            let named = (name.clone(), to_json(schema));
            // A newtype of a type with its own name would refer to itself.
            if !listed.contains(&named) && name_in(&named.1) != Some(name) {
                listed.push(named);
            }
        }
        Self {
            probe,
            root,
            lists_arguments: false,
            usage,
            listed,
            enclosing: Vec::new(),
            definitions: Vec::new(),
        }
    }

    pub(super) fn link_root(mut self, name: &str, root: &mut Value) -> Vec<Definition> {
        self.lists_arguments = is_page(name);
        let name = name.to_owned();
        let derived = root.clone();
        if name_in(root).is_none() {
            self.enclosing.push(Enclosing { name, rust: self.root, depth: 0, derived });
        }
        self.link_at(root, Some(Vec::new()));
        self.definitions
    }

    fn link_at(&mut self, schema: &mut Value, path: Option<Vec<Step>>) {
        let place = path.as_deref().and_then(|path| Some((path, self.probe.at(path)?)));
        self.link(schema, place);
        // `ToSchema` takes a field `Option<T>` of a generic type for a `T`.
        if let Some(([parent @ .., _], Seen { is_optional: true, .. })) = place
            && self.is_in_generic_type(parent)
        {
            repairs::allow_null(schema);
        }
    }

    fn is_in_generic_type(&self, path: &[Step]) -> bool {
        let mut around = (0..=path.len()).rev().filter_map(|depth| self.probe.at(&path[..depth]));
        around.find(|seen| !is_standard(seen.rust)).is_some_and(|seen| seen.rust.contains('<'))
    }

    fn link(&mut self, schema: &mut Value, place: Place<'_>) {
        if !schema.is_object() {
            return;
        }
        if let Some(name) = name_in(schema).map(ToOwned::to_owned) {
            remove(schema, "$ref");
            let annotations = std::mem::replace(schema, self.resolve(&name, place));
            return repairs::annotate(schema, annotations);
        }
        let known = self.enclosing.len();
        if let Some((path, Seen { rust, .. })) = place
            && !is_option(schema)
        {
            let name = bare_name(rust).to_owned();
            let derived = schema.clone();
            self.enclosing.push(Enclosing { name, rust, depth: path.len(), derived });
        }
        if !place.is_some_and(|(path, seen)| self.replace_if_wrong(schema, path, seen)) {
            if let Some((_, Seen { form, .. })) = place {
                repairs::rename_fields(schema, form);
            }
            self.link_parts(schema, place);
            if let Some((path, Seen { form, .. })) = place {
                repairs::add_bounds(schema, form, self.usage);
                map_keys::bound(schema, self.probe, path);
            }
            map_keys::describe_as_texts(schema);
            repairs::correct(schema);
        }
        self.enclosing.truncate(known);
    }

    /// Replaces the schema of a tuple struct with fields of several types, and that of a struct with
    /// `#[serde(transparent)]` or `#[serde(from)]`. `ToSchema` describes them as objects, or lists of objects.
    fn replace_if_wrong(&mut self, schema: &mut Value, path: &[Step], seen: Seen) -> bool {
        let fields: Vec<_> = properties(schema).collect();
        let is_wrong = match (seen.form, &*fields) {
            (Form::Tuple(_), []) => {
                let items = &schema["items"];
                items["type"] == "object"
                    && items["properties"].is_null()
                    && items["additionalProperties"].is_null()
            }
            (_, []) | (Form::Unknown | Form::Map, _) => false,
            (Form::Enum(names), [(name, _)]) => !names.contains(&name.as_str()),
            (Form::Struct(names), [(name, _)]) => {
                !seen.rust.is_empty() && repairs::serde_name(name, names).is_none()
            }
            (Form::Struct(_) | Form::Enum(_), _) => false,
            _ => has_type(schema, "object"),
        };
        if !is_wrong {
            return false;
        }
        let description = object! { "description": schema["description"] };
        let inner = |(_, inner): &(&String, &Value)| fit(inner, self.probe, path).is_some();
        match &*fields {
            [field] if inner(field) => {
                *schema = field.1.clone();
                // The wrapped type has no name of its own here.
                self.link(schema, Some((path, Seen { rust: "", ..seen })));
            }
            _ => *schema = self.tracer().inline(path, seen),
        }
        repairs::annotate(schema, description);
        true
    }

    fn link_parts(&mut self, schema: &mut Value, place: Place<'_>) {
        let below = |step| place.map(|(path, _)| with(path, step));
        let form = place.map_or(Form::Unknown, |(_, seen)| seen.form);
        let fields = schema.get_mut("properties").and_then(Value::as_object_mut);
        for (name, part) in fields.into_iter().flatten() {
            self.link_at(part, below(field_step(form, name)));
        }
        for (index, part) in list_mut(schema, "prefixItems").iter_mut().enumerate() {
            self.link_at(part, below(Step::Item(index)));
        }
        for (keyword, path) in [
            ("items", below(Step::Item(0))),
            ("additionalProperties", below(Step::MapValue)),
            ("propertyNames", None),
            ("contentSchema", None),
        ] {
            if let Some(part) = schema.get_mut(keyword) {
                self.link_at(part, path);
            }
        }
        let wraps = is_option(schema) && place.is_some_and(|(_, seen)| seen.is_optional);
        for keyword in COMPOSITIONS {
            for part in list_mut(schema, keyword) {
                let is_flattened = form == Form::Map && !part["properties"].is_object();
                let is_buffered = !wraps && (form == Form::Unknown || is_flattened);
                let place = if is_buffered || part["type"] == "null" { None } else { place };
                self.link(part, place);
            }
        }
    }

    /// The schema that `name` stands for at `place`.
    fn resolve(&mut self, name: &str, place: Place<'_>) -> Value {
        let rust = place.map(|(_, seen)| seen.rust).filter(|rust| !rust.is_empty());
        let is_meant = |definition: &Definition| definition.name == name && definition.rust == rust;
        if let Some(index) = self.definitions.iter().position(is_meant)
            && (rust.is_some() || place.is_none())
        {
            return reference(index);
        }
        let is_named = !STANDARD_NAMES.contains(&name) && primitive(name).is_none()
            || rust.is_some_and(|rust| !is_standard(rust) && bare_name(rust) == name);
        let Some(mut schema) = self.derived(name, place) else {
            return match place {
                Some((path, seen)) if is_named => self.tracer().named(name, path, seen),
                Some((path, _)) => self.tracer().trace(path),
                None => self.unknown(name),
            };
        };
        if !is_named && !schema.to_string().contains(&format!("{NAMED}{name}\"")) {
            self.link(&mut schema, place);
            return schema;
        }
        let index = self.definitions.len();
        let derived = Some(schema.clone());
        self.definitions.push(Definition {
            name: name.to_owned(),
            rust,
            derived,
            schema: object! {},
        });
        self.link(&mut schema, place);
        self.definitions[index].schema = schema;
        reference(index)
    }

    /// What `ToSchema` has derived for the type `name` at `place`.
    fn derived(&self, name: &str, place: Place<'_>) -> Option<Value> {
        let listed = self.listed.iter().filter(|(listed, _)| listed == name);
        let mut found: Vec<_> = listed.map(|(_, schema)| schema).collect();
        let mut enclosing = self.enclosing.iter().rev();
        if let Some((path, Seen { rust, .. })) = place {
            let is_same = |outer: &&Enclosing| outer.rust == rust && outer.depth < path.len();
            if let Some(same) = enclosing.clone().find(is_same)
                && !is_standard(rust)
            {
                return Some(same.derived.clone());
            }
            // The argument of a generic type is not listed, but another type of its name may be.
            let is_argument =
                !self.lists_arguments && self.arguments().any(|argument| argument == rust);
            let score = |schema: &Value| fit(schema, self.probe, path);
            let best = found.iter().filter_map(|schema| score(schema)).max();
            if is_argument || found.len() > 1 && best.is_some() {
                found.retain(|schema| best.is_some() && score(schema) == best);
            }
        } else if found.is_empty() {
            found.extend(enclosing.find(|outer| outer.name == name).map(|outer| &outer.derived));
        }
        match &*found {
            [] => None,
            [one] => Some((*one).clone()),
            several => Some(object! { "anyOf": several }),
        }
    }

    /// The schema of a type that is not listed, where serde buffers its value.
    fn unknown(&mut self, name: &str) -> Value {
        if let Some(schema) = primitive(name) {
            return schema;
        }
        // Another route may describe the argument of this generic type.
        let Some(rust) =
            self.arguments().find(|argument| bare_name(argument) == name && !is_standard(argument))
        else {
            return object! {};
        };
        let name = name.to_owned();
        let rust = Some(rust);
        self.definitions.push(Definition { name, rust, derived: None, schema: object! {} });
        reference(self.definitions.len() - 1)
    }

    /// The paths in the angle brackets of the root type.
    fn arguments(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.root.split(['<', '>', ',']).skip(1).map(str::trim)
    }

    fn tracer(&mut self) -> Tracer<'_> {
        Tracer::new(self.probe, self.usage, &mut self.definitions)
    }
}

/// The names that `ToSchema` gives to the types of the standard library, apart from primitives.
const STANDARD_NAMES: [&str; 11] = [
    "Vec",
    "LinkedList",
    "Option",
    "Box",
    "Cow",
    "HashMap",
    "BTreeMap",
    "HashSet",
    "BTreeSet",
    "TupleUnit",
    "Value",
];

fn primitive(name: &str) -> Option<Value> {
    let schema = match name {
        "String" | "str" | "char" => String::schema(),
        "bool" => bool::schema(),
        "f32" | "f64" => f64::schema(),
        "i8" | "i16" | "i32" => i32::schema(),
        "i64" | "isize" | "i128" => i64::schema(),
        "u8" | "u16" | "u32" | "u64" | "usize" | "u128" => u64::schema(),
        _ => return None,
    };
    Some(to_json(&schema))
}

/// The number of parts in which `schema` agrees with the type at `path`; none if it contradicts that type.
fn fit(schema: &Value, probe: Probe, path: &[Step]) -> Option<usize> {
    let Some(form) = probe.at(path).map(|seen| seen.form) else { return Some(0) };
    if schema["type"] == "null" || form == Form::Unknown {
        return Some(0);
    }
    if types(schema).next().is_none() {
        let parts = alternatives(schema).iter().chain(list(schema, "allOf"));
        return parts.map(|part| fit(part, probe, path)).sum();
    }
    let is_among = |name: &str| match form {
        Form::Struct(names) | Form::Enum(names) => names.contains(&name),
        _ => true,
    };
    let has_form = match form {
        Form::Enum(_) => has_type(schema, "object") || schema["enum"].is_array(),
        _ => form.json_type().is_none_or(|name| has_type(schema, name)),
    };
    let texts = list(schema, "enum");
    if !has_form || !texts.iter().filter_map(Value::as_str).all(is_among) {
        return None;
    }
    let mut parts = 1 + if let Form::Enum(_) = form { texts.len() } else { 0 };
    for (name, part) in properties(schema) {
        if !is_among(name) {
            return None;
        }
        parts += 1 + fit(part, probe, &with(path, field_step(form, name)))?;
    }
    for (keyword, step) in [("items", Step::Item(0)), ("additionalProperties", Step::MapValue)] {
        if schema[keyword].is_object() {
            parts += fit(&schema[keyword], probe, &with(path, step))?;
        }
    }
    if let Form::Integer { bits, is_signed } = form {
        let is_wide = bits > 32 || !is_signed;
        parts += usize::from((schema["format"] == "int64") == is_wide);
        parts += usize::from(schema["minimum"].is_null() == is_signed);
    }
    Some(parts)
}

/// The step to the property `name` of a value of this form.
fn field_step(form: Form, name: &str) -> Step {
    match form {
        Form::Enum(_) => Step::Variant(name.to_owned()),
        _ => Step::Field(name.to_owned()),
    }
}
