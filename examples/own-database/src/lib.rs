//! An example: a shop with axum, sqlx and its own tables, in which a saga fulfils each order.
//!
//! - `server` starts a node of Catga beside the shop's axum router. Begin there.
//! - `orders` has the axum handlers. One of them begins the saga in its SQL transaction.
//! - `fulfilment` has the saga and its compensations.

#![allow(clippy::large_futures, reason = "each call of sqlx that may connect is above the limit")]

mod fulfilment;
mod orders;
mod server;

// Compiles the code of the guide.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/guide/own-database.md")]
mod guide {}

pub use self::fulfilment::{Fulfil, OrderError, Shop};
pub use self::orders::{NewOrder, insert_order};
pub use self::server::{migrate, serve};
