//! The cursors.

pub(crate) mod beginning;
pub(crate) mod cursor;
pub(crate) mod durable_offset;
#[cfg(test)]
mod fuzz;
pub(crate) mod progress;
pub(crate) mod reader;
pub(crate) mod recording;
pub(crate) mod records;
