//! Records which values a type has refused while a row was read.
//!
//! Errors cannot carry that, since a flattened `Option<Part>` drops its error and becomes `None`. serde creates an error
//! without a reference to our deserializer, so the record belongs to the thread.

use std::cell::RefCell;

use serde::de::{Expected, Unexpected};

use crate::SqlValue;

/// Takes the place of a column, so that its type says what it expects. It is no UTF-8, so a `String` refuses it too.
pub(super) const MARKER: &[u8] = b"\xffwhich type?";

/// Ends the error for a value that cannot be converted.
pub(super) const ADVICE: &str = "within `flatten`, `tag` or `untagged`, only whole columns are converted: use a \
    nested field in place of `flatten`, or write `json('true')` or `json('false')` for a bool, `json(…)` around JSON, \
    and `json_agg` for a list of objects";

/// A type has refused the marker, or a value that can be converted.
pub(super) struct Refusal {
    /// None for the marker.
    pub(super) value: Option<SqlValue>,
    /// What the type has expected, such as `a sequence`.
    pub(super) expected: String,
}

thread_local! {
    static REFUSALS: RefCell<Vec<Refusal>> = const { RefCell::new(Vec::new()) };
}

impl Refusal {
    pub(super) fn is_of(&self, value: &SqlValue) -> bool {
        self.value.as_ref() == Some(value)
    }

    /// A refused text within JSON is no error if the read has succeeded. An `untagged` enum refuses a user's text such
    /// as `[draft]` for its first variant, and then takes it for its second.
    pub(super) fn is_of_text(&self) -> bool {
        matches!(self.value, Some(SqlValue::Text(_)))
    }
}

/// Records that a type has refused `found`, if that is the marker, may be JSON, or is 0 or 1 for a `bool`.
pub(super) fn note(found: Unexpected<'_>, expected: &dyn Expected) {
    let value = match found {
        Unexpected::Bytes(MARKER) => None,
        Unexpected::Unsigned(number @ 0..=1) if expected.to_string() == "a boolean" => {
            Some(SqlValue::Integer(number.cast_signed()))
        }
        Unexpected::Str(text)
            if text == "null" || text.trim_ascii_start().starts_with(['[', '{']) =>
        {
            Some(SqlValue::Text(text.into()))
        }
        _ => return,
    };
    put_back(Refusal { value, expected: expected.to_string() });
}

/// Leaves `refusal` to the reader of the surrounding value or row.
pub(super) fn put_back(refusal: Refusal) {
    REFUSALS.with_borrow_mut(|refusals| refusals.push(refusal));
}

/// Runs `read`, and takes what was refused meanwhile.
pub(super) fn during<T>(read: impl FnOnce() -> T) -> (T, Vec<Refusal>) {
    let earlier = REFUSALS.take();
    let result = read();
    (result, REFUSALS.replace(earlier))
}
