use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use catga_core::{Cancelled, TableError};

use crate::checksum;
use crate::error::{damaged, store_error};
use crate::location::Location;

/// The shortest pause between two checks.
const PAUSE_MIN: Duration = Duration::from_secs(10);

/// How many times as long as a check the pause after it is. That bounds the load, whatever the size of the table.
const PAUSE_FACTOR: u32 = 200;

/// The number of SQLite instructions between two looks at whether the store is closed.
const STEPS: i32 = 10_000;

/// Verifies the file of a database when it is opened, and then again and again until this is dropped.
///
/// Its thread is not the host's, since a simulation has no such files.
#[derive(Default)]
pub(crate) struct Scrub {
    damage: Arc<OnceLock<TableError>>,
    closed: Cancelled,
    thread: Option<JoinHandle<()>>,
}

impl Scrub {
    pub(crate) fn start(location: &Location) -> Result<Self, TableError> {
        let mut this = Self::default();
        let Location::File(_) = location else { return Ok(this) };
        let (location, damage, closed) =
            (location.clone(), this.damage.clone(), this.closed.clone());
        let mut began = Instant::now();
        verify(&location, &closed)?;
        let repeat = move || {
            while damage.get().is_none() {
                thread::park_timeout((began.elapsed() * PAUSE_FACTOR).max(PAUSE_MIN));
                began = Instant::now();
                match (!closed.is_cancelled()).then(|| verify(&location, &closed)) {
                    _ if closed.is_cancelled() => return,
                    Some(Err(error @ TableError::Damaged(_))) => drop(damage.set(error)),
                    Some(Err(error)) => {
                        tracing::warn!(%error, "cannot verify a table; retrying later")
                    }
                    _ => {}
                }
            }
        };
        let thread = thread::Builder::new().name("table scrub".to_owned()).spawn(repeat);
        let failed = |error| TableError::Unavailable(format!("cannot start a thread: {error}"));
        this.thread = Some(thread.map_err(failed)?);
        Ok(this)
    }

    /// Fails once the database is known to be damaged.
    pub(crate) fn check(&self) -> Result<(), TableError> {
        self.damage.get().cloned().map_or(Ok(()), Err)
    }

    /// Notes the `error` of a query, which may have met the damage first.
    pub(crate) fn note(&self, error: &TableError) {
        if let TableError::Damaged(_) = error {
            self.damage.get_or_init(|| error.clone());
        }
    }
}

impl Drop for Scrub {
    fn drop(&mut self) {
        self.closed.cancel();
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            // A panic was reported when it happened.
            let _ = thread.join();
        }
    }
}

/// Uses a new connection, which has no cached pages.
fn verify(location: &Location, closed: &Cancelled) -> Result<(), TableError> {
    let closed = closed.clone();
    let verified = location.reader().and_then(|mut reader| {
        reader.progress_handler(STEPS, Some(move || closed.is_cancelled()))?;
        checksum::verify(&mut reader)
    });
    verified.map_err(|error| match store_error(&error, location) {
        // The statements are made from the stored schema.
        TableError::Statement { reason, .. } => damaged(&reason, location),
        error => error,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_that_changes_while_the_database_is_open_is_found() {
        let dir = tempfile::tempdir().expect("a directory");
        let location = Location::File(dir.path().join("sales.db"));
        let mut writer = location.writer().expect("opened");
        writer.execute_batch("create table catga_progress (position)").expect("created");
        checksum::seal(&mut writer).expect("sealed");
        let mut scrub = Scrub::start(&location).expect("it is whole");
        writer.execute_batch("insert into catga_progress values (1)").expect("changed");
        let thread = scrub.thread.take().expect("a thread");
        thread.thread().unpark();
        thread.join().expect("it ends at the damage");
        assert!(matches!(scrub.check(), Err(TableError::Damaged(_))));
    }
}
