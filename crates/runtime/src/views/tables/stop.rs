//! Why a table stops, and how it comes back.

use catga_core::{Fault, Offset, Quarantined, TableError};
use catga_journal::{Journal, Watermark};
use parking_lot::Mutex;

use crate::views::projections::is_outage_of_reads;

const LOG_TARGET: &str = "catga_runtime::read::tables::stop";

/// Why the table does not advance.
pub(super) enum Setback {
    /// It may succeed later.
    Outage(String),
    /// It has no room for one more effect in its dead letters, until an operator retries or discards one.
    Full(String),
    /// It cannot succeed.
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

/// Says why a table refuses reads. Nothing waits for its watermark meanwhile.
#[derive(Debug, Default)]
pub(super) struct Stop(Mutex<Option<Stopped>>);

#[derive(Debug)]
struct Stopped {
    /// Leaked, since `Table::stopped` lends it for as long as the table exists. Only an operator ends a stop.
    why: &'static Quarantined,
    /// The offset that the rows must reach for the next step of [`Stop::end_if_caught_up`].
    due: Option<Offset>,
}

impl Stop {
    pub(super) fn get(&self) -> Option<&'static Quarantined> {
        self.0.lock().as_ref().map(|stopped| stopped.why)
    }

    /// Stops the table. Its rows stay as they are.
    pub(super) fn set(&self, why: Quarantined, folded: &Watermark) {
        let Quarantined { projection, position, reason } = &why;
        tracing::error!(target: LOG_TARGET, table = projection, %position, reason, "table stopped");
        *self.0.lock() = Some(Stopped { why: Box::leak(Box::new(why)), due: None });
        folded.close();
    }

    /// Ends the stop of a table that folds again, in two steps. Callers wait for it once it has folded its backlog. They
    /// may read it once it has everything that a caller did not wait for.
    pub(super) fn end_if_caught_up(&self, folded: &Watermark, journal: &dyn Journal) {
        let mut stopped = self.0.lock();
        let Some(Stopped { why, due }) = &mut *stopped else { return };
        let due = due.get_or_insert_with(|| journal.applied().get());
        if folded.get() >= *due && folded.is_closed() {
            folded.reopen();
            *due = journal.applied().get();
        }
        if folded.get() >= *due {
            tracing::info!(target: LOG_TARGET, table = why.projection, "the table runs again");
            *stopped = None;
        }
    }
}
