//! Keeps a checkpoint of the journal and its views in the database that has the log, so that the log can be cut.
//!
//! The leader adds the checkpoints. The backend knows the log, and does the rest through the [`port`]. Retention asks
//! the [`coverage`] whether the checkpoint lets it forget an event.

mod coverage;
pub(crate) mod port;

use std::sync::Arc;
use std::time::Duration;

use catga_core::Fault;
use catga_host::Backoff;

pub(crate) use self::coverage::ViewCoverage;
use self::port::{CheckpointDatabase, DatabaseCheckpoint};
use crate::Backup;
use crate::base::context::{NodeContext, leadership_changed};
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::views::copies::ViewCopies;
use crate::views::stored_view::StoredView;

const LOG_TARGET: &str = "catga_runtime::upkeep::database_checkpoint";

/// How often the leader looks at the database at least. Each look takes three transactions.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);

/// The pauses after failed checkpoints. They grow long, since each attempt writes all that is new since the last
/// success.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_hours(1));

/// A checkpoint with later effects is replaced at this age, so that compacted events and erased keys leave the
/// database.
const AGE_MAX: Duration = Duration::from_hours(24);

/// Forgetting waits so many of its rounds for a new checkpoint, and as long again for each [`PACED_BYTES`] that the
/// last one has written. By default, that lets it write 16 MiB an hour.
const FORGETTING_ROUNDS: u32 = 15;
const PACED_BYTES: u64 = 4 << 20;

/// The task that adds checkpoints while its node leads.
pub(crate) struct DatabaseCheckpointer {
    node: Arc<NodeContext>,
    database: Arc<dyn CheckpointDatabase>,
    copies: Arc<ViewCopies>,
    pub(crate) coverage: Arc<ViewCoverage>,
}

/// The step at which a round has failed.
enum Failure {
    Maintaining(Fault),
    Adding(String),
}

impl DatabaseCheckpointer {
    pub(crate) fn new(
        node: Arc<NodeContext>,
        database: Arc<dyn CheckpointDatabase>,
        copies: Arc<ViewCopies>,
        views: &[Arc<dyn StoredView>],
    ) -> Self {
        Self { node, database, copies, coverage: Arc::new(ViewCoverage::new(views)) }
    }

    /// Runs until the node drains.
    pub(crate) async fn run(self) {
        let node = &self.node;
        let work = node.supervisor.work(WorkKind::Task, "checkpoint in the database");
        let mut failed_checkpoints = 0_u32;
        while node.lifecycle.check().is_ok() {
            let changes = node.journal.leadership_changes().get();
            let mut pause = LOOK_INTERVAL.min(node.limits.forget_interval);
            match Box::pin(self.round()).await {
                Ok(()) => {
                    failed_checkpoints = 0;
                    work.recovered();
                }
                Err(Failure::Maintaining(fault)) => pause = work.failed(&fault),
                Err(Failure::Adding(why)) => {
                    pause = work.failed(&why).max(RETRY.longest(failed_checkpoints));
                    failed_checkpoints = failed_checkpoints.saturating_add(1);
                }
            }
            let election = leadership_changed(&*node.journal, changes);
            unless(election, node.host.sleep(pause)).await;
        }
    }

    async fn round(&self) -> Result<(), Failure> {
        if !self.node.leads() {
            self.coverage.reset();
            return Ok(());
        }
        let stored = self.maintain().await?;
        if self.is_due(&stored).await {
            self.add().await.map_err(Failure::Adding)?;
            self.maintain().await?;
        }
        Ok(())
    }

    async fn maintain(&self) -> Result<DatabaseCheckpoint, Failure> {
        let stored = self.database.maintain().await.map_err(Failure::Maintaining)?;
        if !stored.is_accepted {
            self.coverage.uncover();
        }
        Ok(stored)
    }

    async fn is_due(&self, stored: &DatabaseCheckpoint) -> bool {
        if stored.is_due {
            return true;
        }
        let journal = &*self.node.journal;
        let Some(newest) = &stored.newest else {
            return self.coverage.needs_more_than(&[], journal).await;
        };
        // A checkpoint from a clock that was far ahead must not stay for ever.
        let age = Duration::from_millis(self.node.host.wall_ms().abs_diff(newest.at.as_millis()));
        if age >= AGE_MAX && journal.applied().get() > newest.position.offset {
            return true;
        }
        age >= self.pause_of_forgetting(newest)
            && self.coverage.needs_more_than(&newest.attached, journal).await
    }

    fn pause_of_forgetting(&self, newest: &Backup) -> Duration {
        let parts = u32::try_from(1 + newest.new_bytes / PACED_BYTES).unwrap_or(u32::MAX);
        let rounds = FORGETTING_ROUNDS.saturating_mul(parts);
        self.node.limits.forget_interval.saturating_mul(rounds).min(AGE_MAX)
    }

    async fn add(&self) -> Result<(), String> {
        let journal = &*self.node.journal;
        // Before the views are copied, since retention goes on meanwhile.
        let needs = self.coverage.needs(journal).await;
        let made = self.copies.clone().back_up(self.database.backups(), journal.applied().get());
        let backup = made.await.map_err(|error| error.to_string())?;
        let accepted = match self.coverage.lacking(&needs, &backup.attached) {
            Some(view) => Err(format!("{view} cannot be copied, so the log is not cut")),
            None => self.database.accept(&backup).await.map_err(|fault| fault.to_string()),
        };
        if accepted.is_ok() {
            self.coverage.cover(&needs);
        } else if let Err(fault) = self.database.discard(&backup).await {
            tracing::warn!(target: LOG_TARGET, %fault, "cannot remove an unusable checkpoint from the database");
        }
        accepted
    }
}
