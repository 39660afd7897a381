//! The start.

pub(crate) mod dispatch;
pub(crate) mod local_start;
pub(crate) mod of_job;
pub(crate) mod recorded_call;
pub(crate) mod sent_row;
pub(crate) mod unawaited;
