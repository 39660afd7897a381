use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use rusqlite::{Connection, Result};

/// The number of SQLite instructions between two looks at the clock: about a millisecond.
const STEPS: i32 = 100_000;

/// Interrupts each statement of a connection that runs for too long, until it is dropped.
pub(crate) struct StatementTimer<'a> {
    pub(crate) connection: &'a mut Connection,
    running: Arc<AtomicUsize>,
}

impl<'a> StatementTimer<'a> {
    pub(crate) fn start(connection: &'a mut Connection, timeout: Duration) -> Result<Self> {
        let running = Arc::<AtomicUsize>::default();
        let current = Arc::clone(&running);
        let mut timed = (0, Instant::now());
        let is_over = move || {
            let index = current.load(Ordering::Relaxed);
            if index != timed.0 {
                timed = (index, Instant::now());
            }
            timed.1.elapsed() >= timeout
        };
        connection.progress_handler(STEPS, Some(is_over))?;
        Ok(Self { connection, running })
    }

    /// Notes that the statement `index` begins.
    pub(crate) fn begin(&self, index: usize) {
        self.running.store(index, Ordering::Relaxed);
    }
}

impl Drop for StatementTimer<'_> {
    fn drop(&mut self) {
        // Fails only for a connection that this crate has not opened.
        let _ = self.connection.progress_handler(0, None::<fn() -> bool>);
    }
}
