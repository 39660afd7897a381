use std::fmt::Display;

/// In the reason of a blocked saga, ends Catga's own words. What follows may quote the program, and is encrypted.
/// Records have this mark, so never change it.
pub const QUOTE: &str = ": ";

/// Joins Catga's `own` words and a `quote` that may have personal data, in a text that can block a saga.
pub(crate) fn quoting(own: &str, quote: &dyn Display) -> String {
    format!("{own}{QUOTE}{quote}")
}
