//! Copies events between applications. It owns the cursor of each import, and what a source knows of its importers.
//!
//! A [`source`] answers reads with [`page`]s of its history. The importer's [`copier`] makes one effect of each effect in
//! them, and moves its [`cursor`]. After a loss at the source, [`resumption`] finds the place at which to go on.

pub(crate) mod copier;
pub(crate) mod cursor;
mod effects;
pub(crate) mod event_type;
#[cfg(test)]
mod fuzz;
pub(crate) mod importers;
pub(crate) mod page;
mod reader;
pub(crate) mod resumption;
pub(crate) mod source;
