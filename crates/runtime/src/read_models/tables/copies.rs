//! Copies the database file of a table for a backup or another node, and replaces the file by such a copy.
//!
//! A table can no longer be rebuilt from the journal once its events are forgotten, so it needs these copies. Besides
//! the rows, the file contains the table's *proof* (the record of which journal and which code produced the rows) and
//! its *dead letters* (the effects that have failed).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{BoxFuture, File, Open};
use catga_vocabulary::{Offset, TableBackend, TableCopies, TablePlace};

use super::dead_letters::DeadLetters;
use super::notes::Notes;
use super::opening::{open, place_of};
use super::{TableProjector, TableState};
use crate::StartFault;
use crate::base::context::NodeContext;
use crate::read_models::provenance::Provenance;
use crate::read_models::stored_view::{
    Contents, CopyError, SCRATCH_DIR, StoredView, remove_copies,
};

/// The disk space that must remain free after a copy is written, since a node with a full disk rejects commands.
const SPARE_BYTES: u64 = 128 << 20;

/// Gives access to the database file of one table. If the database has no file on this node, nothing can be copied.
pub(crate) struct TableFile {
    pub(crate) node: Arc<NodeContext>,
    pub(crate) table: Arc<TableState>,
    pub(crate) backend: Arc<dyn TableBackend>,
    pub(crate) data_dir: PathBuf,
}

impl TableFile {
    /// The position and the proof that this node's database had when `projector` opened it; `None` if it was empty.
    pub(crate) fn own(projector: &TableProjector) -> Option<Contents> {
        let Notes { position, proof, .. } = &projector.opened;
        (*position > Offset::ZERO).then(|| Contents { offset: *position, proof: proof.clone() })
    }

    /// Closes the database of `projector`, and replaces its file by the copy in `dir`. Call this before
    /// `TableProjector::resume`. Blocks.
    pub(crate) fn adopt(&self, projector: TableProjector, dir: &Path) -> Result<(), CopyError> {
        // The database closes once both the projector and the queries have dropped it.
        drop(projector);
        if let Some(queries) = self.table.queries.get() {
            queries.set_store(None);
        }

        let (copies, path) = self.copy_in(dir)?;
        Ok(copies.adopt_copy(&self.place(), &path)?)
    }

    /// Opens the database after [`adopt`](Self::adopt).
    pub(crate) async fn reopen(&self) -> Result<Vec<TableProjector>, Vec<StartFault>> {
        let NodeContext { host, supervisor, limits, journal, .. } = &*self.node;
        let tables = std::slice::from_ref(&self.table);
        let location = (Some(&*self.data_dir), journal.incarnation());
        open(tables, &self.backend, host, supervisor, limits, location).await
    }

    /// The version in the name `file`, if that is a copy of another version of this table.
    pub(crate) fn other_version_of(&self, file: &str) -> Option<u32> {
        let definition = &self.table.definition;
        let (name, version) = file.strip_suffix(".db")?.rsplit_once('.')?;
        let version: u32 = version.parse().ok()?;
        (name == definition.name && version != definition.version).then_some(version)
    }

    fn place(&self) -> TablePlace {
        let NodeContext { host, limits, journal, .. } = &*self.node;
        place_of(&self.table, &**host, limits, Some(&self.data_dir), journal.incarnation())
    }

    /// The file name of a copy.
    fn file_name(&self) -> String {
        format!("{}.{}.db", self.table.definition.name, self.table.definition.version)
    }

    /// Returns the backend's interface for copies, and the operating system's path of a copy in `dir`. Fails if the
    /// backend makes no copies, or if the disk is simulated.
    fn copy_in(&self, dir: &Path) -> Result<(&dyn TableCopies, PathBuf), CopyError> {
        let path = self.node.host.files().real_path(&dir.join(self.file_name()));
        let no_file = || CopyError::Unusable("its database has no file on this node".to_owned());
        self.backend.copies().zip(path).ok_or_else(no_file)
    }
}

impl StoredView for TableFile {
    fn provenance(&self) -> &Provenance {
        &self.table.provenance
    }

    fn file_names(&self) -> Vec<String> {
        let can_be_copied = self.copy_in(&self.data_dir).is_ok();
        if can_be_copied { vec![self.file_name()] } else { Vec::new() }
    }

    fn complete_upto(&self) -> Offset {
        // Read the offsets first, and the dead letters second. In the other order, the table could add a dead letter
        // and advance past it between the two reads, and the result would claim that the rows are complete there.
        let stored = self.table.folded.get().min(self.table.stored());
        self.table.dead_letters().complete_upto().map_or(stored, |complete| complete.min(stored))
    }

    fn copy(&self) -> BoxFuture<'_, Result<Vec<Arc<dyn File>>, CopyError>> {
        Box::pin(async {
            let files = self.node.host.files();
            let dir = self.data_dir.join(SCRATCH_DIR);
            files.create_dir(&dir).await.map_err(|error| CopyError::io(&dir, &error))?;
            let (_, path) = self.copy_in(&dir)?;

            let store = self.table.queries.get().and_then(|queries| queries.store());
            let closed = || CopyError::Unavailable("the table is closed".to_owned());
            let store = store.ok_or_else(closed)?;
            let needed = store.file_bytes().unwrap_or(0) + SPARE_BYTES;
            if files.space(&dir).is_ok_and(|free| free < needed) {
                let why = format!("its copy needs {} MiB free in {}", needed >> 20, dir.display());
                return Err(CopyError::Unavailable(why));
            }

            let written = store.write_copy(&path);
            let opened = files.open(&dir.join(self.file_name()), Open::Read);
            // Unlink the file at once, even after a failure. An open file stays readable, and its space is freed when
            // its last reader closes it or the process crashes.
            remove_copies(&*files, &dir, &self.file_name());
            written?;
            Ok(vec![opened.map_err(|error| CopyError::io(&path, &error))?])
        })
    }

    fn inspect<'a>(&'a self, dir: &'a Path) -> BoxFuture<'a, Result<Contents, CopyError>> {
        Box::pin(async {
            let (copies, path) = self.copy_in(dir)?;
            let store = copies.open_copy(&self.place(), &path)?;
            let offset = store.position().await?;
            let notes = Notes::read(&*store, offset, &DeadLetters::default()).await?;
            Ok(Contents { offset, proof: notes.proof })
        })
    }
}
