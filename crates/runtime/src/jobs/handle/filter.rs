//! Says which jobs a listing has, and in which order.

use catga_vocabulary::{Context, Timestamp};

use crate::jobs::JobRecord;

/// Selects jobs for [`Sends::find`](super::Sends::find). The default selects all, in the order of their names.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SendFilter {
    /// Only the jobs of this command.
    pub command: Option<String>,
    /// Only the jobs of which an attempt has failed, and which are still retried.
    pub is_failing: bool,
    /// Lists the jobs in the order in which they are due. That leaves out dead letters, which are never due.
    pub is_by_time: bool,
    /// Only the jobs that are due at this time or later. It implies `is_by_time`.
    pub since: Option<Timestamp>,
    /// Only the jobs that are due before this time. It implies `is_by_time`.
    pub until: Option<Timestamp>,
}

impl SendFilter {
    pub(super) fn needs_order_of_time(&self) -> bool {
        self.is_by_time || self.since.is_some() || self.until.is_some()
    }

    pub(super) fn wants_command(&self, command: &str) -> bool {
        self.command.as_deref().is_none_or(|wanted| wanted == command)
    }

    /// True if `record` passes all but the times, and belongs to the tenant of the current call, if that has one.
    pub(super) fn wants(&self, record: &JobRecord) -> bool {
        let tenant = Context::current().tenant;
        let is_own = tenant.is_none() || record.context.tenant.as_deref() == tenant.as_deref();
        let is_failing = record.failures.attempts > 0 && !record.is_dead_letter();
        is_own && self.wants_command(&record.command.name) && (is_failing || !self.is_failing)
    }
}
