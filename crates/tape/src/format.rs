//! The formats of the data on a server and in a data directory.

pub(crate) mod bookmark;
pub(crate) mod genesis;
pub(crate) mod record;

#[cfg(test)]
mod fuzz;
