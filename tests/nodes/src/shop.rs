//! The sample service: a shop with orders, stock and parcels. A node gets only the parts that its test needs.
//!
//! | part | builder | for tests that |
//! |---|---|---|
//! | orders | [`shop`] | need any command, event or projection |
//! | stock | [`stock()`], [`worker`], [`api`] | count how often and where a handler runs |
//! | parcels | [`parcels()`] | need cluster subscribers whose deliveries fail |

mod orders;
mod parcels;
mod stock;

pub use orders::*;
pub use parcels::*;
pub use stock::*;
