//! A shop of three modules. Each one exports its messages, and keeps its events, aggregates, views and service private.
//!
//! - [`inventory`] tracks the stock.
//! - [`payments`] takes and refunds payments.
//! - [`orders`] places an order by sending commands to the other two.
//! - `shop` adds all three to a node, and has the HTTP routes.
//!
//! Other code can name the messages of a module:
//!
//! ```
//! use modular::inventory::Reserve;
//! ```
//!
//! It cannot name the state:
//!
//! ```compile_fail,E0603
//! use modular::inventory::state::Stock;
//! ```

pub mod inventory;
pub mod orders;
pub mod payments;
mod shop;

pub use shop::{builder, routes, settings};
