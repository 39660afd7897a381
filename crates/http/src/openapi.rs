//! Describes the routes: their operations go in, and the OpenAPI document comes out.
//!
//! [`schema`](crate::schema) describes one type, [`components`] names the schemas of all, and [`document`] writes the routes.

mod components;
pub(crate) mod document;
pub(crate) mod job_name;
pub(crate) mod operation;
pub(crate) mod route_path;
mod variants;
