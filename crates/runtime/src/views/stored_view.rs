//! What projections and tables have in common when their files are copied.

use std::io;
use std::path::Path;
use std::sync::Arc;

use catga_core::{Offset, TableError};
use catga_host::{AbortOnDrop, BoxFuture, File, Files, Host};
use tokio::sync::oneshot;

use super::provenance::{Proof, Provenance};
use crate::base::named_files::ReadError;

const LOG_TARGET: &str = "catga_runtime::read::stored_view";

/// Where in a data directory copies are written and received. No file there outlasts its process on purpose.
pub(crate) const SCRATCH_DIR: &str = "view-copies";

/// The files of one view on this node.
pub(crate) trait StoredView: Send + Sync {
    fn provenance(&self) -> &Provenance;

    /// The names of the files of a copy; empty if the view cannot be copied.
    fn file_names(&self) -> Vec<String>;

    /// A copy that begins now needs no event up to this offset.
    fn complete_upto(&self) -> Offset;

    /// Returns verified files that never change, in the order of their names. Blocks.
    fn copy(&self) -> BoxFuture<'_, Result<Vec<Arc<dyn File>>, CopyError>>;

    /// Verifies the copy in `dir`. Blocks.
    fn inspect<'a>(&'a self, dir: &'a Path) -> BoxFuture<'a, Result<Contents, CopyError>>;
}

/// What the files of a view have.
pub(crate) struct Contents {
    pub(crate) offset: Offset,
    pub(crate) proof: Option<Proof>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    /// The files may be intact.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Unusable(String),
}

impl CopyError {
    pub(crate) fn io(path: &Path, error: &io::Error) -> Self {
        Self::Unavailable(format!("{}: {error}", path.display()))
    }
}

impl From<ReadError> for CopyError {
    fn from(error: ReadError) -> Self {
        match error.may_pass() {
            true => Self::Unavailable(error.to_string()),
            false => Self::Unusable(error.to_string()),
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

/// Removes the files in `dir` whose names begin with `prefix`, as those of a proof and a log begin with their view's.
pub(crate) fn remove_copies(files: &dyn Files, dir: &Path, prefix: &str) {
    for name in files.list(dir).unwrap_or_default().iter().filter(|it| it.starts_with(prefix)) {
        if let Err(error) = files.remove(&dir.join(name)) {
            tracing::warn!(target: LOG_TARGET, dir = %dir.display(), name, %error, "cannot remove a copy of a view");
        }
    }
}

/// Runs `work`, which blocks, on a thread of its own.
pub(crate) async fn on_thread<T: Send + 'static>(
    host: &dyn Host,
    work: BoxFuture<'static, Result<T, CopyError>>,
) -> Result<T, CopyError> {
    let (sender, result) = oneshot::channel();
    let task = async move { drop(sender.send(work.await)) };
    let _thread = AbortOnDrop(host.spawn_thread("view copy", Box::pin(task)));
    result.await.unwrap_or_else(|_| Err(CopyError::Unavailable("its thread has ended".to_owned())))
}
