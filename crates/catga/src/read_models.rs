//! Read models: the state that queries read, folded from events.
//!
//! | to read | declare | and give the service |
//! |---|---|---|
//! | one aggregate, or a [`List`] of many | an [`Index`] of the [`macro@crate::aggregate`] | [`States`] |
//! | a value in memory | a [`macro@projection`] | a [`View`] |
//! | rows in SQL | a [`macro@table`] | a [`Table`] |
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
//! #[derive(Debug, Default, Serialize, Deserialize)]
//! struct Sales { pieces: u64 }
//!
//! #[projection(name = "sales", version = 1)]
//! impl Sales {
//!     fn taken(&mut self, event: &Taken) {
//!         self.pieces += u64::from(event.pieces);
//!     }
//! }
//!
//! #[derive(Query, Serialize, Deserialize)]
//! #[query(name = "sales.total", reply = u64)]
//! struct Total {}
//!
//! struct Reports { sales: View<Sales> }
//!
//! #[service]
//! impl Reports {
//!     async fn total(&self, _query: Total) -> Answer<u64> {
//!         Ok(self.sales.read(|sales| sales.pieces)?)
//!     }
//! }
//!
//! let builder = Catga::builder().service(|n| Reports { sales: n.projection() });
//! ```
//!
//! A read sees each acknowledged write, unless its [`ReadLevel`] is local. The guides are `docs/guide/reading.md` and
//! `docs/guide/read-models.md`.

pub use catga_derive::{IndexKey, projection, table};
pub use catga_runtime::{List, States, read_locally};
pub use catga_vocabulary::{
    AnyOf, Index, IndexKey, Page, Paged, Projection, ReadLevel, Rows, Table, TableProjection,
    TwoWayPaged, View, Words, rows,
};
