//! What is stored on a server or in a data directory.

pub(crate) mod bookmark;
pub(crate) mod genesis;
pub(crate) mod record;

#[cfg(test)]
mod fuzz;
