//! Describes types. Their `ToSchema` and `Deserialize` go in, and JSON schemas come out.

pub(crate) mod built_in;
pub(crate) mod json;
pub(crate) mod reply_schema;
pub(crate) mod type_schema;
