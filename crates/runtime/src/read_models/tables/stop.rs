//! Classifies the failures of a table's projector, and tracks whether the table is stopped.
//!
//! A stopped table refuses reads. If it has stopped because its list of dead letters (failed effects) was full, an
//! operator can retry or discard some of them. The table then comes back in two steps:
//!
//! | state | commands wait for the table | reads | what ends the state | next state |
//! |---|---|---|---|---|
//! | running | yes | succeed | [`Stop::set`] | stopped |
//! | stopped | no | fail | the table is folding again, and has cleared its initial backlog | reopened |
//! | reopened | yes | fail | the table has folded all effects from before it was reopened | running |
//!
//! [`Stop::set`] also leads from *reopened* back to *stopped*. Commands start waiting for the table only in *reopened*,
//! so that they do not have to wait for a long backlog. Reads succeed only in *running*, so that they see the effects
//! of all commands that did not wait.

use catga_journal::{Journal, Watermark};
use catga_vocabulary::{Fault, Offset, Quarantined, TableError};
use parking_lot::Mutex;

use crate::read_models::projections::is_outage_of_reads;

/// Why the projector has failed to advance the table.
pub(super) enum Setback {
    /// The database or the journal cannot be used now. A later attempt may succeed.
    Outage(String),
    /// The dead letters have no room for one more effect, until an operator retries or discards one of them.
    Full(String),
    /// No attempt can succeed, so the table stops for good.
    Stop(String),
    /// The journal has closed.
    Closed,
}

impl From<TableError> for Setback {
    fn from(error: TableError) -> Self {
        match error {
            TableError::Unavailable(_) | TableError::Fenced => Self::Outage(error.to_string()),
            error => Self::Stop(error.to_string()),
        }
    }
}

impl From<Fault> for Setback {
    fn from(fault: Fault) -> Self {
        if is_outage_of_reads(&fault) {
            Self::Outage(fault.to_string())
        } else {
            Self::Stop(fault.to_string())
        }
    }
}

/// Whether a table is stopped, and why. It holds `None` while the table is running.
#[derive(Debug, Default)]
pub(super) struct Stop(Mutex<Option<Stopped>>);

/// A table that is stopped or reopened. The table's `folded` watermark tells the two apart: it is closed while the
/// table is stopped.
#[derive(Debug)]
struct Stopped {
    /// The reason is leaked, since `Table::stopped` lends it out for as long as the table exists. The leak is small,
    /// because a stopped table can stop again only after an operator's retry or discard.
    why: &'static Quarantined,
    /// The offset that the table must fold to reach its next state. `None` until the table folds again.
    target: Option<Offset>,
}

impl Stop {
    /// Why the table refuses reads; `None` if it is running.
    pub(super) fn get(&self) -> Option<&'static Quarantined> {
        self.0.lock().as_ref().map(|stopped| stopped.why)
    }

    /// Stops the table, and closes its `folded` watermark so that no caller waits for it. The rows stay as they are.
    pub(super) fn set(&self, why: Quarantined, folded: &Watermark) {
        let Quarantined { projection, position, reason } = &why;
        tracing::error!(table = projection, %position, reason, "table stopped");
        *self.0.lock() = Some(Stopped { why: Box::leak(Box::new(why)), target: None });
        folded.close();
    }

    /// Moves a stopped table towards *running*, as far as it has caught up. The projector calls this after each batch.
    pub(super) fn end_if_caught_up(&self, folded: &Watermark, journal: &dyn Journal) {
        let mut stopped = self.0.lock();
        let Some(Stopped { why, target }) = &mut *stopped else { return };
        let target = target.get_or_insert_with(|| journal.applied().get());

        if folded.get() >= *target && folded.is_closed() {
            folded.reopen();
            // Read the new target only after reopening. Every effect beyond the target then belongs to a command that
            // waits for the table.
            *target = journal.applied().get();
        }
        if folded.get() >= *target {
            tracing::info!(table = why.projection, "the table runs again");
            *stopped = None;
        }
    }
}
