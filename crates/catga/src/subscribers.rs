//! Subscribers: methods of a [`macro@crate::service`] that react to recorded events.
//!
//! A subscriber has a cursor, so it continues after a restart. It gets an event at least once, and passes the key of the
//! [`Delivery`] to other systems. What it records in a [`Tx`](crate::Tx) commits with its cursor, exactly once.
//!
//! ```
//! use catga::prelude::*;
//! # #[derive(Event, Serialize, Deserialize)]
//! # #[event(name = "stock.taken", stream = Stock, key = sku)]
//! # struct Taken { sku: String, pieces: u32 }
//! # #[derive(Clone, Default)]
//! # struct Stock;
//! # #[aggregate(name = "stock")]
//! # impl Stock { fn taken(&mut self, _event: &Taken) {} }
//!
//! struct Purchasing;
//!
//! #[service]
//! impl Purchasing {
//!     #[subscriber(name = "reorder", each = "cluster", from = "start")]
//!     async fn reorder(&self, event: &Taken, delivery: &Delivery) -> Result<(), String> {
//!         println!("order {} again, with the key {}", event.sku, delivery.idempotency_key());
//!         Ok(())
//!     }
//! }
//! ```
//!
//! [`macro@crate::service`] lists the options. The guide is `docs/guide/subscribers.md`.

pub use catga_vocabulary::{Delivery, Subscriber, SubscriberError};
