//! Asks the `Deserialize` of a type what it expects at one place of its JSON.

use std::cell::Cell;
use std::collections::{BTreeSet, VecDeque};
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::de::DeserializeOwned;

use super::DEPTH_MAX;
use super::reader::Reader;

/// Ends the reading of a type that needs an endless value.
const READS_MAX: u32 = 1000;

/// The wrappers that are not visible in JSON.
const WRAPPERS: [&str; 4] =
    ["core::option::Option<", "alloc::boxed::Box<", "alloc::sync::Arc<", "alloc::rc::Rc<"];

#[derive(Clone, Copy)]
pub(super) struct Probe(fn(Reader<'_>));

/// A step from a value to one within it.
#[derive(Clone, Debug)]
pub(super) enum Step {
    Field(String),
    Item(usize),
    MapKey,
    MapValue,
    Variant(String),
    /// Gives a struct only these fields, to see which one it misses.
    Only(Vec<&'static str>),
}

/// What a type expects at a place.
#[derive(Clone, Copy, Debug)]
pub(super) struct Seen {
    /// The full name of the Rust type, without `Option` and `Box`. Empty for the fields of a variant.
    pub(super) rust: &'static str,
    pub(super) is_optional: bool,
    pub(super) form: Form,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Form {
    Null,
    Boolean,
    Integer {
        bits: u32,
        is_signed: bool,
    },
    Number,
    Char,
    Text,
    List,
    Tuple(usize),
    /// Also a struct with flattened fields.
    Map,
    /// With its fields and their aliases.
    Struct(&'static [&'static str]),
    Enum(&'static [&'static str]),
    UnitVariant,
    /// The type decides by the value, as an enum with an internal tag does.
    Unknown,
}

/// What a [`Reader`] has found.
pub(super) struct Notes {
    pub(super) seen: Cell<Option<Seen>>,
    pub(super) missing: Cell<Option<&'static str>>,
    pub(super) reads_left: Cell<u32>,
}

impl Probe {
    /// For a type without `Deserialize`. It sees nothing at any place.
    pub(super) const BLIND: Self = Self(|_| {});

    pub(super) fn of<T: DeserializeOwned>() -> Self {
        Self(|reader| drop(reader.read(PhantomData::<T>)))
    }

    /// None if the type has no such place, or does not say what it writes there.
    pub(super) fn at(self, path: &[Step]) -> Option<Seen> {
        let mut seen = self.read(path).seen.get()?;
        let inner =
            |rust: &'static str| WRAPPERS.iter().find_map(|wrapper| rust.strip_prefix(wrapper));
        while let Some(rust) = inner(seen.rust) {
            seen.rust = rust.strip_suffix('>').unwrap_or(rust);
        }
        let is_buffered = seen.rust.starts_with("serde") && seen.rust.contains("::Content");
        (!is_buffered).then_some(seen)
    }

    /// The required fields of the struct at `path`, up to the first one for which no value can be made up.
    pub(super) fn required(self, path: &[Step], fields: &[&str]) -> Vec<&'static str> {
        let mut required = Vec::new();
        while let Some(field) = self.read(&with(path, Step::Only(required.clone()))).missing.get()
            && fields.contains(&field)
            && !required.contains(&field)
        {
            required.push(field);
        }
        required
    }

    /// The names and aliases of the fields at any depth, apart from the root's own fields `filled`. It has those that
    /// the schema hides, and lacks those of values that serde buffers.
    pub(super) fn field_names(self, filled: &[&str]) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        let mut types = BTreeSet::new();
        let mut paths = VecDeque::from([Vec::new()]);
        while let Some(path) = paths.pop_front() {
            let is_new =
                |seen: &Seen| path.is_empty() || seen.rust.is_empty() || types.insert(seen.rust);
            let steps: Vec<_> = match self.at(&path).filter(is_new).map(|seen| seen.form) {
                Some(Form::Struct(fields)) => {
                    let fields =
                        fields.iter().filter(|field| !(path.is_empty() && filled.contains(field)));
                    names.extend(fields.clone().map(ToString::to_string));
                    fields.map(|field| Step::Field(field.to_string())).collect()
                }
                Some(Form::Enum(all)) => {
                    all.iter().map(|variant| Step::Variant(variant.to_string())).collect()
                }
                Some(Form::Tuple(items)) => (0..items).map(Step::Item).collect(),
                Some(Form::List) => vec![Step::Item(0)],
                Some(Form::Map) => vec![Step::MapValue],
                _ => continue,
            };
            if path.len() < DEPTH_MAX {
                paths.extend(steps.into_iter().map(|step| with(&path, step)));
            }
        }
        names
    }

    fn read(self, path: &[Step]) -> Notes {
        let (seen, missing) = Default::default();
        let notes = Notes { seen, missing, reads_left: Cell::new(READS_MAX) };
        // The reply of a query may have a `Deserialize` that nothing else calls.
        drop(catch_unwind(AssertUnwindSafe(|| self.0(Reader::new(path, &notes)))));
        notes
    }
}

pub(super) fn with(path: &[Step], step: Step) -> Vec<Step> {
    path.iter().cloned().chain([step]).collect()
}

impl Form {
    /// The type of JSON Schema; none if it may have several.
    pub(super) fn json_type(self) -> Option<&'static str> {
        Some(match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Integer { .. } => "integer",
            Self::Number => "number",
            Self::Char | Self::Text => "string",
            Self::List | Self::Tuple(_) => "array",
            Self::Map | Self::Struct(_) => "object",
            Self::Enum(_) | Self::UnitVariant | Self::Unknown => return None,
        })
    }
}
