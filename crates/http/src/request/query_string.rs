//! Finds the parameters of a query string that are not UTF-8. Decoding would make one text of different ones.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

/// The names of the parameters whose name or value is not UTF-8.
pub(crate) fn not_utf8(query: &str) -> impl Iterator<Item = Cow<'_, str>> {
    let invalid = query.split('&').filter(|pair| percent_decode_str(pair).decode_utf8().is_err());
    invalid.filter_map(|pair| Some(form_urlencoded::parse(pair.as_bytes()).next()?.0))
}
