//! The exports.

pub(crate) mod audience;
pub(crate) mod callee_job;
pub(crate) mod export;
pub(crate) mod exported;
pub(crate) mod handle;
pub(crate) mod job_turns;
pub(crate) mod name_claim;
pub(crate) mod running_jobs;
pub(crate) mod server;
