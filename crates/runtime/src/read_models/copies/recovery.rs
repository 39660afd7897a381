//! Gives a starting node the views that it cannot rebuild completely.
//!
//! A rebuild is incomplete if retention has forgotten some of the view's events. The node then needs a *copy* of the
//! view's files. It tries two sources: first the backup that was just restored, and then the other members. To *adopt*
//! a copy is to make it the node's stored view. All this happens before the views resume, so an adopted copy passes the
//! same checks as the node's own files.
//!
//! If no copy is found, the view is rebuilt and has the finding `view-incomplete`. The next start tries again. But
//! if the release has caused the rebuild, [`known_views`](crate::read_models::known_views) refuses the start.
//!
//! A restored copy must end within the backup of this restore or of an earlier one. The node adopts it before other
//! nodes can join.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::WholeBackup;
use catga_journal::observed::Probe;
use catga_vocabulary::{Fault, FaultCode, TableBackend};

use super::need::CopyNeed;
use crate::base::context::NodeContext;
use crate::read_models::projections::{ProjectionFiles, Projector};
use crate::read_models::provenance::Proof;
use crate::read_models::stored_view::{
    Contents, CopyError, SCRATCH_DIR, StoredView, on_thread, remove_copies,
};
use crate::read_models::tables::{TableFile, TableProjector, TableState};
use crate::{StartFault, ViewStore};

/// How long a start waits for members that do not answer. The wait must be limited: those members may be starting too,
/// and be waiting for this node in turn.
const MEMBERS_WAIT: Duration = Duration::from_secs(15);

/// The stored views of a starting node, which copies may replace.
pub(crate) struct Recovery {
    node: Arc<NodeContext>,
    /// `None` if the node has no data directory. It then adopts nothing.
    data_dir: Option<PathBuf>,
    projections: Vec<Arc<ProjectionFiles>>,
    tables: Vec<Arc<TableFile>>,
}

/// Where copies come from.
#[derive(Clone, Copy)]
enum Supply {
    /// The files that a restore has left in the data directory.
    Backup,
    /// The other members. Those that do not answer are asked again until `wait_until`.
    Members { wait_until: Duration },
}

/// One step of the recovery. An error prevents the start.
type RecoveryStep<'a> = BoxFuture<'a, Result<(), Vec<StartFault>>>;

impl Recovery {
    /// Collects the views that have files. Projections have files only with a `store`, and tables only with a `backend`
    /// and a `data_dir`.
    pub(crate) fn new(
        node: &Arc<NodeContext>,
        data_dir: Option<&Path>,
        projectors: &[Projector],
        store: Option<&ViewStore>,
        tables: &[Arc<TableState>],
        backend: Option<&Arc<dyn TableBackend>>,
    ) -> Self {
        let files_of_projection = |projector: &Projector| {
            Some(Arc::new(ProjectionFiles {
                node: node.clone(),
                projector: projector.clone(),
                store: store?.clone(),
            }))
        };
        let file_of_table = |table: &Arc<TableState>| {
            Some(Arc::new(TableFile {
                node: node.clone(),
                table: table.clone(),
                backend: backend?.clone(),
                data_dir: data_dir?.to_owned(),
            }))
        };
        Self {
            node: node.clone(),
            data_dir: data_dir.map(Path::to_owned),
            projections: projectors.iter().filter_map(files_of_projection).collect(),
            tables: tables.iter().filter_map(file_of_table).collect(),
        }
    }

    /// Ends the recovery, and returns the views, so that the running node can make copies of them.
    pub(crate) fn into_views(self) -> Vec<Arc<dyn StoredView>> {
        let projections = self.projections.into_iter().map(|files| files as Arc<dyn StoredView>);
        let tables = self.tables.into_iter().map(|file| file as Arc<dyn StoredView>);
        projections.chain(tables).collect()
    }

