use std::cell::{Cell, OnceCell, RefCell};
use std::fmt::Display;

use serde_ignored::Path;
use serde_path_to_error::{Segment, Track};

use crate::base::invalid::Invalid;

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
#[derive(Default)]
pub(crate) struct Watch<'a> {
    pub(super) unknown: Option<&'a RefCell<Vec<Invalid>>>,
    /// Gets the place of an error, such as `items[2].unitPrice`. Empty or `.` means the whole message.
    pub(super) place: Option<&'a OnceCell<String>>,
}

/// The field at which a path begins; none for the message itself.
type Start<'a> = Option<&'a dyn Display>;

impl Watch<'_> {
    pub(super) fn note_unknown(&self, start: Start<'_>, path: &Path<'_>) {
        if let Some(found) = self.unknown {
            let hidden = || Path::Map { parent: &Path::Root, key: "•••".to_owned() };
            let name = match path {
                _ if !HIDES_KEYS.get() => path_text(start, path),
                Path::Map { key, .. } => format!("{}.{key}", path_text(start, &hidden())),
                _ => path_text(start, &hidden()),
            };
            found.borrow_mut().push(unknown_field(name));
        }
    }

    #[cold]
    pub(super) fn note_error(&self, start: Start<'_>, track: Track) {
        let Some(place) = self.place else { return };
        let path = track.path();
        place.get_or_init(|| match (start, path.iter().next()) {
            _ if HIDES_KEYS.get() => start.unwrap_or(&".").to_string(),
            (None, _) => path.to_string(),
            (Some(start), None) => start.to_string(),
            (Some(start), Some(Segment::Seq { .. })) => format!("{start}{path}"),
            (Some(start), Some(_)) => format!("{start}.{path}"),
        });
    }
}

pub(super) fn unknown_field(name: String) -> Invalid {
    Invalid::field(name, "is not a field of this message")
}

/// The path in the notation of `serde_path_to_error`.
fn path_text(start: Start<'_>, path: &Path<'_>) -> String {
    match path {
        Path::Root => start.map(ToString::to_string).unwrap_or_default(),
        Path::Seq { parent, index } => format!("{}[{index}]", path_text(start, parent)),
        Path::Map { parent, key } => match path_text(start, parent) {
            parent if parent.is_empty() => key.clone(),
            parent => format!("{parent}.{key}"),
        },
        Path::Some { parent }
        | Path::NewtypeStruct { parent }
        | Path::NewtypeVariant { parent } => path_text(start, parent),
    }
}
