//! The dead letters.

pub(crate) mod admin;
pub(crate) mod parked;
pub(crate) mod queue;
pub(crate) mod requests;
pub(crate) mod retries;