    /// Adopts the copies that a restore has left in the data directory. A copy that this release of the program cannot
    /// use stays there, for another release.
    pub(crate) fn adopt_restored<'a>(
        &'a self,
        table_projectors: &'a mut Vec<TableProjector>,
    ) -> RecoveryStep<'a> {
        Box::pin(async {
            let Some(data_dir) = &self.data_dir else { return Ok(()) };
            let dir = data_dir.join(WholeBackup::VIEWS_DIR);
            self.note_other_versions(&dir).await;
            self.recover(Supply::Backup, dir, table_projectors).await
        })
    }

    /// Tells each view whether the restore has left another version of it in `dir`.
    async fn note_other_versions(&self, dir: &Path) {
        let host = &*self.node.host;
        let restored = host.files().list(dir).unwrap_or_default();
        if restored.is_empty() {
            return;
        }
        for files in &self.projections {
            let reader = files.clone();
            let dir = dir.to_owned();
            let read = async move { Ok(reader.other_version_in(&dir)) };
            if let Ok(Some(version)) = on_thread(host, Box::pin(read)).await {
                files.provenance().note_former(version);
            }
        }
        for file in &self.tables {
            for version in restored.iter().filter_map(|name| file.other_version_of(name)) {
                file.provenance().note_former(version);
            }
        }
    }

    /// Downloads copies from other members, and adopts them.
    ///
    /// Call `withdraw_report` first, which deletes this node's report of how far its views and subscribers have read.
    /// Without that report, retention forgets no further event, so the events after a copy's offset stay in the journal
    /// during the download.
    pub(crate) fn fetch<'a>(
        &'a self,
        table_projectors: &'a mut Vec<TableProjector>,
    ) -> RecoveryStep<'a> {
        Box::pin(async {
            let Some(data_dir) = &self.data_dir else { return Ok(()) };
            let dir = data_dir.join(SCRATCH_DIR);
            let wait_until = self.node.host.now() + MEMBERS_WAIT;
            // An earlier process may have left files here.
            remove_copies(&*self.node.host.files(), &dir, "");
            self.recover(Supply::Members { wait_until }, dir, table_projectors).await
        })
    }

    /// Adopts a copy from `supply` for each view that needs one. The copies are in `dir`, or are downloaded into it.
    ///
    /// `table_projectors[i]` is the projector of `self.tables[i]`. If a table adopts a copy, its projector is replaced.
    async fn recover(
        &self,
        supply: Supply,
        dir: PathBuf,
        table_projectors: &mut Vec<TableProjector>,
    ) -> Result<(), Vec<StartFault>> {
        let host = &*self.node.host;
        for files in &self.projections {
            if self.may_have_copy(&**files, supply, &dir).await? {
                let is_adopted = self.recover_projection(files, supply, &dir).await;
                self.conclude(&**files, supply, &dir, is_adopted)?;
            }
        }

        for (index, file) in self.tables.iter().enumerate() {
            let own = TableFile::own(&table_projectors[index]);
            if !self.may_have_copy(&**file, supply, &dir).await? {
                continue;
            }
            // Never replace a table that has folded effects which the journal has since lost: its rows may be the last
            // trace of those effects.
            if !self.fits_journal(own.as_ref()).await {
                continue;
            }

            let is_adopted = match self.get_copy_if_needed(file.clone(), own, supply, &dir).await {
                Ok(true) => {
                    // The adoption consumes the projector, to close its database. So the table is opened again
                    // afterwards, even if the adoption has failed.
                    let table_file = file.clone();
                    let projector = table_projectors.remove(index);
                    let copy_dir = dir.clone();
                    let adopt =
                        async move { table_file.adopt(projector, &copy_dir).map(|()| true) };
                    let is_adopted = on_thread(host, Box::pin(adopt)).await;
                    table_projectors.insert(index, file.reopen().await?.remove(0));
                    is_adopted
                }
                not_adopted => not_adopted,
            };
            self.conclude(&**file, supply, &dir, is_adopted)?;
        }
        Ok(())
    }

    /// Adopts a copy of one projection. Returns false if the projection needs none.
    async fn recover_projection(
        &self,
        files: &Arc<ProjectionFiles>,
        supply: Supply,
        dir: &Path,
    ) -> Result<bool, CopyError> {
        let host = &*self.node.host;
        let files_to_read = files.clone();
        let own = on_thread(host, Box::pin(async move { files_to_read.own_contents() })).await?;
        // Ignore the node's checkpoint if it includes effects that the journal has since lost. The projection would not
        // resume from it anyway.
        let own = if self.fits_journal(own.as_ref()).await { own } else { None };
        if !self.get_copy_if_needed(files.clone(), own, supply, dir).await? {
            return Ok(false);
        }

        let files = files.clone();
        let dir = dir.to_owned();
        on_thread(host, Box::pin(async move { files.adopt(&dir).await.map(|()| true) })).await
    }

    /// False if `supply` certainly has no useful copy of `view`.
    ///
    /// This check is cheap and comes first. It spares an ordinary start from reading each stored view twice: once to
    /// see whether it needs a copy, and once to resume it.
    async fn may_have_copy(
        &self,
        view: &dyn StoredView,
        supply: Supply,
        dir: &Path,
    ) -> Result<bool, Vec<StartFault>> {
        let node = &*self.node;
        let provenance = view.provenance();
        match supply {
            Supply::Members { .. } => Ok(node.peers.is_some()
                && provenance.needs_forgotten
                && provenance.forgotten.may_exist(&*node.journal).await
                && !view.file_names().is_empty()),
            Supply::Backup => match node.host.files().list(dir) {
                Ok(found) if found.is_empty() => Ok(false),
                Ok(found) => Ok(view.file_names().iter().any(|name| found.contains(name))),
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
                Err(error) => Err(cannot_adopt(view, dir, &error)),
            },
        }
    }

    /// True if the journal still has all effects that this node's stored view has folded, or if nothing is stored.
    async fn fits_journal(&self, own: Option<&Contents>) -> bool {
        let Some(own) = own else { return true };
        Proof::fits(own.proof.as_ref(), &*self.node.journal, own.offset).await
    }

    /// Returns false if `view` needs no copy. Otherwise ensures that `dir` has a usable copy, and returns true.
    async fn get_copy_if_needed(
        &self,
        view: Arc<dyn StoredView>,
        own: Option<Contents>,
        supply: Supply,
        dir: &Path,
    ) -> Result<bool, CopyError> {
        let Some(need) = CopyNeed::of(&self.node, view, own).await else { return Ok(false) };
        match supply {
            Supply::Backup => need.check_restored(dir).await?,
            Supply::Members { wait_until } => need.fetch(dir, wait_until).await?,
        }
        Ok(true)
    }

    /// Logs the result for one view, and removes the view's files from `dir` unless they may still be needed. Returns
    /// an error if the node must not start. `is_adopted` is `Ok(false)` if the view needed no copy.
    fn conclude(
        &self,
        view: &dyn StoredView,
        supply: Supply,
        dir: &Path,
        is_adopted: Result<bool, CopyError>,
    ) -> Result<(), Vec<StartFault>> {
        let name = view.provenance();
        match (is_adopted, supply) {
            (Ok(true), _) => {
                Probe::RestoredView.report_if(matches!(supply, Supply::Backup));
                Probe::FetchedView.report_if(matches!(supply, Supply::Members { .. }));
                tracing::info!("adopted a copy of {name}");
            }
            (Ok(false), _) => {}
            // Refuse to start, since the copy may be intact. If the node ran without it, retention would forget events
            // after the copy's offset, and the copy could never be used.
            (Err(CopyError::Unavailable(why)), Supply::Backup) => {
                return Err(cannot_adopt(view, dir, &why));
            }
            // The files stay, since another release of the program may be able to use them.
            (Err(error), Supply::Backup) => {
                tracing::warn!(%error, dir = %dir.display(), "the restored {name} is not used");
                return Ok(());
            }
            (Err(error), Supply::Members { .. }) => {
                tracing::warn!(%error, "cannot fetch {name} from a member");
            }
        }

        for file_name in view.file_names() {
            remove_copies(&*self.node.host.files(), dir, &file_name);
        }
        Ok(())
    }
}

/// The fault that prevents the start when a restored copy may be intact, but cannot be adopted now.
fn cannot_adopt(view: &dyn StoredView, dir: &Path, why: &dyn std::fmt::Display) -> Vec<StartFault> {
    let view = view.provenance();
    let dir = dir.display();
    let message = format!(
        "cannot adopt the restored {view} in {dir}: {why}; a rebuild may lack forgotten events, so correct that \
         and start again"
    );
    vec![StartFault::Journal(Fault::new(FaultCode::Unreadable, message))]
}
