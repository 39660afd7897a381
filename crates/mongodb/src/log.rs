//! The log of an application, behind the ports [`Store`](catga_tape::Store) and [`Tape`](catga_tape::Tape).
//!
//! A tape is a collection with one document for each write. Its `_id` is the place of its first record, so only one
//! writer wins a place. That alone would accept a gap, and a late write at a place that was cut. So a writer knows the
//! document before its own, and each write and each read looks at the floor of the collection afterwards.
//!
//! There are no transactions: a writer that stalls in one would stop all others for up to a minute.
//!
//! A place that is reported as taken does not prove that the other record stays. An isolated primary reports a
//! duplicate key for a document that is rolled back later.

pub(crate) mod store;

mod collection;
mod connections;
mod error;
mod names;
mod reader;
mod settings;
mod tape;
