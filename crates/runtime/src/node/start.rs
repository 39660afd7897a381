//! Starts a node on its open journal. The start is written as a fixed list of steps, since the order of the steps
//! protects data.
//!
//! | stage | what it does | after a failure |
//! |---|---|---|
//! | [`restore`] | first refuses a journal that does not continue its backups | the journal is closed |
//! | [`open`] | opens the tables, and this node's session in the journal | the journal is closed |
//! | [`restore`] | checks that this program may use the journal, and completes a restore | the journal is closed |
//! | [`losses`] | holds the journal if its server or the database of an inbox has gone back | the journal is closed |
//! | [`resume`] | loads the stored views and cursors | the journal is closed |
//! | [`launch`] | runs the views and subscribers, joins the peers, and then runs the work items | the node shuts down |
//!
//! [`assemble`] makes the `Node` at the beginning of the launch. [`standing_down`] keeps a node from leading while it
//! waits for its views, and [`balancing`] has the checks of balanced nodes. [`trial`] runs the stages before the launch
//! on a copy of the data.

mod assemble;
mod balancing;
mod launch;
mod losses;
mod open;
mod restore;
mod resume;
mod standing_down;
pub(crate) mod trial;

use std::sync::Arc;

use catga_host::{BoxFuture, Host, Task};
use catga_vocabulary::{Fault, NodeName};

use self::resume::Resumed;
use super::builder::assembly::Assembly;
use super::durability::Durability;
use crate::maintenance::backups::{BackupGate, BackupSchedule};
use crate::{Limits, Node, Parts, StartError, StartFault};

/// A valid configuration with its open journal.
pub(super) struct Starting {
    pub(super) name: NodeName,
    pub(super) host: Arc<dyn Host>,
    pub(super) limits: Limits,
    /// True if an operator has set `CATGA_HOLD_JOBS`.
    pub(super) is_in_safe_mode: bool,
    /// True if the program has settings, an inbox or an export, so that a journal in memory may be a mistake.
    pub(super) is_service: bool,
    pub(super) durability: Durability,
    /// True if the start is only tried, on a copy of the data and without peers. A trial must change nothing
    /// outside that copy, such as a database or the backups.
    pub(super) is_trial: bool,
    /// The salt for the ids of sagas, if the builder has chosen one.
    pub(super) saga_id_salt: Option<u64>,
    pub(super) backups: Option<BackupSchedule>,
    /// Set if the node has a directory for backups.
    pub(super) backup_gate: Option<Arc<BackupGate>>,
    /// The handlers, views and subscribers that the builder has collected.
    pub(super) assembly: Assembly,
    /// The journal, the stores and the peers that the backend has opened.
    pub(super) parts: Parts,
    /// The tasks that the start has spawned so far. The node takes them over.
    pub(super) tasks: Vec<Task>,
}

impl Starting {
    /// Runs all stages. The returned future and the future of `launch` are boxed, since both are large.
    pub(super) fn run(mut self) -> BoxFuture<'static, Result<Node, StartError>> {
        Box::pin(async move {
            match self.prepare().await {
                Ok(resumed) => Box::pin(self.launch(resumed)).await,
                Err(error) => {
                    self.abandon().await;
                    Err(error)
                }
            }
        })
    }

    /// The stages before the launch. No handler, subscriber or work item runs in them.
    async fn prepare(&mut self) -> Result<Resumed, StartError> {
        if let Some(server) = &self.parts.server {
            server.require(self.durability.required());
        }
        let journal = &*self.parts.journal;
        if !self.is_trial && (self.is_service || journal.guarantees().log != "memory") {
            self.durability.check(journal).map_err(|fault| StartError::new(vec![fault]))?;
        }
        let compared = Box::pin(self.compare_with_backups()).await?;
        let commands = self.open().await?;
        let restored = self.restore(&commands, compared).await?;
        if !self.is_trial {
            Box::pin(self.notice_losses(&commands)).await.map_err(journal_fault)?;
        }
        self.resume(commands, restored).await
    }

    /// Aborts the tasks and closes the journal after a failure before the launch. `Drop` cannot do this, since closing
    /// the journal must be awaited.
    async fn abandon(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
        self.parts.journal.shutdown().await;
    }
}

pub(super) fn journal_fault(fault: Fault) -> StartError {
    StartError::new(vec![StartFault::Journal(fault)])
}
