use std::sync::Arc;

use catga_core::{Fault, Offset};
use catga_journal::failpoints::Failpoint;

use super::Demand;
use super::progress::ReaderProgress;
use crate::applications::copies::importers;
use crate::command::Commands;
use crate::maintenance::database_checkpoint::ViewCoverage;
use crate::subscribers::{Subscription, ownerless_cursors};
use crate::views::projections::Projector;
use crate::views::tables::TableState;

/// The projectors, tables and subscriptions of this node.
pub(crate) struct Readers {
    pub(crate) projectors: Vec<Projector>,
    pub(crate) tables: Vec<Arc<TableState>>,
    pub(crate) subscriptions: Vec<Arc<Subscription>>,
    /// The copies of these views in the checkpoint of the database, if it keeps one.
    pub(crate) in_database: Option<Arc<ViewCoverage>>,
}

impl Readers {
    /// Checks how much of `demand` the readers have read durably. Views write a checkpoint first.
    pub(super) async fn progress(
        &self,
        commands: &Commands,
        demand: Demand,
    ) -> Result<ReaderProgress, Fault> {
        let journal = &commands.node.journal;
        let needed = demand.offset;
        let mut progress =
            ReaderProgress { at_ms: demand.at_ms, upto: needed.0, ..ReaderProgress::default() };
        let mut note = |kind: &str, name: &str, upto: Offset| {
            if upto.0 < progress.upto {
                (progress.upto, progress.slowest) = (upto.0, format!("{kind} `{name}`"));
            }
        };
        let cluster_wide = self.subscriptions.iter().filter(|it| it.is_cluster_wide());
        let subscribers: Vec<_> =
            cluster_wide.flat_map(|it| it.cursor_names()).map(ToOwned::to_owned).collect();
        // Before the other cursors, since a hand-over moves one of these there.
        if commands.node.runs_here() {
            for (name, upto) in ownerless_cursors(commands, &subscribers).await? {
                note("subscriber without an owner", &name, upto);
            }
        }
        if commands.node.runs_here() && !Failpoint::ForgetsPastImporter.is_active() {
            for (name, upto) in importers::all(&**journal).await? {
                note("importer", &name, upto);
            }
        }
        for projector in &self.projectors {
            let upto = projector.checkpoint_upto(needed, &commands.node.host, journal).await?;
            if !Failpoint::ForgetsBeforeViews.is_active() {
                note("projection", projector.name(), upto);
            }
        }
        for table in &self.tables {
            let upto = table.stored_upto(needed, &**journal).await?;
            if !Failpoint::ForgetsBeforeViews.is_active() {
                note("table", table.definition.name, upto);
            }
        }
        for subscription in &self.subscriptions {
            let upto = subscription.delivered_upto(needed, &**journal).await?;
            if !Failpoint::ForgetsBeforeSubscribers.is_active() {
                note("subscriber", subscription.name(), upto);
            }
        }
        progress.subscribers = subscribers;
        Ok(progress)
    }
}
