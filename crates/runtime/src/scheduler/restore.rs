//! Keeps work items from running while the journal is [held](crate::command::hold), and ends the hold.
//!
//! A journal has an *incarnation*, a number that changes with each restore. Each item records the incarnation in which
//! it was created. Earlier releases recorded no hold at a restore, so an item with another number than the journal's
//! waits for `resume` even without one. When a module moves to another
//! application, the same field is used to hold the module's items: see [`HANDED_OVER`].

use std::sync::atomic::Ordering;

use catga_vocabulary::{Fault, StreamName};

use super::Scheduler;
use crate::base::race::unless;
use crate::command::commit::Writes;
use crate::command::hold;
pub(crate) use crate::command::lineage::RESUMED;
use crate::command::lineage::{Lineage, is_resumed};
use crate::command::stored::encode;

/// Stored in place of a work item's incarnation while the item moves to another application with its module. Such an
/// item is held even after `resume`.
pub(crate) const HANDED_OVER: u64 = u64::MAX;

/// What the move of a module to another application does to one work item. Each variant has the name of that
/// application.
#[derive(Clone, Copy)]
pub(crate) enum Move<'a> {
    /// Sets the work item's incarnation: [`HANDED_OVER`] holds the item, and the journal's own incarnation lets it run.
    /// It also removes any call to the named application that the item has recorded. That application has never
    /// received the call.
    Mark(u64, &'a str),
    /// Ends the work item in this journal without a compensation, since it goes on in the named application.
    End(&'a str),
}

impl Scheduler {
    /// True if a work item that was created in `incarnation` must not run.
    pub(crate) async fn holds(&self, incarnation: u64) -> Result<bool, Fault> {
        if self.is_journal_held().await? {
            return Ok(true);
        }
        if incarnation == self.node.journal.incarnation() {
            return Ok(false);
        }
        Ok(incarnation == HANDED_OVER || !self.is_resumed().await?)
    }

    /// True if the journal is held. A draining node does not wait to find that out.
    pub(crate) async fn is_journal_held(&self) -> Result<bool, Fault> {
        let pauses = &self.commands.pauses;
        if !pauses.may_be_held() {
            return Ok(false);
        }
        let confirmed = Box::pin(unless(self.draining(), pauses.confirm_hold(&self.node))).await;
        confirmed.unwrap_or(Ok(true))
    }

    /// Waits for the checks of the inboxes' databases that are due before an attempt. False if the node drains first.
    pub(crate) async fn has_checked_databases(&self) -> bool {
        for watch in self.commands.pauses.databases.get().map_or(&[][..], Vec::as_slice) {
            if watch.is_due() && Box::pin(unless(self.draining(), watch.done())).await.is_none() {
                return false;
            }
        }
        true
    }

    /// True if some work items are held until an operator lets them run. Also true if this node cannot tell, because it
    /// does not lead or has not counted the items yet.
    pub(crate) fn may_hold_work(&self) -> bool {
        self.node.supervisor.is_in_safe_mode() || !self.holds_no_work.load(Ordering::Acquire)
    }

    /// Ends the hold.
    pub(crate) async fn resume_restored(&self) -> Result<(), Fault> {
        let mut writes = Writes::default();
        writes.put(StreamName::from_stored(RESUMED), encode(&self.node.journal.incarnation()));
        hold::commit(&self.commands, writes).await
    }

    /// True if the journal is held, or an earlier release has restored it and no operator has resumed it. It may then
    /// be a copy for tests.
    pub(crate) async fn awaits_resume(&self) -> Result<bool, Fault> {
        if self.is_journal_held().await? {
            return Ok(true);
        }
        let is_restored = !Lineage::read(self.journal()).await?.restores().is_empty();
        Ok(is_restored && !self.is_resumed().await?)
    }

    /// True if an operator has resumed the current incarnation of the journal.
    pub(crate) async fn is_resumed(&self) -> Result<bool, Fault> {
        is_resumed(self.journal()).await
    }
}
