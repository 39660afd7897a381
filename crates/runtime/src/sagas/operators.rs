//! The operators.

pub(crate) mod awaited;
pub(crate) mod causation;
pub(crate) mod decoding;
pub(crate) mod filter;
pub(crate) mod handle;
pub(crate) mod history_scan;
pub(crate) mod incident;
pub(crate) mod outlines;
pub(crate) mod repair;
pub(crate) mod run_export;
pub(crate) mod search;
pub(crate) mod seen;
pub(crate) mod settling;
pub(crate) mod status;
pub(crate) mod step_status;
pub(crate) mod summary;
