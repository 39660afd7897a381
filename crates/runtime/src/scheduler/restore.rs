//! *Holds* the jobs of a restored backup: they do not run until an operator resumes them. So a backup that is restored
//! for tests has no side effects, such as charging a customer.
//!
//! A journal has an *incarnation*, a number that changes with each restore. Each job records the incarnation in which
//! it was created, so a job with another number than the journal's comes from a backup. When a module moves to another
//! application, the same field is used to hold the module's jobs: see [`HANDED_OVER`].

use std::sync::atomic::Ordering;

use catga_core::{Fault, StreamName};

use super::Scheduler;
use crate::command::commit::Writes;
pub(crate) use crate::command::lineage::RESUMED;
use crate::command::lineage::{Lineage, is_resumed};
use crate::command::stored::encode;

/// Stored in place of a job's incarnation while the job moves to another application with its module. Such a job is
/// held even after `resume`.
pub(crate) const HANDED_OVER: u64 = u64::MAX;

/// What the move of a module to another application does to one job. Each variant has the name of that application.
#[derive(Clone, Copy)]
pub(crate) enum Move<'a> {
    /// Sets the job's incarnation: [`HANDED_OVER`] holds the job, and the journal's own incarnation lets it run. It
    /// also removes any call to the named application that the job has recorded. That application has never received
    /// the call.
    Mark(u64, &'a str),
    /// Ends the job in this journal without a compensation, since it goes on in the named application.
    End(&'a str),
}

impl Scheduler {
    /// True if a job that was created in `incarnation` must not run.
    pub(crate) async fn holds(&self, incarnation: u64) -> Result<bool, Fault> {
        if incarnation == self.node.journal.incarnation() {
            return Ok(false);
        }
        Ok(incarnation == HANDED_OVER || !self.is_resumed().await?)
    }

    /// True if some jobs are held until an operator lets them run. Also true if this node cannot tell, because it does
    /// not lead or has not counted the jobs yet.
    pub(crate) fn may_hold_jobs(&self) -> bool {
        self.node.supervisor.is_held() || !self.holds_no_jobs.load(Ordering::Acquire)
    }

    /// Records that an operator lets the jobs of the restored backup run.
    pub(crate) async fn resume_restored(&self) -> Result<(), Fault> {
        let mut writes = Writes::default();
        writes.put(StreamName::from_stored(RESUMED), encode(&self.node.journal.incarnation()));
        self.commands.request_writes(writes).await
    }

    /// True if the journal was restored from a backup, and no operator has resumed it. It may then be a copy for tests.
    pub(crate) async fn awaits_resume(&self) -> Result<bool, Fault> {
        let is_restored = !Lineage::read(self.journal()).await?.restores().is_empty();
        Ok(is_restored && !self.is_resumed().await?)
    }

    /// True if an operator has resumed the current incarnation of the journal.
    pub(crate) async fn is_resumed(&self) -> Result<bool, Fault> {
        is_resumed(self.journal()).await
    }
}
