//! What sagas need from sends and schedules.
//!
//! A send begins sagas, so the module `sends` imports this module. It implements this trait for the other direction.

use catga_core::Fault;
use catga_host::BoxFuture;

use crate::command::commit::Writes;
use crate::command::stored::{StoredCommand, StoredContext};
use crate::scheduler::time::Time;

/// The sends and schedules of a node, as its sagas see them.
pub(crate) trait SendPort: Send + Sync {
    /// Adds a new send of `command` to `writes`. Its name is derived from `origin`.
    fn send(
        &self,
        origin: &str,
        command: StoredCommand,
        context: StoredContext,
        due: Time,
        writes: &mut Writes,
    );

    /// True if a send that was due at once will begin the saga of `command` with `key`.
    fn will_begin<'a>(
        &'a self,
        command: &'a str,
        key: &'a str,
    ) -> BoxFuture<'a, Result<bool, Fault>>;

    /// True if a schedule of this program sends `command`.
    fn has_schedule(&self, command: &str) -> bool;

    /// Finds the schedule that has begun the saga of `command` with `key`. That saga must not have ended.
    fn find_schedule<'a>(
        &'a self,
        command: &'a str,
        key: &'a str,
    ) -> BoxFuture<'a, Result<Option<ReportAnswer<'a>>, Fault>>;
}

/// Tells a schedule whether its saga has succeeded, since no caller gets the answer.
pub(crate) type ReportAnswer<'a> = Box<dyn FnOnce(bool) -> BoxFuture<'a, ()> + Send + 'a>;
