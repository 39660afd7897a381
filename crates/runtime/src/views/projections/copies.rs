//! Copies and adopts the checkpoint of a projection, with its proof.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_core::Offset;
use catga_host::{BoxFuture, File, Open};
use catga_journal::segment::{FileKind, PayloadReader};

use super::view_store::{CheckpointKey, ViewStore};
use super::{Checkpointer, Projector};
use crate::base::context::NodeContext;
use crate::base::named_files::ReadError;
use crate::views::provenance::{Proof, Provenance};
use crate::views::stored_view::{Contents, CopyError, StoredView};

/// The files of one projection.
pub(crate) struct ProjectionFiles {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) projector: Projector,
    pub(crate) store: ViewStore,
}

impl ProjectionFiles {
    /// What this node has stored; none if a start cannot use it. Blocks.
    pub(crate) fn own(&self) -> Result<Option<Contents>, CopyError> {
        let key = self.key();
        let verified = || {
            self.store.recover(&key)?;
            let Some(state) = self.store.open(&key)? else { return Ok(None) };
            let offset = Offset(state.head().first);
            state.finish()?;
            let proof = self.store.read_proof(&key).unwrap_or(None);
            Ok::<_, ReadError>(Some(Contents { offset, proof }))
        };
        verified().or_else(|error| if error.may_pass() { Err(error.into()) } else { Ok(None) })
    }

    /// Makes the copy in `dir` the checkpoint of this node, before the projection resumes. Blocks.
    pub(crate) async fn adopt(&self, dir: &Path) -> Result<(), CopyError> {
        let (mut proof, mut state) = self.read(&self.store_in(dir))?;
        let key = self.key();
        proof.incarnation = key.incarnation;
        let write = async {
            let mut file = self.store.create(&key).await?;
            let head = state.head();
            // Each `finish` reports the errors of its file.
            let _ = std::io::copy(&mut state, &mut file);
            state.finish()?;
            file.finish(FileKind::View, (head.first, head.note)).await?;
            self.store.write_first(&key, &proof, file).await
        };
        write.await.map_err(|error| CopyError::Unavailable(error.to_string()))
    }

    /// Opens the checkpoint in `store`, of any incarnation.
    fn read(&self, store: &ViewStore) -> Result<(Proof, PayloadReader), CopyError> {
        let missing = || CopyError::Unusable("its checkpoint or its proof is missing".to_owned());
        let mut key = self.key();
        let mut found = store.open(&key);
        if let Err(ReadError::OtherIncarnation(incarnation)) = found {
            key.incarnation = incarnation;
            found = store.open(&key);
        }
        let state = found?.ok_or_else(missing)?;
        let mut proof = store.read_proof(&key)?.ok_or_else(missing)?;
        let head = state.head();
        if proof.offset != head.first {
            // A crash has come between the two files.
            (proof.offset, proof.stamp) = (head.first, Some(head.note).filter(|it| *it != 0));
        }
        Ok((proof, state))
    }

    fn verify(&self, store: &ViewStore) -> Result<Contents, CopyError> {
        let (proof, state) = self.read(store)?;
        state.finish().map_err(ReadError::from)?;
        Ok(Contents { offset: Offset(proof.offset), proof: Some(proof) })
    }

    /// The open files stay as they are, since a new checkpoint replaces only their names.
    async fn open(&self, checkpointer: &Checkpointer) -> Result<Vec<Arc<dyn File>>, CopyError> {
        let _lock = checkpointer.write_lock.lock().await;
        self.verify(&self.store)?;
        let files = self.node.host.files();
        let open =
            |path: &PathBuf| files.open(path, Open::Read).map_err(|it| CopyError::io(path, &it));
        self.paths().iter().map(open).collect()
    }

    fn key(&self) -> CheckpointKey {
        let projection = self.provenance().name;
        let version = self.provenance().version;
        CheckpointKey { projection, version, incarnation: self.node.journal.incarnation() }
    }

    fn paths(&self) -> [PathBuf; 2] {
        [self.store.path(self.projector.name()), self.store.proof_path(&self.key())]
    }

    fn store_in(&self, dir: &Path) -> ViewStore {
        ViewStore::new(self.node.host.files(), dir)
    }
}

impl StoredView for ProjectionFiles {
    fn provenance(&self) -> &Provenance {
        &self.projector.provenance
    }

    fn file_names(&self) -> Vec<String> {
        let has_none = || matches!(self.projector.cell.empty().save(), Ok(None));
        if catch_unwind(AssertUnwindSafe(has_none)).unwrap_or(false) {
            return Vec::new();
        }
        self.paths()
            .iter()
            .filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()))
            .collect()
    }

    fn complete_upto(&self) -> Offset {
        self.projector.checkpointer.get().and_then(|it| it.checkpointed()).unwrap_or(Offset::ZERO)
    }

    fn copy(&self) -> BoxFuture<'_, Result<Vec<Arc<dyn File>>, CopyError>> {
        Box::pin(async {
            let outdated = || CopyError::Unusable("this release is outdated".to_owned());
            let checkpointer = self.projector.checkpointer.get().ok_or_else(outdated)?;
            if checkpointer.checkpointed().is_some()
                && let Ok(files) = self.open(checkpointer).await
            {
                return Ok(files);
            }
            // The state in memory replaces a missing or corrupt checkpoint.
            if self.projector.cell.quarantined().is_none() {
                checkpointer.force(&self.node.host).await;
            }
            self.open(checkpointer).await
        })
    }

    fn inspect<'a>(&'a self, dir: &'a Path) -> BoxFuture<'a, Result<Contents, CopyError>> {
        Box::pin(async { self.verify(&self.store_in(dir)) })
    }
}
