//! The imports.

pub(crate) mod dispatch;
pub(crate) mod handle;
pub(crate) mod import;
pub(crate) mod watch;
