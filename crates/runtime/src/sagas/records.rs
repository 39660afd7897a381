//! The records.

pub(crate) mod event;
pub(crate) mod failure_records;
#[cfg(test)]
mod golden;
pub(crate) mod id;
pub(crate) mod instance;
pub(crate) mod note;
pub(crate) mod record;
pub(crate) mod remote_step;
pub(crate) mod run_details;
pub(crate) mod run_history;
pub(crate) mod stored_result;
pub(crate) mod upcast;
