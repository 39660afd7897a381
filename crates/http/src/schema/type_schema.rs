//! Describes one type: its `ToSchema` and its `Deserialize` go in, and a schema with all its definitions comes out.
//!
//! `ToSchema` alone does not suffice. It refers to types by their bare names, gives no schema for the argument of a
//! generic type, and ignores some attributes of serde. So a [probe](probe::Probe) asks `Deserialize` which type is at
//! each place.

mod choices;
mod linker;
mod map_keys;
mod probe;
mod reader;
mod repairs;
mod tracer;

use std::any::type_name;
use std::collections::BTreeSet;
use std::thread;

use serde::de::DeserializeOwned;
use serde_json::Value;
use utoipa::ToSchema;

use self::linker::Linker;
use self::probe::Probe;
use self::tracer::Tracer;
use crate::schema::json::{COMPOSITIONS, Schemas, list, object, properties, visit};
use crate::schema::reply_schema::{Derived, ReplySchema, SchemaSource};

/// The longest chain of references and compositions that is followed.
pub(crate) const DEPTH_MAX: usize = 16;

/// That of a main thread.
const STACK_BYTES: usize = 8 << 20;

/// The schema of a type. Each `$ref` in it is the index of one of its definitions.
#[derive(Clone)]
pub(crate) struct TypeSchema {
    pub(crate) root: Value,
    /// The root as `ToSchema` has derived it.
    pub(crate) derived: Value,
    pub(crate) name: String,
    /// The full name of the Rust type.
    pub(crate) rust: &'static str,
    pub(crate) usage: Usage,
    pub(crate) definitions: Vec<Definition>,
    probe: Probe,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Usage {
    /// The body of a command, in which an unknown field is an error.
    Body,
    /// The body of a command whose route ignores unknown fields.
    OpenBody,
    /// A reply, or the parameters of a query.
    Other,
}

/// A schema with a name.
#[derive(Clone)]
pub(crate) struct Definition {
    pub(crate) name: String,
    /// None where serde buffers the value: below `flatten`, and in an enum with an internal tag or none.
    pub(crate) rust: Option<&'static str>,
    /// What `ToSchema` has derived; none if the schema is only traced from `Deserialize`.
    pub(crate) derived: Option<Value>,
    pub(crate) schema: Value,
}

impl TypeSchema {
    pub(crate) fn of<T: ToSchema + DeserializeOwned>(usage: Usage) -> Self {
        Self::from_source::<T>(<T as ReplySchema<Derived>>::SCHEMA_SOURCE, usage)
    }

    /// As [`of`](Self::of), with `source` in place of `ToSchema`.
    pub(crate) fn from_source<T: DeserializeOwned>(source: SchemaSource, usage: Usage) -> Self {
        Self::new(source, type_name::<T>(), Probe::of::<T>(), usage)
    }

    /// The schema of a type that is only written. Without `Deserialize`, it has only what `ToSchema` says.
    pub(crate) fn of_written<T: ToSchema>() -> Self {
        let source = <T as ReplySchema<Derived>>::SCHEMA_SOURCE;
        Self::new(source, type_name::<T>(), Probe::BLIND, Usage::Other)
    }

    fn new(source: SchemaSource, rust: &'static str, probe: Probe, usage: Usage) -> Self {
        let name = (source.name)().into_owned();
        // `nested` never returns for a recursive type without `no_recursion`, and nothing tells whether it has that.
        let nested = if Tracer::is_recursive_and_complete(probe) {
            Vec::new()
        } else {
            collect(source.nested, rust)
        };
        let derived = (source.root)();
        let mut root = derived.clone();
        let mut definitions = Linker::new(probe, rust, usage, &nested).link_root(&name, &mut root);
        let linked = definitions.clone();
        for schema in
            definitions.iter_mut().map(|definition| &mut definition.schema).chain([&mut root])
        {
            visit(schema, &mut |schema| choices::allow_overlap(schema, &linked));
        }
        Self { root, derived, name, rust, usage, definitions, probe }
    }

    /// Follows references.
    pub(crate) fn resolved<'s>(&'s self, schema: &'s Value) -> &'s Value {
        resolved(schema, &self.definitions)
    }

