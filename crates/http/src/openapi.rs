//! Describes the routes: their operations go in, and the OpenAPI document comes out.

pub(crate) mod document;
pub(crate) mod schema;
