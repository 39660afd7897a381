use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use catga_vocabulary::{TableError, TablePlace};

/// How long a former version is kept for a rollback, after both its last write and the creation of the current
/// version.
const KEPT_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// The suffixes of a database's write-ahead log and shared memory files.
const BESIDE: [&str; 2] = ["-wal", "-shm"];

/// The files of one table in a directory. Uses `std::fs` rather than the host's files, since SQLite does its own I/O.
pub(crate) struct TableFiles<'a> {
    dir: &'a Path,
    place: &'a TablePlace,
}

impl<'a> TableFiles<'a> {
    pub(crate) fn new(dir: &'a Path, place: &'a TablePlace) -> Self {
        Self { dir, place }
    }

    /// The file of this version, incarnation and rebuild.
    pub(crate) fn path(&self) -> PathBuf {
        let TablePlace { name, version, incarnation, rebuild, .. } = self.place;
        let suffix = if *rebuild == 0 { String::new() } else { format!("-{rebuild}") };
        self.dir.join(format!("{name}.{version}-{incarnation:x}{suffix}.db"))
    }

    /// The places of all files of this table, whatever their version, incarnation and rebuild.
    pub(crate) fn list(&self) -> Result<Vec<TablePlace>, TableError> {
        let failed = |error| unavailable(self.dir, &error);
        let mut places = Vec::new();
        for entry in fs::read_dir(self.dir).map_err(failed)? {
            let file = entry.map_err(failed)?.file_name();
            places.extend(file.to_str().and_then(|file| self.parse(file)));
        }
        Ok(places)
    }

    pub(crate) fn create_dir(&self) -> Result<(), TableError> {
        catga_host::Disk::create_private_dir(self.dir)
            .map_err(|error| unavailable(self.dir, &error))
    }

    /// Renames a damaged database. It is kept, since it may have rows of events that are forgotten.
    pub(crate) fn set_aside(&self) -> Result<(), TableError> {
        let path = self.path();
        fs::rename(&path, path.with_extension("damaged"))
            .map_err(|error| unavailable(&path, &error))?;
        self.remove(&path)
    }

    /// Removes a database.
    fn remove(&self, path: &Path) -> Result<(), TableError> {
        // The database first: SQLite deletes the log of an empty one ("pagerOpenWalIfPresent" in sqlite3.c), while
        // a database without its log may be damaged.
        for file in files_of(path) {
            match fs::remove_file(&file) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(unavailable(&file, &error));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Removes the files of former versions, a week after both their last write and `created_ms`, the creation of this
    /// version. Files of other incarnations stay: another node may have been started on a copy of the directory.
    pub(crate) fn remove_superseded(&self, created_ms: u64, now_ms: u64) {
        let own = self.place;
        for other in self.list().unwrap_or_default() {
            let file = TableFiles::new(self.dir, &other).path();
            if other.incarnation != own.incarnation {
                let file = file.display();
                tracing::info!(%file, "this table belongs to another incarnation of the journal; remove it by hand");
            } else if (other.version, other.rebuild) < (own.version, own.rebuild)
                && now_ms >= created_ms.max(written_ms(&file)).saturating_add(KEPT_MS)
            {
                match self.remove(&file) {
                    Ok(()) => {
                        tracing::info!(file = %file.display(), "removed a former version of a table")
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot remove a former version of a table")
                    }
                }
            }
        }
    }

    /// The place that the name of a file of this table stands for.
    fn parse(&self, file: &str) -> Option<TablePlace> {
        let stem = file.strip_suffix(".db")?.strip_prefix(self.place.name)?.strip_prefix('.')?;
        let (version, rest) = stem.split_once('-')?;
        let (incarnation, rebuild) = rest.split_once('-').unwrap_or((rest, "0"));
        let mut place = self.place.clone();
        place.version = version.parse().ok()?;
        place.incarnation = u64::from_str_radix(incarnation, 16).ok()?;
        place.rebuild = rebuild.parse().ok()?;
        Some(place)
    }
}

/// The paths of the database and then of its auxiliary files.
fn files_of(database: &Path) -> impl Iterator<Item = PathBuf> {
    let beside = BESIDE.map(|end| PathBuf::from(format!("{}{end}", database.display())));
    [database.to_owned()].into_iter().chain(beside)
}

/// The time of the last write to `database`, in milliseconds since the Unix epoch.
fn written_ms(database: &Path) -> u64 {
    let times = files_of(database).filter_map(|file| fs::metadata(file).ok()?.modified().ok());
    let times = times.filter_map(|time| time.duration_since(UNIX_EPOCH).ok());
    // A file without a modification time is never removed.
    times.max().map_or(u64::MAX, |time| time.as_millis() as u64)
}

pub(crate) fn unavailable(path: &Path, error: &io::Error) -> TableError {
    TableError::Unavailable(format!("{}: {error}", path.display()))
}
