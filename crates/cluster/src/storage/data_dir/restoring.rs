use std::path::Path;
use std::sync::Arc;

use catga_core::NodeName;
use catga_host::{Files, Host, Open};
use catga_journal::LockedFiles;

use super::contents::data_in;
use super::{DataDir, DataDirError, IDENTITY, Identity, LOCK, RESTORING};

/// The directory of a new node while a backup is restored into it. No node can start on it until it
/// is [complete](Self::complete).
#[derive(Debug)]
pub(crate) struct RestoringDir(DataDir);

/// # Errors
/// When a restore into the directory was interrupted, or this cannot be determined.
pub(super) fn check_not_restoring(files: &dyn Files, dir: &Path) -> Result<(), DataDirError> {
    match files.open(&dir.join(RESTORING), Open::Read) {
        Ok(_) => Err(DataDirError::IncompleteRestore { dir: dir.to_owned() }),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(DataDirError::Unusable { dir: dir.to_owned(), source }),
    }
}

impl RestoringDir {
    /// Starts a restore into `dir`, which must contain no data of a node, for a new node `name`.
    ///
    /// # Errors
    /// See [`DataDirError`]. The directory is unchanged then, except after an I/O error.
    pub(crate) async fn begin(
        host: &dyn Host,
        dir: &Path,
        name: &NodeName,
    ) -> Result<Self, DataDirError> {
        let files = host.files();
        let unusable = |source| DataDirError::Unusable { dir: dir.to_owned(), source };
        check_not_restoring(&*files, dir)?;
        if let Some(found) = data_in(&*files, dir)? {
            return Err(DataDirError::NotEmpty { dir: dir.to_owned(), found });
        }
        files.create_dir(dir).await.map_err(unusable)?;
        let marker = files.open(&dir.join(RESTORING), Open::Create).map_err(unusable)?;
        marker.sync().await.map_err(unusable)?;
        files.sync_dir(dir).await.map_err(unusable)?;
        let lock = files.lock(&dir.join(LOCK)).map_err(unusable)?;
        let files = Arc::new(LockedFiles::new(files, lock));
        let identity = Identity::generate(host, name);
        let data = DataDir { dir: dir.to_owned(), files, identity };
        data.create_subdirs().await?;
        Ok(Self(data))
    }

    /// The directory that is being restored.
    pub(crate) fn data(&self) -> &DataDir {
        &self.0
    }

    /// Completes the restore; everything else in the directory must be durable.
    pub(crate) async fn complete(self) -> Result<Identity, DataDirError> {
        let DataDir { dir, files, identity } = self.0;
        identity.write(&*files, &dir.join(IDENTITY)).await?;
        let unusable = |source| DataDirError::Unusable { dir: dir.clone(), source };
        files.remove(&dir.join(RESTORING)).map_err(unusable)?;
        files.sync_dir(&dir).await.map_err(unusable)?;
        Ok(identity)
    }
}
