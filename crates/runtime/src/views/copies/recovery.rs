//! Replaces the views that a starting node would leave incomplete, by those of its backup or of a member.
//!
//! It runs before the views resume, so an adopted copy passes the same checks as the node's own files. Without a copy,
//! the view is rebuilt and has the finding `view-incomplete`, and the next start tries again.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, FaultCode, TableBackend};
use catga_host::BoxFuture;
use catga_journal::WholeBackup;
use catga_journal::observed::Probe;

use super::need::Need;
use crate::base::context::NodeContext;
use crate::views::projections::{ProjectionFiles, Projector};
use crate::views::provenance::Proof;
use crate::views::stored_view::{
    Contents, CopyError, SCRATCH_DIR, StoredView, on_thread, remove_copies,
};
use crate::views::tables::{TableFile, TableProjector, TableState};
use crate::{StartFault, ViewStore};

const LOG_TARGET: &str = "catga_runtime::upkeep::view_copies::recovery";

/// How long a start waits for silent members. It is bounded, since they may be starting and waiting too.
const MEMBERS_WAIT: Duration = Duration::from_secs(15);

/// The stored views of a starting node.
pub(crate) struct Recovery {
    node: Arc<NodeContext>,
    data_dir: Option<PathBuf>,
    projections: Vec<Arc<ProjectionFiles>>,
    tables: Vec<Arc<TableFile>>,
}

/// Where copies come from.
#[derive(Clone, Copy)]
enum Supply {
    Backup,
    Members { wait_until: Duration },
}

type Recovered<'a> = BoxFuture<'a, Result<(), Vec<StartFault>>>;

impl Recovery {
    pub(crate) fn new(
        node: &Arc<NodeContext>,
        data_dir: Option<&Path>,
        (projectors, store): (&[Projector], Option<&ViewStore>),
        (tables, backend): (&[Arc<TableState>], Option<&Arc<dyn TableBackend>>),
    ) -> Self {
        let of_projection = |projector: &Projector| {
            let node = node.clone();
            let projector = projector.clone();
            Some(Arc::new(ProjectionFiles { node, projector, store: store?.clone() }))
        };
        let of_table = |table: &Arc<TableState>| {
            let node = node.clone();
            let table = table.clone();
            let backend = backend?.clone();
            Some(Arc::new(TableFile { node, table, backend, data_dir: data_dir?.to_owned() }))
        };
        Self {
            node: node.clone(),
            data_dir: data_dir.map(Path::to_owned),
            projections: projectors.iter().filter_map(of_projection).collect(),
            tables: tables.iter().filter_map(of_table).collect(),
        }
    }

    pub(crate) fn into_views(self) -> Vec<Arc<dyn StoredView>> {
        let projections = self.projections.into_iter().map(|it| it as Arc<dyn StoredView>);
        projections.chain(self.tables.into_iter().map(|it| it as Arc<dyn StoredView>)).collect()
    }