    /// The names of the fields at any depth, also of hidden ones, apart from the root's own fields `filled`.
    pub(crate) fn field_names(&self, filled: &[&str]) -> BTreeSet<String> {
        let mut names = self.probe.field_names(filled);
        let mut seen = BTreeSet::new();
        let mut schemas = vec![self.without(filled)];
        while let Some(mut schema) = schemas.pop() {
            visit(&mut schema, &mut |part| {
                names.extend(properties(part).map(|(name, _)| name.clone()));
                let nested = target(part).filter(|index| seen.insert(*index));
                schemas.extend(nested.map(|index| self.definitions[index].schema.clone()));
            });
        }
        names
    }

    /// True if a struct at any depth takes unknown fields.
    pub(crate) fn has_open_struct(&self) -> bool {
        let mut is_open = false;
        for schema in
            self.definitions.iter().map(|definition| &definition.schema).chain([&self.root])
        {
            visit(&mut schema.clone(), &mut |part| {
                is_open |= part["properties"].is_object() && part["additionalProperties"] != false;
            });
        }
        is_open
    }

    /// The root without the fields `names`, also without those of flattened structs and of variants.
    pub(crate) fn without(&self, names: &[&str]) -> Value {
        self.removed(&self.root, names, DEPTH_MAX).unwrap_or_else(|| self.root.clone())
    }

    /// None if `schema` has none of the fields.
    fn removed(&self, schema: &Value, names: &[&str], depth: usize) -> Option<Value> {
        let schema = self.resolved(schema);
        let depth = depth.checked_sub(1)?;
        let mut rest = schema.clone();
        let is_kept = |name: &str| !names.contains(&name);
        if properties(schema).any(|(name, _)| !is_kept(name)) {
            rest["properties"].as_object_mut()?.retain(|name, _| is_kept(name));
            let required = list(schema, "required").iter();
            rest["required"] =
                required.filter(|name| name.as_str().is_some_and(is_kept)).cloned().collect();
        }
        for keyword in COMPOSITIONS {
            for (index, part) in list(schema, keyword).iter().enumerate() {
                if let Some(part) = self.removed(part, names, depth) {
                    rest[keyword][index] = part;
                }
            }
        }
        // The path may have the tag, by which the variants differ.
        choices::allow_overlap(&mut rest, &self.definitions);
        (rest != *schema).then_some(rest)
    }
}

/// Runs `nested` on a thread whose name is the advice, since Rust prints that name if the stack overflows.
fn collect(nested: fn(&mut Schemas), rust: &str) -> Schemas {
    let run = move || {
        let mut schemas = Vec::new();
        nested(&mut schemas);
        schemas
    };
    let name =
        format!("the schema of `{rust}`, in which a recursive field needs #[schema(no_recursion)]");
    match thread::Builder::new().name(name).stack_size(STACK_BYTES).spawn(run) {
        Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
        Err(_) => run(),
    }
}

pub(crate) fn reference(index: usize) -> Value {
    object! { "$ref": index }
}

/// The index of the definition that `schema` refers to.
pub(crate) fn target(schema: &Value) -> Option<usize> {
    usize::try_from(schema["$ref"].as_u64()?).ok()
}

pub(crate) fn resolved<'s>(schema: &'s Value, definitions: &'s [Definition]) -> &'s Value {
    let step = |schema, _| target(schema).map_or(schema, |index| &definitions[index].schema);
    (0..DEPTH_MAX).fold(schema, step)
}

/// The name of a Rust type without its modules and its arguments.
pub(crate) fn bare_name(rust: &str) -> &str {
    let path = rust.split('<').next().unwrap_or(rust);
    path.rsplit("::").next().unwrap_or(path)
}

/// True for a primitive or a collection, which gets no name in the document.
pub(crate) fn is_standard(rust: &str) -> bool {
    let crate_name = rust.split("::").next().unwrap_or(rust);
    crate_name == rust
        || rust.starts_with(['(', '[', '&'])
        || ["core", "alloc", "std", "serde_json"].contains(&crate_name)
}
