//! Notes the unknown fields of a message and the place of its error, while serde reads it.

use std::cell::{Cell, OnceCell, RefCell};

use serde::{Deserialize, Deserializer};
use serde_ignored::Path;
use serde_path_to_error::Segment;

use crate::base::invalid::Invalid;
use crate::request::fields::Fields;

thread_local! {
    /// True within a private value, and after one has failed. Each decoding of a message resets it.
    pub(super) static HIDES_KEYS: Cell<bool> = const { Cell::new(false) };
}

/// Reads a private value. The keys of its maps stay out of the errors of a request.
///
/// # Errors
/// Those of `read`.
#[doc(hidden)]
pub fn hide_keys_in<T, E>(read: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    let former = HIDES_KEYS.replace(true);
    read().inspect(|_| HIDES_KEYS.set(former))
}

/// What is noted while a message is decoded.
pub(crate) struct Watch<'a> {
    /// The fields of the message. Only their names may appear in the path to a private value.
    pub(super) fields: &'a Fields,
    pub(super) unknown: Option<&'a RefCell<Vec<Invalid>>>,
    /// Gets the place of an error, such as `items[2].unitPrice`. A `.` means the whole message.
    pub(super) place: Option<&'a OnceCell<String>>,
}

impl<'a> Watch<'a> {
    /// Notes nothing.
    pub(super) fn new(fields: &'a Fields) -> Self {
        Self { fields, unknown: None, place: None }
    }

    pub(super) fn read<'de, M: Deserialize<'de>, D: Deserializer<'de>>(
        &self,
        source: D,
    ) -> Result<M, D::Error> {
        // The type of a closure would differ for each message, so messages could not share the code for their fields.
        let mut unknown: &mut dyn FnMut(Path<'_>) = &mut |path| self.note_unknown(&path);
        let source = serde_ignored::Deserializer::new(source, &mut unknown);
        // Tracking the place copies each key again, so only a message that has failed is read with it.
        let Some(place) = self.place else { return M::deserialize(source) };
        serde_path_to_error::deserialize(source).map_err(|error| {
            place.get_or_init(|| self.place_of(error.path()));
            error.into_inner()
        })
    }

    fn note_unknown(&self, path: &Path<'_>) {
        let Some(found) = self.unknown else { return };
        if self.fields.retired.iter().any(|retired| is_path(path, retired)) {
            return;
        }
        let name = if HIDES_KEYS.get() { self.private_path_text(path) } else { path_text(path) };
        found.borrow_mut().push(unknown_field(name));
    }

    /// The path to an unknown field within a private value, such as `shares.•••.cent`.
    fn private_path_text(&self, path: &Path<'_>) -> String {
        let field = first_key(path).filter(|key| self.is_field(key));
        let name = if let Path::Map { key, .. } = path { Some(key.as_str()) } else { None };
        Vec::from_iter([field, Some("•••"), name].into_iter().flatten()).join(".")
    }

    fn place_of(&self, path: &serde_path_to_error::Path) -> String {
        if !HIDES_KEYS.get() {
            return path.to_string();
        }
        match path.iter().next() {
            Some(Segment::Map { key }) if self.is_field(key) => key.clone(),
            _ => ".".to_owned(),
        }
    }

    fn is_field(&self, name: &str) -> bool {
        self.fields.by_name.contains_key(name)
    }
}

pub(super) fn unknown_field(name: String) -> Invalid {
    Invalid::field(name, "is not a field of this message")
}

/// True if `path` is `names`, such as `lines.note`, which leaves out the items of lists.
fn is_path(path: &Path<'_>, names: &str) -> bool {
    match path {
        Path::Root => names.is_empty(),
        Path::Map { parent, key } => {
            let (outer, last) = names.rsplit_once('.').unwrap_or(("", names));
            !last.is_empty() && key == last && is_path(parent, outer)
        }
        Path::Seq { parent, .. }
        | Path::Some { parent }
        | Path::NewtypeStruct { parent }
        | Path::NewtypeVariant { parent } => is_path(parent, names),
    }
}

/// The outermost key of `path`.
fn first_key<'p>(path: &'p Path<'p>) -> Option<&'p str> {
    match path {
        Path::Root => None,
        Path::Map { parent, key } => first_key(parent).or(Some(key)),
        Path::Seq { parent, .. }
        | Path::Some { parent }
        | Path::NewtypeStruct { parent }
        | Path::NewtypeVariant { parent } => first_key(parent),
    }
}

/// The path in the notation of `serde_path_to_error`.
fn path_text(path: &Path<'_>) -> String {
    match path {
        Path::Root => String::new(),
        Path::Seq { parent, index } => format!("{}[{index}]", path_text(parent)),
        Path::Map { parent, key } => match path_text(parent) {
            parent if parent.is_empty() => key.clone(),
            parent => format!("{parent}.{key}"),
        },
        Path::Some { parent }
        | Path::NewtypeStruct { parent }
        | Path::NewtypeVariant { parent } => path_text(parent),
    }
}
