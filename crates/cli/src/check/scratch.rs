//! Creates the temporary directory for a copy of the data.

use std::error::Error;

use tempfile::TempDir;

use crate::data_dir::data_dirs;

/// A directory in TMPDIR, or else in the data directory, which is deleted when it is dropped.
pub(crate) fn scratch_dir() -> Result<TempDir, Box<dyn Error>> {
    let mut temporary = tempfile::Builder::new();
    // Other users must not read the history.
    #[cfg(unix)]
    temporary.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
    let mut created = temporary.prefix("catga-check-").tempdir();
    if created.is_err() && std::env::var_os("TMPDIR").is_none() {
        // A container with a read-only root can write only to its data directory.
        created = temporary.tempdir_in(data_dirs()?).or(created);
    }
    created.map_err(|error| {
        format!("cannot create a directory for the copy: {error}; set TMPDIR to another one").into()
    })
}
