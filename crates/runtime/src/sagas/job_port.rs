//! The trait through which sagas use jobs and schedules.
//!
//! A job can begin a saga, so the module `jobs` imports `sagas`. But sagas also need jobs, as when a compensation is
//! repeated a day later. To avoid a cycle of imports, `sagas` defines [`JobPort`], and `jobs` implements it.

use catga_host::BoxFuture;
use catga_vocabulary::Fault;

use crate::command::commit::Writes;
use crate::command::stored::{StoredCommand, StoredContext};
use crate::scheduler::time::Time;

/// The jobs and schedules of a node, as its sagas see them.
pub(crate) trait JobPort: Send + Sync {
    /// Adds a new job of `command` to `writes`, which repeats a compensation of `saga`. The name of the
    /// job is derived from `origin`, which identifies the step that makes the job.
    fn send(
        &self,
        saga: &str,
        origin: &str,
        command: StoredCommand,
        context: StoredContext,
        due: Time,
        writes: &mut Writes,
    );

    /// True if a pending job will begin the saga of `command` with `key`. A job for a later time does not count.
    fn will_begin<'a>(
        &'a self,
        command: &'a str,
        key: &'a str,
    ) -> BoxFuture<'a, Result<bool, Fault>>;

    /// True if a schedule of this program sends `command`.
    fn has_schedule(&self, command: &str) -> bool;

    /// Finds the schedule that has begun the saga of `command` with `key`, and returns the function that reports the
    /// saga's answer to that schedule. Call this before the saga ends.
    fn find_schedule<'a>(
        &'a self,
        command: &'a str,
        key: &'a str,
    ) -> BoxFuture<'a, Result<Option<ReportAnswer<'a>>, Fault>>;
}

/// Reports a saga's answer to the schedule that began it, since no caller gets that answer. Pass true for a success.
pub(crate) type ReportAnswer<'a> = Box<dyn FnOnce(bool) -> BoxFuture<'a, ()> + Send + 'a>;
