//! A shop of three modules. Each one exports its messages, and keeps its events, aggregates, views and service private.
//!
//! ```
//! use modular::inventory::Reserve;
//! ```
//!
//! ```compile_fail,E0603
//! use modular::inventory::state::Stock;
//! ```

pub mod inventory;
pub mod orders;
pub mod payments;
mod shop;

pub use shop::{builder, routes, settings};
