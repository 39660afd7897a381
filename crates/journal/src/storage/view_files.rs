//! Moves the files of views between data directories and backups. The journal does not read them.
//!
//! In a backup, a projection is `NAME.view` with `NAME.view-proof`, and a table is `NAME.VERSION.db`. The table of a
//! node that has crashed also has `NAME.VERSION.db-wal`.

use std::path::Path;

use catga_host::{Files, Open};

use super::segment::{AtPath, SegmentError, list_if_found};
use crate::{BackupError, Backups, WholeBackup};

impl WholeBackup {
    /// Where in a data directory the views of a backup wait until a start adopts them.
    pub const VIEWS_DIR: &str = "restored-views";

    /// Writes the views of the backup into the data directory `data_dir`. Durable on return.
    ///
    /// # Errors
    /// On an I/O error, or when a piece is corrupt.
    ///
    /// # Cancel safety
    /// Dropping the future leaves partial files, which the next call removes.
    pub async fn restore_views(
        &self,
        files: &dyn Files,
        data_dir: &Path,
    ) -> Result<(), BackupError> {
        let dir = data_dir.join(Self::VIEWS_DIR);
        let names = self.backup().attached;
        for former in list_if_found(files, &dir).at(&dir)? {
            files.remove(&dir.join(former)).at(&dir)?;
        }
        if names.is_empty() {
            return Ok(());
        }
        files.create_dir(&dir).await.at(&dir)?;
        // Any other name is not that of a view, and could lead out of the directory.
        for name in names.iter().filter(|name| Path::new(name).file_name() == Some(name.as_ref())) {
            self.restore_attached(name, files, &dir.join(name)).await?;
        }
        Ok(files.sync_dir(&dir).await.at(&dir)?)
    }
}

/// A file of a table in a data directory, such as `sales.1-7f-2.db` for the second rebuild in the incarnation `7f`.
struct TableFile<'a> {
    /// The name and the version of the table.
    stem: &'a str,
    rebuild: u32,
    extension: &'a str,
}

impl<'a> TableFile<'a> {
    fn parse(file: &'a str, incarnation: u64) -> Option<Self> {
        let (rest, extension) = file.rsplit_once('.')?;
        let (stem, suffix) = rest.rsplit_once(&format!("-{incarnation:x}"))?;
        let rebuild = if suffix.is_empty() { 0 } else { suffix.strip_prefix('-')?.parse().ok()? };
        ["db", "db-wal"].contains(&extension).then_some(Self { stem, rebuild, extension })
    }

    fn supersedes(&self, other: &Self) -> bool {
        self.stem == other.stem && self.rebuild > other.rebuild
    }
}

/// Attaches all views of the stopped node in `data_dir`, whose journal is `incarnation`. Only its program knows
/// which of them need forgotten events. Blocks.
pub(crate) fn attach_views(
    mut backups: Backups,
    files: &dyn Files,
    data_dir: &Path,
    incarnation: u64,
) -> Result<Backups, SegmentError> {
    let mut taken = Vec::new();
    // Of two views with one name, the node's own is taken.
    for part in ["views", "tables", WholeBackup::VIEWS_DIR] {
        let dir = data_dir.join(part);
        let earlier = taken.len();
        let listed = list_if_found(files, &dir).at(&dir)?;
        let tables: Vec<_> =
            listed.iter().filter_map(|file| TableFile::parse(file, incarnation)).collect();
        for file in &listed {
            let name = match TableFile::parse(file, incarnation) {
                Some(table) if tables.iter().any(|other| other.supersedes(&table)) => continue,
                Some(table) => format!("{}.{}", table.stem, table.extension),
                None => file.clone(),
            };
            let Some((view, extension)) = name.rsplit_once('.') else { continue };
            if ["view", "view-proof", "db", "db-wal"].contains(&extension)
                && (part != "tables" || name != *file)
                && !taken[..earlier].contains(&view.to_owned())
            {
                let path = dir.join(file);
                taken.push(view.to_owned());
                backups = backups.attach(name, files.open(&path, Open::Read).at(&path)?);
            }
        }
    }
    Ok(backups)
}
