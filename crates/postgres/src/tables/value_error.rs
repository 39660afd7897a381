use std::error::Error;
use std::fmt;

/// A value that PostgreSQL cannot store.
#[derive(Debug)]
pub(crate) struct ValueError(pub(super) String);

/// The error of a value that has a text, and no [`SqlValue`](catga_core::SqlValue).
pub(crate) fn cast<E: From<ValueError>>(problem: impl fmt::Display) -> E {
    ValueError(format!("{problem}: cast it, as in `column::text`")).into()
}

impl fmt::Display for ValueError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Error for ValueError {}
