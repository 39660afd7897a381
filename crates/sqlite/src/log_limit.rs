//! Limits the length of a database's write-ahead log: decides before each transaction whether to copy the log into the
//! database.

mod log_copy;

use std::time::Duration;

use rusqlite::{Connection, Result};

use self::log_copy::LogCopy;
use crate::location::{BUSY_WAIT, Location};

/// The length of a log at which it is copied. It equals `journal_size_limit`, so the file shrinks to it when the log
/// restarts.
const COPY_BYTES: u64 = 8 << 20;

/// The length of a log at which it is emptied: 64 MiB.
const LOG_BYTES: u64 = 64 << 20;

/// How long the first attempt waits for the queries that read the log. Short, since commands wait for the table
/// meanwhile; most queries finish sooner.
const FIRST_WAIT: Duration = Duration::from_millis(250);

/// Keeps the log of a database short.
///
/// A thread copies most of it, since syncing scattered pages takes the longer the larger a table is. The writer copies
/// only what it has added meanwhile. It does nothing while one long read, such as a check, holds the log.
///
/// After a passive checkpoint, SQLite restarts the log only at a moment when no query reads it ("walRestartLog" in
/// sqlite3.c). With overlapping queries that moment may never come. A `truncate` checkpoint waits for it, since
/// queries that begin after the copy read only the database.
#[derive(Debug)]
pub(crate) struct LogLimit {
    location: Location,
    copy: LogCopy,
    /// The length before the last transaction.
    seen: u64,
    /// The length at which the last copy began.
    began_at: u64,
    /// The length at which the log is emptied next. It grows while that fails.
    due: u64,
}

impl LogLimit {
    pub(crate) fn new(location: &Location) -> Self {
        Self {
            location: location.clone(),
            copy: LogCopy::default(),
            seen: 0,
            began_at: 0,
            due: LOG_BYTES,
        }
    }

    /// Takes the next step if the log is too long. `writer` is between two transactions.
    pub(crate) fn apply(&mut self, writer: &Connection) {
        let bytes = self.location.log_bytes();
        let has_changed = std::mem::replace(&mut self.seen, bytes) != bytes;
        if bytes <= COPY_BYTES {
            self.began_at = 0;
            self.due = LOG_BYTES;
            if self.copy.is_finished() {
                self.copy.wait();
            }
        } else if !self.copy.has_begun() {
            // Each attempt costs as much as the log is long. On a full disk it cannot grow.
            if bytes.abs_diff(self.began_at) >= bytes / 8 || !has_changed {
                self.began_at = bytes;
                self.copy.begin(&self.location);
            }
        } else if (self.copy.is_finished() || bytes > self.wait_at()) && self.copy.wait() {
            self.copy_rest(writer, bytes);
        }
    }

    /// Waits for the thread, so that the writer is the last connection and removes the log.
    pub(crate) fn close(&mut self) {
        self.copy.wait();
    }

    /// The length at which a writer that is faster than the disk waits for the copy.
    fn wait_at(&self) -> u64 {
        if self.began_at < self.due { self.due } else { self.began_at + self.began_at / 2 }
    }

    /// If queries read a long log for too long, it is tried again after another 64 MiB, with a longer wait.
    fn copy_rest(&mut self, writer: &Connection, bytes: u64) {
        if bytes <= self.due {
            // A lasting error is reported below.
            let _ = writer.query_row("pragma wal_checkpoint(passive)", [], |_| Ok(()));
            return;
        }
        let attempts = u32::try_from(self.due / LOG_BYTES).unwrap_or(u32::MAX);
        let wait = FIRST_WAIT.saturating_mul(attempts).min(BUSY_WAIT);
        let reason = match empty(writer, wait) {
            Ok(true) => {
                self.began_at = 0;
                self.due = LOG_BYTES;
                return;
            }
            Ok(false) => format!("queries read it for more than {wait:?}"),
            Err(error) => error.to_string(),
        };
        self.due = bytes + LOG_BYTES;
        let file = self.location.name();
        let mib = bytes >> 20;
        tracing::warn!(
            file,
            mib,
            reason,
            "cannot truncate the write-ahead log of a table; retrying later"
        );
    }
}

/// Returns false if queries still read the log after `wait`.
fn empty(writer: &Connection, wait: Duration) -> Result<bool> {
    writer.busy_timeout(wait)?;
    let is_busy = writer.query_row("pragma wal_checkpoint(truncate)", [], |row| row.get(0));
    writer.busy_timeout(BUSY_WAIT)?;
    is_busy.map(|is_busy: bool| !is_busy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_restarts_once_a_long_read_has_ended() {
        let dir = tempfile::tempdir().expect("a directory");
        let location = Location::File(dir.path().join("a.db"));
        let mut limit = LogLimit::new(&location);
        let writer = location.writer().expect("open");
        let reader = location.reader().expect("open");
        writer.execute_batch("create table a (b)").expect("created");
        reader.execute_batch("begin; select * from a").expect("it reads");
        writer.execute_batch("insert into a values (zeroblob(9 << 20))").expect("written");
        let writer_has_work = [(); 2].map(|()| {
            limit.apply(&writer);
            limit.copy.wait()
        });
        assert_eq!(writer_has_work, [true, false]);
        drop(reader);
        limit.apply(&writer);
        assert!(limit.copy.wait() && location.bytes() > Some(9 << 20));
        writer.execute_batch("insert into a values (1)").expect("written");
        assert_eq!(location.log_bytes(), COPY_BYTES);
    }
}
