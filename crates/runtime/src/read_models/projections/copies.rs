//! The part of [copying views](crate::read_models::copies) that is specific to projections.
//!
//! A copy of a projection is two files: the checkpoint, and its *proof*, a record of which journal and which code made
//! it. A running node opens these files for a backup or for another member. A starting node verifies such files, and
//! *adopts* them: they become its own checkpoint.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{BoxFuture, File, Open};
use catga_journal::segment::{FileKind, PayloadReader};
use catga_vocabulary::Offset;

use super::checkpointer::{Checkpointer, has_checkpoints};
use super::projector::Projector;
use super::view_store::{CheckpointKey, ViewStore, stamp_of};
use crate::base::context::NodeContext;
use crate::base::named_files::ReadError;
use crate::read_models::provenance::{Proof, Provenance};
use crate::read_models::stored_view::{Contents, CopyError, StoredView};

/// The files of one projection on this node.
pub(crate) struct ProjectionFiles {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) projector: Projector,
    /// The node's own store of checkpoints.
    pub(crate) store: ViewStore,
}

impl ProjectionFiles {
    /// Verifies the checkpoint that this node has, and returns its offset and its proof. Returns `None` if there is no
    /// checkpoint that a start could use. Blocks.
    ///
    /// # Errors
    /// When the file cannot be read, but may be intact.
    pub(crate) fn own_contents(&self) -> Result<Option<Contents>, CopyError> {
        match self.verify_own() {
            Ok(contents) => Ok(contents),
            Err(error) if error.may_be_temporary() => Err(error.into()),
            Err(_) => Ok(None),
        }
    }

    fn verify_own(&self) -> Result<Option<Contents>, ReadError> {
        let key = self.key();
        self.store.recover(&key)?;
        let Some(checkpoint) = self.store.open(&key)? else { return Ok(None) };
        let offset = Offset(checkpoint.head().first);
        checkpoint.finish()?;
        // A start may use a checkpoint even if its proof cannot be read.
        let proof = self.store.read_proof(&key).unwrap_or(None);
        Ok(Some(Contents { offset, proof }))
    }

    /// Makes the copy in `dir` the checkpoint of this node. Called before the projection resumes. Blocks.
    pub(crate) async fn adopt(&self, dir: &Path) -> Result<(), CopyError> {
        let (mut proof, mut checkpoint) = self.open_with_proof(&self.store_in(dir))?;

        // Write the files again with the journal's current incarnation, instead of just renaming them. A restore gives
        // the journal a new incarnation, and a copy from a backup still names the former one.
        let key = self.key();
        proof.incarnation = key.incarnation;
        let write = async {
            let mut file = self.store.create(&key).await?;
            let head = checkpoint.head();
            // If a read or a write fails here, the `finish` of that file returns the error.
            let _ = std::io::copy(&mut checkpoint, &mut file);
            checkpoint.finish()?;
            file.finish(FileKind::View, (head.first, head.note)).await?;
            self.store.write_first(&key, &proof, file).await
        };
        write.await.map_err(|error| CopyError::Unavailable(error.to_string()))
    }

    /// Opens the checkpoint in `store` and reads its proof, whichever incarnation of the journal they belong to.
    fn open_with_proof(&self, store: &ViewStore) -> Result<(Proof, PayloadReader), CopyError> {
        let missing = || CopyError::Unusable("its checkpoint or its proof is missing".to_owned());
        let mut key = self.key();
        let mut opened = store.open(&key);
        if let Err(ReadError::OtherIncarnation(incarnation)) = opened {
            key.incarnation = incarnation;
            opened = store.open(&key);
        }
        let checkpoint = opened?.ok_or_else(missing)?;
        let mut proof = store.read_proof(&key)?.ok_or_else(missing)?;

        let head = checkpoint.head();
        if proof.offset != head.first {
            // The node that wrote these files crashed between the two writes, so they disagree. Trust the checkpoint's
            // header, which was written together with the state.
            proof.offset = head.first;
            proof.stamp = stamp_of(head);
        }
        Ok((proof, checkpoint))
    }

