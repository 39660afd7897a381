//! The requests and replies of the operators' routes, `/cluster/…`, with one module for each family of routes.
//!
//! The server serializes these types, and the command line reads them. The OpenAPI document and the types of the
//! dashboard are derived from them. During a rollout the reader may be another release than the server, so later
//! releases add fields, which are an `Option` or have `#[serde(default)]`, and a pattern of a struct needs `..`. No type
//! rejects a field that it does not know. Only an enum with the variant `Unknown` accepts a value that it does not know.

pub mod applications;
pub mod backups;
pub mod catalog;
pub mod dead_letters;
pub mod designer;
pub mod event_lines;
pub mod health;
pub mod history;
pub mod jobs;
pub mod leases;
mod list;
pub mod monitoring;
pub mod passes;
pub mod pauses;
pub mod people;
pub mod performance;
pub mod problem;
pub mod sagas;
pub mod schedules;
pub mod status;
pub mod subscribers;
pub mod who_am_i;

pub use list::{List, Page};
