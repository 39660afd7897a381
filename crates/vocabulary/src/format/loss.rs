//! Decides whether a state may be stored: in an index, a snapshot or a checkpoint.
//!
//! A state is stored only if its decoded copy is shown to be the same. Serde cannot show that, since it hides the
//! fields that it skips. So the proof is the `Debug` output, or else the [layout](super::skipped_fields) of the type.

use std::fmt;

/// Why the decoded copy of a state may differ from the state.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The struct with this name has a field that the bytes lack.
    Field(&'static str),
    /// A field is converted when it is written, and not when it is read.
    Conversion,
    /// The type with this path has `untagged` variants that the bytes do not tell apart.
    Variant(&'static str),
    /// `Debug` or `PartialEq` shows a difference.
    Difference,
    /// The layout has room for a field that serde skips, or cannot be seen.
    Unknown,
}

impl Loss {
    /// Combines what the layout shows with a comparison. `has_same_debug` is none for a type without `Debug`.
    pub fn judge(of_layout: Option<Self>, has_same_debug: Option<bool>) -> Option<Self> {
        match (of_layout, has_same_debug) {
            (None | Some(Self::Unknown), Some(true)) => None,
            (None | Some(Self::Unknown), Some(false)) => Some(Self::Difference),
            // A `Debug` by hand may hide the field that serde skips, so it overrules no other loss.
            (loss, _) => loss,
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const REMEDY: &str = "store the value, or compute it with `#[serde(from = \"…\")]`";
        match self {
            Self::Field(name) => write!(f, "`{name}` has a field that serde skips; {REMEDY}"),
            Self::Conversion => f.write_str(
                "a field has `serialize_with` and no `deserialize_with`; convert it in the reply instead",
            ),
            Self::Variant(name) => {
                write!(f, "`{name}` has variants that are written alike; remove `untagged`")
            }
            Self::Difference => write!(f, "serde skips or converts a value of the state; {REMEDY}"),
            Self::Unknown => f.write_str(
                "the node cannot check that serde keeps each field; add `#[derive(Debug)]` to the state",
            ),
        }
    }
}
