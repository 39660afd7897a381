//! Tables that all nodes share, behind the port [`TableStore`](catga_vocabulary::TableStore).

pub(crate) mod readers;
pub(crate) mod store;
pub(crate) mod value_error;
pub(crate) mod values;

mod array;
mod block;
mod numeric;
mod outside_writes;
mod query;
mod schema;
mod writer;

pub(crate) use self::schema::{quoted, stored_places};
