//! The common interface to the files of a projection and of a table, for the code that [copies](super::copies) them.
//!
//! A copy of a projection has two files: the checkpoint (its saved state), and the [`Proof`], a record of which journal
//! and which code made that checkpoint. A copy of a table is one database file. [`StoredView`] hides that difference
//! from backups and from transfers between members.

use std::io;
use std::path::Path;
use std::sync::Arc;

use catga_host::{AbortOnDrop, BoxFuture, File, Files, Host};
use catga_vocabulary::{Offset, TableError};
use tokio::sync::oneshot;

use super::provenance::{Proof, Provenance};
use crate::base::named_files::ReadError;

/// The directory, within the data directory, in which a node writes copies and receives them. Its files are temporary:
/// no later process needs them.
pub(crate) const SCRATCH_DIR: &str = "view-copies";

/// The files of one view on this node.
pub(crate) trait StoredView: Send + Sync {
    /// The view's name and version, and what is known about its origin.
    fn provenance(&self) -> &Provenance;

    /// The names of the files of a copy; empty if the view cannot be copied.
    fn file_names(&self) -> Vec<String>;

    /// The offset up to which the stored files include the view's events. A node that starts from a copy made now needs
    /// only the events after this offset.
    fn complete_upto(&self) -> Offset;

    /// Makes a copy, and returns its open files in the order of [`file_names`](Self::file_names). The files are
    /// verified, and never change. The future blocks its thread.
    fn copy(&self) -> BoxFuture<'_, Result<Vec<Arc<dyn File>>, CopyError>>;

    /// Verifies the copy of this view in `dir`, and returns its offset and its proof. The future blocks its thread.
    fn inspect<'a>(&'a self, dir: &'a Path) -> BoxFuture<'a, Result<Contents, CopyError>>;
}

/// Describes a view's files, so that a node can decide whether to use them.
pub(crate) struct Contents {
    /// The files include the events up to this offset.
    pub(crate) offset: Offset,
    /// `None` if the files have no readable proof.
    pub(crate) proof: Option<Proof>,
}

/// Why a copy could not be made, downloaded or installed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    /// The files may be intact, and a later attempt may succeed. For example, a read failed or a member did not answer.
    #[error("{0}")]
    Unavailable(String),
    /// A retry would not help. For example, the files are corrupt or belong to another version of the view.
    #[error("{0}")]
    Unusable(String),
}

impl CopyError {
    /// The error for a failed operation on the file or directory `path`.
    pub(crate) fn io(path: &Path, error: &io::Error) -> Self {
        Self::Unavailable(format!("{}: {error}", path.display()))
    }
}

impl From<ReadError> for CopyError {
    fn from(error: ReadError) -> Self {
        if error.may_be_temporary() {
            Self::Unavailable(error.to_string())
        } else {
            Self::Unusable(error.to_string())
        }
    }
}

impl From<TableError> for CopyError {
    fn from(error: TableError) -> Self {
        match error {
            TableError::Unavailable(why) => Self::Unavailable(why),
            error => Self::Unusable(error.to_string()),
        }
    }
}

/// Removes the files in `dir` whose names begin with `prefix`. A file that cannot be removed is only logged.
///
/// For example, the prefix `sales.view` removes both that checkpoint and its proof, `sales.view-proof`. Likewise, the
/// name of a database file also matches the database's log. An empty prefix removes all files.
pub(crate) fn remove_copies(files: &dyn Files, dir: &Path, prefix: &str) {
    let names = files.list(dir).unwrap_or_default();
    for name in names.iter().filter(|name| name.starts_with(prefix)) {
        if let Err(error) = files.remove(&dir.join(name)) {
            tracing::warn!(dir = %dir.display(), name, %error, "cannot remove a copy of a view");
        }
    }
}

/// Runs the blocking `work` on a new thread, and waits for its result. Dropping the future aborts the work at its next
/// await.
pub(crate) async fn on_thread<T: Send + 'static>(
    host: &dyn Host,
    work: BoxFuture<'static, Result<T, CopyError>>,
) -> Result<T, CopyError> {
    let (sender, result) = oneshot::channel();
    let task = async move { drop(sender.send(work.await)) };
    let _thread = AbortOnDrop(host.spawn_thread("view copy", Box::pin(task)));
    result.await.unwrap_or_else(|_| Err(CopyError::Unavailable("its thread has ended".to_owned())))
}
