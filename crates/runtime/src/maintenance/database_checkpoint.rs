//! If the log is kept in a database, stores a checkpoint of the journal and its views there too. The log can then be
//! *cut*: the records that the checkpoint covers are deleted.
//!
//! With `journal.checkpoint_in_database`, the database has at every moment either the whole log, or a checkpoint and
//! all records after that checkpoint. So a dump of the database is enough to start a node. A checkpoint has the format
//! of a backup, and the leader takes each one through these states:
//!
//! | state | what the leader does | next state |
//! |---|---|---|
//! | due | copies the journal and the views into the database | written |
//! | written | checks that no needed view is missing, and reads the checkpoint back | accepted, or else discarded |
//! | accepted | cuts the log, removes older checkpoints, and unblocks retention | replaced by a later checkpoint |
//!
//! `docs/internals/tape.md` gives the reasons for the design.
//!
//! - [`port`]: the steps that the backend implements, since only the backend knows the log.
//! - [`coverage`]: makes retention keep an event until the views in the accepted checkpoint have folded it.

mod coverage;
pub(crate) mod port;

use std::sync::Arc;
use std::time::Duration;

use catga_host::Backoff;
use catga_vocabulary::Fault;

pub(crate) use self::coverage::ViewCoverage;
use self::port::{CheckpointDatabase, DatabaseCheckpoint};
use crate::Backup;
use crate::base::context::{NodeContext, leadership_changed};
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::read_models::copies::ViewCopies;
use crate::read_models::stored_view::StoredView;

/// The longest pause after a successful [round](DatabaseCheckpointer::round). Each round costs the database three
/// transactions.
const ROUND_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// The pauses after failed checkpoints. They grow long, since each attempt writes everything that is new since the last
/// successful checkpoint.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_hours(1));

/// A checkpoint of this age is replaced, unless the journal has not changed since. This limits how long deleted data
/// stays in the database: an old checkpoint still contains compacted events and the keys of erased people.
const AGE_MAX: Duration = Duration::from_hours(24);

/// The minimum age of a checkpoint before it is replaced at retention's request, in multiples of
/// `limits.forget_interval`.
const RETENTION_ROUNDS: u32 = 15;

/// That minimum age grows by another [`RETENTION_ROUNDS`] intervals for each 4 MiB that the checkpoint has written.
/// With the default limits, the checkpoints that retention requests therefore write about 16 MiB an hour at most.
const PACED_BYTES: u64 = 4 << 20;

/// The task that adds checkpoints to the database. It runs on every node, and acts only on the leader.
pub(crate) struct DatabaseCheckpointer {
    node: Arc<NodeContext>,
    database: Arc<dyn CheckpointDatabase>,
    /// Writes a checkpoint, as a backup that includes the views.
    copies: Arc<ViewCopies>,
    /// Shared with retention, which requests checkpoints through it.
    pub(crate) coverage: Arc<ViewCoverage>,
}

/// The step at which a round has failed.
enum RoundError {
    /// [`CheckpointDatabase::maintain`] has failed.
    Maintaining(Fault),
    /// A new checkpoint could not be written, or was not accepted.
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

    /// Runs rounds until the node begins to shut down.
    pub(crate) async fn run(self) {
        let node = &self.node;
        let work = node.supervisor.work(WorkKind::Task, "checkpoint in the database");
        let mut failed_checkpoints = 0_u32;
        while node.lifecycle.check().is_ok() {
            // This is read before the round, so that an election during the round also ends the pause after it.
            let leadership_changes = node.journal.leadership_changes().get();

            let pause = match Box::pin(self.round()).await {
                Ok(()) => {
                    failed_checkpoints = 0;
                    work.recovered();
                    ROUND_INTERVAL_MAX.min(node.limits.forget_interval)
                }
                Err(RoundError::Maintaining(fault)) => work.failed(&fault),
                Err(RoundError::Adding(why)) => {
                    let pause = work.failed(&why).max(RETRY.longest(failed_checkpoints));
                    failed_checkpoints = failed_checkpoints.saturating_add(1);
                    pause
                }
            };

            let election = leadership_changed(&*node.journal, leadership_changes);
            unless(election, node.host.sleep(pause)).await;
        }
    }

