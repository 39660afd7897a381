use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use catga_vocabulary::{Cancelled, TableError};

use crate::checksum;
use crate::error::{damaged, store_error};
use crate::location::Location;

/// The shortest pause between two checks.
const PAUSE_MIN: Duration = Duration::from_secs(10);

/// The longest pause, since a check with its low priority is slow on a busy machine.
const PAUSE_MAX: Duration = Duration::from_hours(6);

/// How many times as long as a check the pause after it is. That bounds the load, whatever the size of the table.
const PAUSE_FACTOR: u32 = 200;

/// The number of SQLite instructions between two looks at whether the store is closed.
const STEPS: i32 = 10_000;

/// A check reads one snapshot, so the log grows meanwhile. After this many bytes it gives up, and the next one may take
/// four times as many.
const GROWTH_FIRST: u64 = 64 << 20;
const GROWTH_MAX: u64 = 1 << 30;

/// Verifies the file of a database again and again until this is dropped. The first check precedes its use, unless it is
/// large and has no mark of an earlier failure.
///
/// Its thread is not the host's, since a simulation has no such files.
#[derive(Default)]
pub(crate) struct Scrub {
    damage: Arc<OnceLock<TableError>>,
    mark: Option<PathBuf>,
    closed: Cancelled,
    thread: Option<JoinHandle<()>>,
}

impl Scrub {
    pub(crate) fn start(location: &Location) -> Result<Self, TableError> {
        let mut this = Self::default();
        let Some(mark) = location.beside("-suspect") else { return Ok(this) };
        this.mark = Some(mark.clone());
        let location = location.clone();
        let damage = this.damage.clone();
        let closed = this.closed.clone();
        let began = Instant::now();
        if !location.is_large() || mark.exists() {
            verify(&location, &closed, u64::MAX)?;
            // A mark that stays only costs another check.
            let _ = fs::remove_file(&mark);
        }
        let repeat = move || {
            #[cfg(target_os = "linux")]
            let _ = rustix::process::nice(10);
            if let Some(error) = find_damage(&location, &closed, began) {
                leave_mark(&mark, &error);
                let _ = damage.set(error);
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
            self.suspect(error);
            self.damage.get_or_init(|| error.clone());
        }
    }

    /// Makes the next start check the file first, if `error` says that it is damaged.
    pub(crate) fn suspect(&self, error: &TableError) {
        if let (TableError::Damaged(_), Some(mark)) = (error, &self.mark) {
            leave_mark(mark, error);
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

/// Repeats the check, the last of which `began` then, until it fails or the store is `closed`.
fn find_damage(location: &Location, closed: &Cancelled, mut began: Instant) -> Option<TableError> {
    let mut growth = GROWTH_FIRST;
    loop {
        thread::park_timeout((began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX));
        began = Instant::now();
        let log_max = location.log_bytes() + growth;
        match (!closed.is_cancelled()).then(|| verify(location, closed, log_max))? {
            _ if closed.is_cancelled() => return None,
            Ok(true) => {}
            Ok(false) if growth < GROWTH_MAX => growth *= 4,
            Ok(false) => tracing::warn!(
                file = location.name(),
                "a table changes too fast to be verified; retrying later"
            ),
            Err(error @ TableError::Damaged(_)) => return Some(error),
            Err(error) => tracing::warn!(%error, "cannot verify a table; retrying later"),
        }
    }
}

/// It is not synced: without it, the next check finds the damage again.
fn leave_mark(mark: &Path, damage: &TableError) {
    if let Err(error) = fs::write(mark, damage.to_string()) {
        tracing::warn!(file = %mark.display(), %error, "cannot mark a damaged table");
    }
}

/// Returns false if it has given up, since the store is `closed` or the log exceeds `log_max`. Uses a new connection,
/// which has no cached pages.
fn verify(location: &Location, closed: &Cancelled, log_max: u64) -> Result<bool, TableError> {
    let given_up = Cancelled::default();
    let watched = location.clone();
    let closed = closed.clone();
    let flag = given_up.clone();
    let gives_up = move || {
        if closed.is_cancelled() || watched.log_bytes() > log_max {
            flag.cancel();
        }
        flag.is_cancelled()
    };
    let verified = location.reader().and_then(|mut reader| {
        reader.progress_handler(STEPS, Some(gives_up))?;
        checksum::verify(&mut reader)
    });
    if given_up.is_cancelled() {
        return Ok(false);
    }
    verified.map(|()| true).map_err(|error| match store_error(&error, location) {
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

    #[test]
    fn a_large_database_is_checked_before_its_use_only_after_a_failure() {
        let dir = tempfile::tempdir().expect("a directory");
        let location = Location::File(dir.path().join("sales.db"));
        let mut writer = location.writer().expect("opened");
        writer.execute_batch("create table catga_progress (position)").expect("created");
        checksum::seal(&mut writer).expect("sealed");
        writer
            .execute_batch("insert into catga_progress values (zeroblob(17 << 20))")
            .expect("changed");
        drop(writer);
        let mut scrub = Scrub::start(&location).expect("it is not checked yet");
        let thread = scrub.thread.take().expect("a thread");
        thread.thread().unpark();
        thread.join().expect("it ends at the damage");
        assert!(matches!(Scrub::start(&location), Err(TableError::Damaged(_))));
        fs::remove_file(dir.path().join("sales.db")).expect("removed");
        Scrub::start(&location).expect("a new one is whole");
        assert!(!dir.path().join("sales.db-suspect").exists());
    }

    #[test]
    fn a_check_gives_way_to_a_long_log() {
        let dir = tempfile::tempdir().expect("a directory");
        let location = Location::File(dir.path().join("sales.db"));
        let writer = location.writer().expect("opened");
        let fill = "create table sales as with recursive n(i) as \
                    (select 1 union all select i + 1 from n where i < 50000) select i from n";
        writer.execute_batch(fill).expect("filled");
        let verified = [0, u64::MAX].map(|max| verify(&location, &Cancelled::default(), max));
        assert_eq!(verified, [Ok(false), Ok(true)]);
    }
}
