//! Owns the table of all findings, and the store of those that a node must remember. A finding that follows from the
//! current state needs no store: the health asks its component each time.

mod code;
#[cfg(test)]
mod generated;
mod store;
mod table;

pub use self::store::FindingStore;
pub use self::table::FindingCode;
