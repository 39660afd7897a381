use std::error::Error;
use std::fmt;

/// A value that cannot be converted to or from PostgreSQL.
#[derive(Debug)]
pub(crate) struct ValueError(pub(super) String);

/// The error for a column that cannot be read as a [`SqlValue`](catga_vocabulary::SqlValue). It suggests a cast to text.
pub(crate) fn cast<E: From<ValueError>>(problem: impl fmt::Display) -> E {
    ValueError(format!("{problem}: cast it, as in `column::text`")).into()
}

catga_host::format_as!(Display for ValueError, |error| "{}", error.0);

impl Error for ValueError {}
