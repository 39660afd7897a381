//! Notes in the data directory where this node has made backups on request, so that it lists erasures there after a
//! restart too.
//!
//! The file counts only for the journal and the data directory that wrote it. Otherwise the erasure of a person in a
//! copy of that directory would reach the backups of the original, and their restore would repeat it.

use std::error::Error;
use std::path::{Path, PathBuf};

use catga_host::Files;
use catga_journal::Backups;
use catga_journal::segment::{FileKind, read_whole, write_whole};

use super::later_erasures::UNCONFIGURED_MAX;
use crate::base::context::NodeContext;

/// Its position is the incarnation of the journal. Its payload is JSON: the data directory, and the directories.
const FILE: &str = "backup-directories";

/// The directories of the last backups, least recently used first.
pub(super) struct NotedDirectories {
    data_dir: PathBuf,
    pub(super) directories: Vec<PathBuf>,
}

impl NotedDirectories {
    /// A file that cannot be read counts as empty, and the next backup replaces it.
    pub(super) fn read(node: &NodeContext, data_dir: &Path) -> Self {
        let directories = read_file(node, data_dir).unwrap_or_else(|error| {
            tracing::warn!(
                %error,
                "a restore of earlier backups would not repeat new erasures: make a backup, or call `list_erasures_in`"
            );
            Vec::new()
        });
        Self { data_dir: data_dir.to_owned(), directories }
    }

    /// Adds `dir` durably. A failure is only logged, since the backup is made, as it must be when the disk is full.
    pub(super) async fn add(&mut self, node: &NodeContext, dir: &Path) {
        let files = node.host.files();
        let dir = absolute(&*files, dir);
        self.directories.retain(|known| *known != dir);
        self.directories.push(dir);
        if self.directories.len() > UNCONFIGURED_MAX {
            self.directories.remove(0);
        }

        let path = self.data_dir.join(FILE);
        let incarnation = node.journal.incarnation();
        let encoded = serde_json::to_vec(&(absolute(&*files, &self.data_dir), &self.directories));
        let written = match encoded {
            Ok(payload) => write_whole(&*files, &path, FileKind::Cursor, incarnation, &payload)
                .await
                .map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        if let Err(why) = written {
            tracing::error!(
                why,
                "after a restart, new erasures would not be listed with this backup"
            );
        }
    }
}

fn read_file(node: &NodeContext, data_dir: &Path) -> Result<Vec<PathBuf>, Box<dyn Error>> {
    let files = node.host.files();
    let found = read_whole(&*files, &data_dir.join(FILE), FileKind::Cursor)?;
    let Some((incarnation, payload)) = found else { return Ok(Vec::new()) };
    if incarnation != node.journal.incarnation() {
        return Ok(Vec::new());
    }
    let (written_in, directories): (PathBuf, Vec<PathBuf>) = serde_json::from_slice(&payload)?;
    if written_in != absolute(&*files, data_dir) {
        return Err(format!("this data directory was at {}", written_in.display()).into());
    }
    Ok(directories)
}

/// The next process may have another working directory.
fn absolute(files: &dyn Files, dir: &Path) -> PathBuf {
    if Backups::is_url(dir) {
        return dir.to_owned();
    }
    let real = files.real_path(dir).and_then(|real| std::path::absolute(real).ok());
    real.unwrap_or_else(|| dir.to_owned())
}
