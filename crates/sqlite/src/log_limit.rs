use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rusqlite::{Connection, Result};

use crate::location::{BUSY_WAIT, Location};

/// The length of a log at which it is emptied: 64 MiB.
const LOG_BYTES: u64 = 64 << 20;

/// How long the first attempt waits for the queries that read the log. Short, since commands wait for the table
/// meanwhile; most queries finish sooner.
const FIRST_WAIT: Duration = Duration::from_millis(250);

/// Keeps the log of a database short while queries overlap.
///
/// After a passive checkpoint, SQLite restarts the log only at a moment when no query reads it ("walRestartLog" in
/// sqlite3.c). With overlapping queries that moment may never come. A `truncate` checkpoint waits for it, since
/// queries that begin after the copy read only the database.
#[derive(Debug)]
pub(crate) struct LogLimit {
    /// None in memory, where there is no log.
    log: Option<PathBuf>,
    /// The length at which the log is emptied next. It grows while that fails.
    due: AtomicU64,
}

impl LogLimit {
    pub(crate) fn new(location: &Location) -> Self {
        Self { log: location.log(), due: AtomicU64::new(LOG_BYTES) }
    }

    /// Empties the log if it is too long. `writer` is between two transactions.
    ///
    /// If queries read the log for too long, it is tried again after another 64 MiB, with a longer wait.
    pub(crate) fn apply(&self, writer: &Connection) {
        let Some(log) = &self.log else { return };
        let due = self.due.load(Ordering::Relaxed);
        // Without a log there is nothing to do, and the transaction reports other errors.
        let bytes = fs::metadata(log).map_or(0, |log| log.len());
        if bytes <= due {
            return;
        }
        let attempts = u32::try_from(due / LOG_BYTES).unwrap_or(u32::MAX);
        let wait = FIRST_WAIT.saturating_mul(attempts).min(BUSY_WAIT);
        let reason = match empty(writer, wait) {
            Ok(true) => return self.due.store(LOG_BYTES, Ordering::Relaxed),
            Ok(false) => format!("queries read it for more than {wait:?}"),
            Err(error) => error.to_string(),
        };
        self.due.store(bytes + LOG_BYTES, Ordering::Relaxed);
        let (log, mib) = (log.display(), bytes >> 20);
        tracing::warn!(%log, mib, reason, "cannot truncate the write-ahead log of a table; retrying later");
    }
}

/// Returns false if queries still read the log after `wait`.
fn empty(writer: &Connection, wait: Duration) -> Result<bool> {
    writer.busy_timeout(wait)?;
    let is_busy = writer.query_row("pragma wal_checkpoint(truncate)", [], |row| row.get(0));
    writer.busy_timeout(BUSY_WAIT)?;
    is_busy.map(|is_busy: bool| !is_busy)
}
