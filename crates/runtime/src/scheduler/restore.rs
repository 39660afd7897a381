//! The jobs of a restored backup are held until an operator resumes them, so that a test copy has no side effects,
//! such as charging a customer.

use std::sync::atomic::Ordering;

use catga_core::{Fault, StreamName};

use super::Scheduler;
use crate::command::commit::Writes;
pub(crate) use crate::command::lineage::RESUMED;
use crate::command::lineage::{Lineage, is_resumed};
use crate::command::stored::encode;

/// Stands for the incarnation of a job that belongs to another application from now on.
pub(crate) const HANDED_OVER: u64 = u64::MAX;

/// What a hand-over to an application does to a job.
#[derive(Clone, Copy)]
pub(crate) enum Move<'a> {
    /// Gives it this incarnation, and frees it from that application, which has never got it.
    Mark(u64, &'a str),
    /// Ends it here without a compensation, since it goes on there.
    End(&'a str),
}

impl Scheduler {
    /// True if a job that was created in `incarnation` must not run.
    pub(crate) async fn holds(&self, incarnation: u64) -> Result<bool, Fault> {
        Ok(incarnation != self.node.journal.incarnation()
            && (incarnation == HANDED_OVER || !self.is_resumed().await?))
    }

    /// True if jobs cannot run until an operator lets them, or if this node has not counted the jobs yet.
    pub(crate) fn may_hold_jobs(&self) -> bool {
        self.node.supervisor.is_held() || !self.holds_no_jobs.load(Ordering::Acquire)
    }

    pub(crate) async fn resume_restored(&self) -> Result<(), Fault> {
        let mut writes = Writes::default();
        writes.put(StreamName::from_stored(RESUMED), encode(&self.node.journal.incarnation()));
        self.commands.request_writes(writes).await
    }

    /// True if the journal is a restored one that no operator has resumed. It may be a copy for tests.
    pub(crate) async fn awaits_resume(&self) -> Result<bool, Fault> {
        let is_restored = !Lineage::read(self.journal()).await?.restores().is_empty();
        Ok(is_restored && !self.is_resumed().await?)
    }

    pub(crate) async fn is_resumed(&self) -> Result<bool, Fault> {
        is_resumed(self.journal()).await
    }
}
