//! Turns the path, the headers and the body of a request into a message and the options of its call.

pub(crate) mod body;
pub(crate) mod call_headers;
pub(crate) mod coding;
pub(crate) mod detached;
pub(crate) mod fields;
pub(crate) mod message;
pub(crate) mod params;
pub(crate) mod preconditions;
pub(crate) mod query_string;
pub(crate) mod sent;
pub(crate) mod spelling;
