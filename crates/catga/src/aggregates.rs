//! Aggregates: the state of one stream, folded from its events. A handler decides by that state.
//!
//! [`Tx::open`](crate::Tx::open) returns a stream that may be new, as [`Opened`]. [`Tx::load`](crate::Tx::load) returns one
//! that exists, as [`Loaded`]. If the stream changes before the commit, the handler runs again.
//!
//! ```
//! use catga::prelude::*;
//!
//! #[derive(Event, Serialize, Deserialize)]
//! #[event(name = "stock.taken", stream = Stock, key = sku)]
//! struct Taken { sku: String, pieces: u32 }
//!
//! #[derive(Clone, Default)]
//! struct Stock { taken: u32 }
//!
//! #[aggregate(name = "stock")]
//! impl Stock {
//!     fn taken(&mut self, event: &Taken) {
//!         self.taken += event.pieces;
//!     }
//! }
//!
//! async fn take_one(sku: String, tx: &mut Tx) -> Answer<u32> {
//!     let stock = tx.open::<Stock>(&sku).await?;
//!     Ok(stock.emit(Taken { sku, pieces: 1 })?.into_state().taken)
//! }
//! ```
//!
//! The guide is `docs/guide/services-and-events.md`.

pub use catga_vocabulary::{
    Aggregate, Boundary, Condition, FoldError, Loaded, Opened, Stream, StreamEvent, StreamKey,
    StreamName,
};
