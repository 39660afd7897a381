//! Describes the routes: their operations go in, and the OpenAPI document comes out.
//!
//! [`type_schema`] describes one type, [`components`] names the schemas of all, and [`document`] writes the routes.

mod components;
pub(crate) mod document;
pub(crate) mod schema;
pub(crate) mod type_schema;
mod variants;
