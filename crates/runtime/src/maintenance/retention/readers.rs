//! Checks how far the readers of this node have read, so that retention forgets no event that one of them needs.
//!
//! The readers are the projections, the tables and the subscribers. Only progress that survives a restart counts: a
//! projection that has folded offset 900 and has its checkpoint at offset 700 still needs the events after 700. The
//! leader also checks the readers that belong to no node: subscribers that no node runs, and other applications that
//! import events.

use std::sync::Arc;

use catga_journal::failpoints::Failpoint;
use catga_vocabulary::Fault;

use super::progress::ReaderProgress;
use super::{DueSummary, importers};
use crate::command::Commands;
use crate::maintenance::database_checkpoint::ViewCoverage;
use crate::read_models::known_views;
use crate::read_models::projections::Projector;
use crate::read_models::tables::TableState;
use crate::subscribers::{Subscription, delivered_upto, ownerless_cursors};

/// The projections, tables and subscribers of this node.
pub(crate) struct Readers {
    pub(crate) projectors: Vec<Projector>,
    pub(crate) tables: Vec<Arc<TableState>>,
    pub(crate) subscriptions: Vec<Arc<Subscription>>,
    /// If the log's database also keeps a checkpoint, this tracks how far the views in that checkpoint have folded.
    /// Otherwise it is `None`.
    pub(crate) checkpoint_coverage: Option<Arc<ViewCoverage>>,
}

impl Readers {
    /// Returns the offset up to which all readers have durably read, and names the slowest reader. The offset is at
    /// most `due.last_offset`, up to which retention wants to forget. A view whose stored state is behind that offset
    /// is asked to store its current state.
    ///
    /// Each failpoint leaves out one kind of reader. These are deliberate bugs, which the simulator must detect.
    pub(super) async fn progress(
        &self,
        commands: &Commands,
        due: DueSummary,
    ) -> Result<ReaderProgress, Fault> {
        let journal = &commands.node.journal;
        let needed = due.last_offset;
        // The progress begins at the offset that retention needs, and each slower reader lowers it.
        let mut progress =
            ReaderProgress { at_ms: due.read_at_ms, upto: needed.0, ..ReaderProgress::default() };
        let subscribers = self.cluster_wide_cursor_names();

        // An *ownerless* cursor belongs to a subscriber that no node runs, as after a rename. An operator can hand such
        // a cursor over to a running subscriber. Read the ownerless cursors before those of the running subscribers: in
        // the other order, both reads would miss a cursor that is handed over between them.
        if commands.node.runs_here() {
            for (name, upto) in ownerless_cursors(commands, &subscribers).await? {
                progress.add_reader("subscriber without an owner", &name, upto);
            }
        }
        if commands.node.runs_here() && !Failpoint::ForgetsPastImporter.is_active() {
            for (name, upto) in importers::all(&**journal).await? {
                progress.add_reader("importer", &name, upto);
            }
        }

        for projector in &self.projectors {
            let upto = projector.checkpoint_upto(needed, &commands.node.host, journal).await?;
            if !Failpoint::ForgetsBeforeViews.is_active() {
                progress.add_reader("projection", projector.name(), upto);
            }
        }
        for table in &self.tables {
            let upto = table.stored_upto(needed, &**journal).await?;
            if !Failpoint::ForgetsBeforeViews.is_active() {
                progress.add_reader("table", table.definition.name, upto);
            }
        }
        for subscription in &self.subscriptions {
            let upto = delivered_upto(subscription, needed, &**journal).await?;
            if !Failpoint::ForgetsBeforeSubscribers.is_active() {
                progress.add_reader("subscriber", subscription.name(), upto);
            }
        }

        self.record_views(commands).await;
        progress.subscribers = subscribers;
        Ok(progress)
    }

    /// Lets the journal know which views have the events that are about to be forgotten.
    async fn record_views(&self, commands: &Commands) {
        let mut views: Vec<_> =
            self.projectors.iter().map(|projector| &*projector.provenance).collect();
        views.extend(self.tables.iter().map(|table| &*table.provenance));
        // A full journal refuses the records, and must still be able to forget events.
        if let Err(fault) = Box::pin(known_views::record(commands, &views)).await {
            tracing::warn!(%fault, "cannot record the read models of this node");
        }
    }

    /// The current and past names of this node's cluster-wide subscribers. Such a subscriber runs once in the whole
    /// cluster, rather than on each node.
    fn cluster_wide_cursor_names(&self) -> Vec<String> {
        self.subscriptions
            .iter()
            .filter(|subscription| subscription.is_cluster_wide())
            .flat_map(|subscription| subscription.cursor_names())
            .map(ToOwned::to_owned)
            .collect()
    }
}