    /// Adopts the views that a restore has left. Those that this release cannot use stay for another one.
    pub(crate) fn adopt_restored<'a>(
        &'a self,
        tables: &'a mut Vec<TableProjector>,
    ) -> Recovered<'a> {
        Box::pin(async {
            let Some(data_dir) = &self.data_dir else { return Ok(()) };
            self.recover(Supply::Backup, data_dir.join(WholeBackup::VIEWS_DIR), tables).await
        })
    }

    /// Fetches views from members. The node has withdrawn its report, so no further event is forgotten.
    pub(crate) fn fetch<'a>(&'a self, tables: &'a mut Vec<TableProjector>) -> Recovered<'a> {
        Box::pin(async {
            let Some(data_dir) = &self.data_dir else { return Ok(()) };
            let dir = data_dir.join(SCRATCH_DIR);
            let wait_until = self.node.host.now() + MEMBERS_WAIT;
            remove_copies(&*self.node.host.files(), &dir, "");
            self.recover(Supply::Members { wait_until }, dir, tables).await
        })
    }

    /// `tables` has the projector of each table, in their order.
    async fn recover(
        &self,
        supply: Supply,
        dir: PathBuf,
        tables: &mut Vec<TableProjector>,
    ) -> Result<(), Vec<StartFault>> {
        let host = &*self.node.host;
        for files in &self.projections {
            if self.may_get(&**files, supply, &dir).await? {
                let adopted = self.recover_projection(files, supply, &dir).await;
                self.conclude(&**files, supply, &dir, adopted)?;
            }
        }
        for (index, file) in self.tables.iter().enumerate() {
            let own = TableFile::own(&tables[index]);
            // Rows of effects that the journal has lost may be their last trace.
            if !self.may_get(&**file, supply, &dir).await? || !self.fits(own.as_ref()).await {
                continue;
            }
            let mut adopted = self.find(file.clone(), own, supply, &dir).await;
            if let Ok(true) = adopted {
                let this = file.clone();
                let projector = tables.remove(index);
                let from = dir.clone();
                let adopt = async move { this.adopt(projector, &from).map(|()| true) };
                adopted = on_thread(host, Box::pin(adopt)).await;
                tables.insert(index, file.reopen().await?.remove(0));
            }
            self.conclude(&**file, supply, &dir, adopted)?;
        }
        Ok(())
    }

    async fn recover_projection(
        &self,
        files: &Arc<ProjectionFiles>,
        supply: Supply,
        dir: &Path,
    ) -> Result<bool, CopyError> {
        let host = &*self.node.host;
        let this = files.clone();
        let own = on_thread(host, Box::pin(async move { this.own() })).await?;
        let own = if self.fits(own.as_ref()).await { own } else { None };
        if !self.find(files.clone(), own, supply, dir).await? {
            return Ok(false);
        }
        let this = files.clone();
        let dir = dir.to_owned();
        on_thread(host, Box::pin(async move { this.adopt(&dir).await.map(|()| true) })).await
    }

    /// False if `supply` has nothing for the view. An ordinary start then reads no file twice.
    async fn may_get(
        &self,
        view: &dyn StoredView,
        supply: Supply,
        dir: &Path,
    ) -> Result<bool, Vec<StartFault>> {
        let node = &*self.node;
        let provenance = view.provenance();
        if let Supply::Members { .. } = supply {
            return Ok(node.peers.is_some()
                && provenance.needs_forgotten
                && provenance.forgotten.may_exist(&*node.journal).await
                && !view.file_names().is_empty());
        }
        match node.host.files().list(dir) {
            Ok(found) if found.is_empty() => Ok(false),
            Ok(found) => Ok(view.file_names().iter().any(|name| found.contains(name))),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(not_adopted(view, dir, &error)),
        }
    }

    async fn fits(&self, own: Option<&Contents>) -> bool {
        let Some(own) = own else { return true };
        Proof::fits(own.proof.as_ref(), &*self.node.journal, own.offset).await
    }

    /// True if `dir` has a copy to adopt now, and false if the view needs none.
    async fn find(
        &self,
        view: Arc<dyn StoredView>,
        own: Option<Contents>,
        supply: Supply,
        dir: &Path,
    ) -> Result<bool, CopyError> {
        let Some(need) = Need::of(&self.node, view, own).await else { return Ok(false) };
        match supply {
            Supply::Backup => need.check_restored(dir).await?,
            Supply::Members { wait_until } => need.fetch(dir, wait_until).await?,
        }
        Ok(true)
    }

    fn conclude(
        &self,
        view: &dyn StoredView,
        supply: Supply,
        dir: &Path,
        adopted: Result<bool, CopyError>,
    ) -> Result<(), Vec<StartFault>> {
        let name = view.provenance();
        match (adopted, supply) {
            (Ok(true), _) => {
                Probe::RestoredView.report_if(matches!(supply, Supply::Backup));
                Probe::FetchedView.report_if(matches!(supply, Supply::Members { .. }));
                tracing::info!(target: LOG_TARGET, "adopted a copy of {name}");
            }
            (Ok(false), _) => {}
            // A running node would forget events that the copy needs.
            (Err(CopyError::Unavailable(why)), Supply::Backup) => {
                return Err(not_adopted(view, dir, &why));
            }
            (Err(error), Supply::Backup) => {
                tracing::warn!(target: LOG_TARGET, %error, dir = %dir.display(), "the restored {name} is not used");
                return Ok(());
            }
            (Err(error), _) => {
                tracing::warn!(target: LOG_TARGET, %error, "cannot fetch {name} from a member")
            }
        }
        view.file_names()
            .iter()
            .for_each(|name| remove_copies(&*self.node.host.files(), dir, name));
        Ok(())
    }
}

fn not_adopted(view: &dyn StoredView, dir: &Path, why: &dyn std::fmt::Display) -> Vec<StartFault> {
    let view = view.provenance();
    let dir = dir.display();
    let message = format!(
        "cannot adopt the restored {view} in {dir}: {why}; a rebuild may lack forgotten events, so correct that \
         and start again"
    );
    vec![StartFault::Journal(Fault::new(FaultCode::Unreadable, message))]
}
