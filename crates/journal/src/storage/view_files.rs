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
        let (dir, names) = (data_dir.join(Self::VIEWS_DIR), self.backup().attached);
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

impl Backups {
    /// Attaches all views of the stopped node in `data_dir`, whose journal is `incarnation`. Only its program knows
    /// which of them need forgotten events. Blocks.
    ///
    /// # Errors
    /// When a file cannot be opened.
    pub fn attach_views_in(
        mut self,
        files: &dyn Files,
        data_dir: &Path,
        incarnation: u64,
    ) -> Result<Self, SegmentError> {
        let own_table = format!("-{incarnation:x}.db");
        let mut taken = Vec::new();
        // Of two views with one name, the node's own is taken.
        for part in ["views", "tables", WholeBackup::VIEWS_DIR] {
            let (dir, earlier) = (data_dir.join(part), taken.len());
            for file in list_if_found(files, &dir).at(&dir)? {
                let name = file.replace(&own_table, ".db");
                let Some((view, extension)) = name.rsplit_once('.') else { continue };
                if ["view", "view-proof", "db", "db-wal"].contains(&extension)
                    && (part != "tables" || name != file)
                    && !taken[..earlier].contains(&view.to_owned())
                {
                    let path = dir.join(&file);
                    taken.push(view.to_owned());
                    self = self.attach(name, files.open(&path, Open::Read).at(&path)?);
                }
            }
        }
        Ok(self)
    }
}
