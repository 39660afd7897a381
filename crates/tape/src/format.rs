//! What is stored on a server or in a data directory.

pub(crate) mod birth;
pub(crate) mod bookmark;
pub(crate) mod record;

#[cfg(test)]
mod fuzz;