    /// The version of this projection's checkpoint in `dir`, if that is another version. Blocks.
    pub(crate) fn other_version_in(&self, dir: &Path) -> Option<u32> {
        let store = self.store_in(dir);
        let mut key = self.key();
        if let Err(ReadError::OtherIncarnation(incarnation)) = store.open(&key) {
            key.incarnation = incarnation;
        }
        let Err(ReadError::OtherVersion(version)) = store.open(&key) else { return None };
        Some(version)
    }

    /// Checks that `store` has an intact checkpoint with a proof.
    fn verify(&self, store: &ViewStore) -> Result<Contents, CopyError> {
        let (proof, checkpoint) = self.open_with_proof(store)?;
        checkpoint.finish().map_err(ReadError::from)?;
        Ok(Contents { offset: Offset(proof.offset), proof: Some(proof) })
    }

    /// Verifies this node's checkpoint and proof, and opens both as a copy.
    ///
    /// No bytes need to be copied. A new checkpoint is written to other files, which are then renamed, so the open
    /// files never change.
    async fn open_as_copy(
        &self,
        checkpointer: &Checkpointer,
    ) -> Result<Vec<Arc<dyn File>>, CopyError> {
        // The lock ensures that both files belong to the same checkpoint.
        let _lock = checkpointer.write_lock.lock().await;
        self.verify(&self.store)?;

        let files = self.node.host.files();
        let open = |path: &PathBuf| {
            files.open(path, Open::Read).map_err(|error| CopyError::io(path, &error))
        };
        self.paths().iter().map(open).collect()
    }

    fn key(&self) -> CheckpointKey {
        let provenance = self.provenance();
        CheckpointKey {
            projection: provenance.name,
            version: provenance.version,
            incarnation: self.node.journal.incarnation(),
        }
    }

    /// The paths of this node's checkpoint and of its proof.
    fn paths(&self) -> [PathBuf; 2] {
        [self.store.path(self.projector.name()), self.store.proof_path(&self.key())]
    }

    /// A store through which the copy in `dir` is read.
    fn store_in(&self, dir: &Path) -> ViewStore {
        ViewStore::new(self.node.host.files(), dir)
    }
}

impl StoredView for ProjectionFiles {
    fn provenance(&self) -> &Provenance {
        &self.projector.provenance
    }

    fn file_names(&self) -> Vec<String> {
        if !has_checkpoints(&*self.projector.cell) {
            return Vec::new();
        }
        self.paths()
            .iter()
            .filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()))
            .collect()
    }

    fn complete_upto(&self) -> Offset {
        self.projector.checkpointed().unwrap_or(Offset::ZERO)
    }

    fn copy(&self) -> BoxFuture<'_, Result<Vec<Arc<dyn File>>, CopyError>> {
        Box::pin(async {
            // There is no checkpointer if the node runs an outdated release of the program. Such a node leaves the
            // checkpoints untouched, for the newer release.
            let outdated = || CopyError::Unusable("this release is outdated".to_owned());
            let checkpointer = self.projector.checkpointer.get().ok_or_else(outdated)?;
            if checkpointer.checkpointed().is_some()
                && let Ok(files) = self.open_as_copy(checkpointer).await
            {
                return Ok(files);
            }

            // The checkpoint is missing or corrupt, but the state in memory can provide a new one.
            if self.projector.cell.quarantined().is_none() {
                checkpointer.force(&self.node.host).await;
            }
            self.open_as_copy(checkpointer).await
        })
    }

    fn inspect<'a>(&'a self, dir: &'a Path) -> BoxFuture<'a, Result<Contents, CopyError>> {
        Box::pin(async { self.verify(&self.store_in(dir)) })
    }
}