    /// On the leader, removes obsolete log records and checkpoints, and adds a checkpoint if one is due.
    async fn round(&self) -> Result<(), RoundError> {
        if !self.node.leads() {
            self.coverage.reset();
            return Ok(());
        }
        let stored = self.maintain().await?;
        if self.is_due(&stored).await {
            self.add_checkpoint().await.map_err(RoundError::Adding)?;
            // This removes what the new checkpoint has replaced, without waiting for the next round.
            self.maintain().await?;
        }
        Ok(())
    }

    /// Lets the backend remove the log records and older checkpoints that the accepted checkpoint has made obsolete.
    /// Returns the state of the checkpoints.
    async fn maintain(&self) -> Result<DatabaseCheckpoint, RoundError> {
        let stored = self.database.maintain().await.map_err(RoundError::Maintaining)?;
        if !stored.is_accepted {
            self.coverage.uncover();
        }
        Ok(stored)
    }

    /// True if a new checkpoint is needed, for one of three reasons: the backend asks for one, the newest checkpoint
    /// has reached [`AGE_MAX`], or retention needs newer copies of the views.
    async fn is_due(&self, stored: &DatabaseCheckpoint) -> bool {
        if stored.is_due {
            return true;
        }
        let journal = &*self.node.journal;
        let Some(newest) = &stored.newest else {
            let no_view_files = &[];
            return self.coverage.needs_new_checkpoint(no_view_files, journal).await;
        };

        // `abs_diff`, so that a checkpoint from a clock that was far ahead counts as old and does not stay for ever.
        let age = Duration::from_millis(self.node.host.wall_ms().abs_diff(newest.at.as_millis()));
        if age >= AGE_MAX && journal.applied().get() > newest.position.offset {
            return true;
        }
        age >= self.least_age_for_retention(newest)
            && self.coverage.needs_new_checkpoint(&newest.attached, journal).await
    }

    /// How old the `newest` checkpoint must be before it is replaced for the sake of retention. The time grows with the
    /// bytes that the checkpoint has written, so that a large table is seldom copied.
    fn least_age_for_retention(&self, newest: &Backup) -> Duration {
        let size_factor = u32::try_from(1 + newest.new_bytes / PACED_BYTES).unwrap_or(u32::MAX);
        let rounds = RETENTION_ROUNDS.saturating_mul(size_factor);
        self.node.limits.forget_interval.saturating_mul(rounds).min(AGE_MAX)
    }

    /// Writes a new checkpoint, and then either accepts or discards it.
    async fn add_checkpoint(&self) -> Result<(), String> {
        let journal = &*self.node.journal;
        // Before copying the views, read up to which offsets retention wants to forget. Retention may raise those
        // offsets during the copy. The copies may lack the additional events, so this checkpoint must not allow
        // forgetting them.
        let needed = self.coverage.needed_views(journal).await;
        let writing = self.copies.clone().back_up(self.database.backups(), journal.applied().get());
        let checkpoint = writing.await.map_err(|error| error.to_string())?;

        let accepted = match self.coverage.missing_view(&needed, &checkpoint.attached) {
            Some(view) => Err(format!("{view} cannot be copied, so the log is not cut")),
            None => self.database.accept(&checkpoint).await.map_err(|fault| fault.to_string()),
        };
        if accepted.is_ok() {
            self.coverage.cover(&needed);
        } else if let Err(fault) = self.database.discard(&checkpoint).await {
            tracing::warn!(%fault, "cannot remove an unusable checkpoint from the database");
        }
        accepted
    }
}
