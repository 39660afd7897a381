//! Checks that a program can continue the sagas and jobs of a backup or a data directory.

use std::path::Path;

use catga_journal::Which;
use catga_runtime::{Backend, Builder, Rehearsal};
use catga_vocabulary::Layer;

use super::copy::PrivateCopy;
use crate::OnDisk;

/// [Rehearses](Builder::rehearse) all open sagas and jobs in `dir` with the services of `builder`.
///
/// `dir` is a directory of backups, of which `which` chooses one, or the data directory of a stopped node.
/// It is only read: the rehearsal opens a copy in the new directory `copy`, which the caller deletes.
///
/// ```no_run
/// # async fn example(builder: catga::Builder) -> catga::Result<()> {
/// let rehearsal = catga::tools::check_sagas(builder, "/backups/shop", None, "target/rehearsal").await?;
/// assert_eq!(rehearsal.failed, 0, "{:#?}", rehearsal.findings);
/// # Ok(()) }
/// ```
///
/// # Errors
/// When `dir` is none of these, is in use or is corrupt, when `copy` exists or cannot be written, and when the
/// builder is invalid.
///
/// # Cancel safety
/// Dropping the future leaves an incomplete copy.
pub async fn check_sagas<B: Backend, E: Layer, H: Layer>(
    builder: Builder<B, E, H>,
    dir: impl AsRef<Path>,
    which: Option<Which>,
    copy: impl AsRef<Path>,
) -> crate::Result<Rehearsal> {
    let copy = Box::pin(PrivateCopy::make(dir.as_ref(), which, copy.as_ref())).await?;
    let builder = builder.without_backend().name(copy.node.as_str()).data_dir(&*copy.data_dir);
    Ok(Box::pin(builder.rehearse()).await?)
}
