//! Parses attributes and impl blocks, and reports their errors.

pub(crate) mod block;
pub(crate) mod errors;
pub(crate) mod names;
pub(crate) mod options;
pub(crate) mod spans;
