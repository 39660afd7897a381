use std::fs::File;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use crate::location::Location;

/// Each round copies what was written during the one before.
const ROUNDS_MAX: usize = 4;

/// A round of so few pages is the last.
const FEW_PAGES: i64 = 128;

/// Copies a log into its database beside the writer. Its thread is not the host's, since a simulation has no such files.
#[derive(Debug, Default)]
pub(super) struct LogCopy {
    /// Open until the connections are closed: closing any descriptor of a file ends all POSIX locks of the process.
    database: Option<Arc<File>>,
    thread: Option<io::Result<JoinHandle<Option<i64>>>>,
    /// The page of the log at which a reader has stopped the last copy.
    stopped_at: Option<i64>,
}

impl LogCopy {
    pub(super) fn begin(&mut self, location: &Location) {
        if let (None, Location::File(path)) = (&self.database, location) {
            self.database = File::open(path).ok().map(Arc::new);
        }
        let location = location.clone();
        let database = self.database.clone();
        let run = move || copy(&location, database.as_deref()?);
        self.thread = Some(thread::Builder::new().name("table log".to_owned()).spawn(run));
    }

    pub(super) fn has_begun(&self) -> bool {
        self.thread.is_some()
    }

    pub(super) fn is_finished(&self) -> bool {
        !matches!(&self.thread, Some(Ok(thread)) if !thread.is_finished())
    }

    /// Waits for its end. False if one reader has stopped both this copy and the last one.
    pub(super) fn wait(&mut self) -> bool {
        let stopped_at = self.thread.take().and_then(|thread| thread.ok()?.join().ok()?);
        std::mem::replace(&mut self.stopped_at, stopped_at) != stopped_at || stopped_at.is_none()
    }
}

/// Returns the page at which a reader has stopped it. None also after an error, which the writer's own copy reports.
fn copy(location: &Location, database: &File) -> Option<i64> {
    let connection = location.writer().ok()?;
    let mut pages = 0_i64;
    let mut copied = 0_i64;
    for _ in 0..ROUNDS_MAX {
        let before = copied;
        let counts = connection
            .query_row("pragma wal_checkpoint(passive)", [], |row| Ok((row.get(1)?, row.get(2)?)));
        (pages, copied) = counts.ok()?;
        // SQLite syncs only after a copy that reaches the end of the log ("walCheckpoint" in sqlite3.c).
        database.sync_data().ok()?;
        if copied - before <= FEW_PAGES {
            break;
        }
    }
    (copied < pages).then_some(copied)
}
