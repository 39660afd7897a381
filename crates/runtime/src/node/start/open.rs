//! The first stage of the start. It compares the release with the journal's catalog,
//! starts the supervisor, opens the databases of the tables, makes the node's context,
//! and opens the node's session in the journal. That also raises the engine version of a new or an old journal.

use std::sync::Arc;

use catga_host::Deadlines;
use catga_telemetry::NodeTracer;

use super::standing_down::without_leading;
use super::{Starting, balancing, journal_fault};
use crate::StartError;
use crate::base::context::NodeContext;
use crate::base::error_texts::ErrorTexts;
use crate::base::findings::FindingStore;
use crate::base::lifecycle::Lifecycle;
use crate::base::misses::Misses;
use crate::base::supervisor::Supervisor;
use crate::command::Commands;
use crate::command::forward::catch_up;
use crate::command::releases::catalog::JournalCatalog;
use crate::jobs::stage;
use crate::read_models::tables;

impl Starting {
    /// Returns the node's [`Commands`], through which the later stages write to the journal.
    pub(super) async fn open(&mut self) -> Result<Arc<Commands>, StartError> {
        if let Some(command) = self.assembly.remote.first()
            && self.parts.peers.is_none()
            && !self.is_trial
        {
            return Err(balancing::without_peers(command));
        }

        let journal = self.parts.journal.clone();
        let catalog =
            JournalCatalog::new(journal, self.parts.peers.is_some(), self.assembly.declarations());
        // A release that is refused here has written nothing. A journal that is behind may lack the record that lets
        // the release pass.
        if check_catalog(&catalog).await.is_err() {
            let caught_up = catch_up(&*self.host, &*self.parts.journal, self.limits.start_wait);
            caught_up.await.map_err(journal_fault)?;
            check_catalog(&catalog).await?;
        }

        // The supervisor comes first, since all background work runs under it. It begins by reading which attempts were
        // running when the former process ended.
        let supervisor = Supervisor::start(
            self.host.clone(),
            self.parts.data_dir.as_deref(),
            self.limits.stall_wait,
            self.is_in_safe_mode,
            self.assembly.profiler.clone(),
        );
        // Open the tables before the session, so that a node that fails here has written nothing to the journal.
        self.open_tables(&supervisor).await?;

        let context = self.context(supervisor);
        let assembly = &mut self.assembly;
        let announcement = self.parts.is_balanced.then(|| assembly.announcement());
        let release = assembly.release();
        let cipher = assembly.person_cipher.take();
        let opening = Commands::open(
            context,
            announcement,
            (release, catalog),
            cipher,
            assembly.person_ids_are_global,
            &assembly.wiring.indexes,
            stage,
        );
        let commands = opening.await.map_err(journal_fault)?;
        // Only now has the node caught up with its peers.
        check_catalog(&commands.releases.catalog).await?;
        Ok(commands)
    }

    async fn open_tables(&mut self, supervisor: &Arc<Supervisor>) -> Result<(), StartError> {
        let wiring = &self.assembly.wiring;
        if let Some(backend) = &wiring.table_backend
            && !wiring.tables.is_empty()
        {
            let place = (self.parts.data_dir.as_deref(), self.parts.journal.incarnation());
            let opening =
                tables::open(&wiring.tables, backend, &self.host, supervisor, &self.limits, place);
            let peers = self.parts.peers.as_deref();
            let opened = without_leading(opening, &*self.host, &self.name, peers).await;
            self.assembly.table_projectors = opened.map_err(StartError::new)?;
        }
        Ok(())
    }

    /// Makes the context of the node, and starts the task that watches its deadlines.
    fn context(&mut self, supervisor: Arc<Supervisor>) -> Arc<NodeContext> {
        let host = &self.host;
        let journal = &self.parts.journal;
        let deadlines = Deadlines::new(host.clone());
        self.tasks.push(host.spawn("deadlines", Box::pin(deadlines.clone().watch())));
        Arc::new(NodeContext {
            tenant_rules: Default::default(),
            index_blocks: Default::default(),
            tracer: NodeTracer::current(host, &self.name).inspect(|_| journal.time_entries()),
            name: self.name.clone(),
            host: host.clone(),
            journal: journal.clone(),
            limits: self.limits.clone(),
            is_trial: self.is_trial,
            saga_id_salt: self.saga_id_salt,
            deadlines,
            peers: self.parts.peers.clone(),
            locate: self.parts.locate,
            lifecycle: Lifecycle::running(),
            supervisor,
            findings: FindingStore::new(host.clone()),
            misses: Misses::default(),
            key_stamps: Default::default(),
            copied: std::mem::take(&mut self.assembly.copied),
            followers: Default::default(),
            recorder: Default::default(),
            error_texts: ErrorTexts::new(journal.clone(), self.assembly.person_cipher.clone()),
        })
    }
}

/// Fails if this release would misread or lose what the journal has stored.
async fn check_catalog(catalog: &JournalCatalog) -> Result<(), StartError> {
    let faults = Box::pin(catalog.start_faults()).await.map_err(journal_fault)?;
    if faults.is_empty() { Ok(()) } else { Err(StartError::new(faults)) }
}
