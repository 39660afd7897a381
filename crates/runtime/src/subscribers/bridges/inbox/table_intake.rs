//! Reads the table of commands in the program's own database for an inbox.
//!
//! A transaction of the program sends a command by adding a row to that table. Rows with the same key, or with the
//! same name for their jobs, are taken in order. All other rows run concurrently, so that they share the syncs of the
//! journal.
//!
//! | a row is      | until                                          | and then is                                 |
//! |---------------|------------------------------------------------|---------------------------------------------|
//! | waiting       | the earlier rows of its key are recorded       | running                                     |
//! | running       | the journal has its command, or its failure    | recorded, and the next row of its key runs  |
//! | recorded      | the database has confirmed the acknowledgement | acknowledged, which ends it                 |
//!
//! While it is connected, the reader also deletes old rows, and reports rows that this release cannot read.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use catga_broker::{CommandRow, CommandRows, CommandTable, Consumer, Unavailable};
use catga_host::{BoxFuture, timeout};
use catga_vocabulary::{Fault, Offset};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::attempt_limit::AttemptLimit;
use super::attempts::{Arrival, MessageOutcome};
use super::connection::Connection;
use super::database_check::DatabaseCheck;
use super::intake::{Intake, Interruption};
use super::key_order::KeyOrder;
use super::row_cipher::RowCipher;
use super::waiting_rows::report_waiting_rows;
use crate::base::context::NodeContext;
use crate::base::race::race;
use crate::base::supervisor::Work;
use crate::command::lineage::{Lineage, is_resumed};
use crate::subscribers::bridges::with_call_timeout;

/// The wait between two deletions of old rows.
const CLEANING_INTERVAL: Duration = Duration::from_hours(1);

/// The wait after a failed cleaning. It is long, since each cleaning reads all open jobs.
const CLEANING_RETRY: Duration = Duration::from_secs(60);

/// How long an inbox that loses its connection or stops waits for the journal to record its last acknowledgement.
const FINISH_WAIT: Duration = Duration::from_secs(1);

/// Creates and runs a [`TableIntake`]. The node's builder supplies this function and sets [`TableIntake::open_for`] in
/// it, so that bridges need not know the records of jobs and sagas.
pub(crate) type TakeTable = for<'a> fn(&'a Intake<'a>, &'a dyn CommandTable) -> BoxFuture<'a, ()>;

/// The reader of a table of commands.
pub(crate) struct TableIntake<'a> {
    pub(crate) intake: &'a Intake<'a>,
    pub(crate) table: &'a dyn CommandTable,
    /// Finds the age of the oldest open saga, job or dead letter. The deletion of old rows spares the rows that such
    /// work may need.
    pub(crate) open_for: fn(&NodeContext) -> BoxFuture<'_, Result<Duration, Fault>>,
}

/// The stage that a row has completed.
enum Stage {
    /// The journal has recorded the row at this offset or before. The offset is zero if the inbox ignores the row.
    Recorded(Box<CommandRow>, Offset),
    /// The database has confirmed the acknowledgement with this receipt.
    Acknowledged(u64),
}

/// Takes one row through its next stage.
type StageFuture<'a> = BoxFuture<'a, Result<Stage, Interruption>>;

impl TableIntake<'_> {
    /// Takes the rows of the table, and reconnects after each failure, until this node no longer owns the inbox.
    pub(crate) async fn run(self) {
        let mut connection = Connection::new(self.intake, None);
        let inbox = self.intake.target.inbox.name;
        let check = DatabaseCheck::new(&self.intake.handlers.commands, self.table, inbox);
        while let Err(Interruption::Failed(error)) = self.consume(&mut connection, &check).await {
            if connection.back_off(&error).await.is_err() {
                break;
            }
        }
    }

    /// Connects once, and takes rows until an interruption.
    async fn consume(
        &self,
        connection: &mut Connection<'_>,
        check: &DatabaseCheck<'_>,
    ) -> Result<Infallible, Interruption> {
        let commands = &*self.intake.handlers.commands;
        let journal = &*commands.node.journal;

        // Earlier releases recorded no hold at a restore. Such a journal may be a copy, and must not take the rows.
        let restores = Lineage::read(journal).await?.restores();
        if !restores.is_empty() && !is_resumed(journal).await? {
            let error = Unavailable::new("the journal was restored; the rows wait until `resume`");
            return Err(error.into());
        }

        // Tell the table from which backups the journal was restored. It can then deliver rows again that were
        // acknowledged after a backup, and whose effects the restore has lost.
        let mut consumer = self.intake.target.inbox.consumer();
        consumer.incarnation = journal.incarnation();
        consumer.restores =
            restores.iter().map(|backup| (backup.incarnation, backup.offset.0)).collect();

        // Check for a restore of the database only after connecting, so that none is missed in between.
        let rows = connection.open(self.table.rows(&consumer)).await?;
        connection.open(Box::pin(check.run(&consumer))).await?;
        let _connected = self.intake.target.database.as_ref().map(|watch| watch.connected());

        let report = report_waiting_rows(&commands.node, self.table, &consumer);
        let maintenance = race(race(self.keep_clean(&consumer), report), check.keep_recording());
        // The maintenance never ends, so the race always ends with the result of `take_rows`.
        let Err(result) = race(self.take_rows(connection, check, rows), maintenance).await;
        // The checks without a connection see only what the journal has.
        if let Ok(Err(fault)) = timeout(self.intake.host(), FINISH_WAIT, check.record_news()).await
        {
            tracing::debug!(%fault, inbox = consumer.inbox, "cannot record the last acknowledgement");
        }
        result
    }

    /// Takes and acknowledges `rows` until an interruption.
    ///
    /// A failure drops the rows that are in progress. The table delivers them again in the same order, and their ids
    /// then show which of them have already taken effect.
    async fn take_rows(
        &self,
        connection: &Connection<'_>,
        check: &DatabaseCheck<'_>,
        mut rows: CommandRows,
    ) -> Result<Infallible, Interruption> {
        let lane = &connection.lane;
        let limit = AttemptLimit::new();
        let cipher = RowCipher::new(self.intake.handlers.commands.people.cipher.as_ref())?;
        let mut unacknowledged = 0;
        let mut running = FuturesUnordered::new();
        let mut key_order = KeyOrder::default();

        let interruption = loop {
            lane.set_behind(unacknowledged);
            let next_stage = async {
                // If no row is in progress, only a new row can end the wait.
                let Some(stage) = running.next().await else { return pending().await };
                stage
            };

            // `race` returns the output of its first future, a new row, as `Err`.
            match race(connection.next(&mut rows), next_stage).await {
                Err(Ok(mut new_row)) => {
                    cipher.decrypt(&mut new_row.message)?;
                    unacknowledged += 1;
                    if let Some(row) = key_order.admit(new_row) {
                        running.push(self.record(row, &lane.work, &limit));
                    }
                }
                Ok(Ok(Stage::Recorded(row, offset))) => {
                    for next_row in key_order.next_after(&row) {
                        running.push(self.record(next_row, &lane.work, &limit));
                    }
                    running.push(self.acknowledge(*row, offset, &cipher));
                }
                Ok(Ok(Stage::Acknowledged(receipt))) => {
                    check.acknowledged(receipt);
                    unacknowledged -= 1;
                    lane.work.advanced();
                }
                // The connection or one of the rows was interrupted.
                Err(Err(interruption)) | Ok(Err(interruption)) => break interruption,
            }
        };

        // A node that gives up the inbox completes and acknowledges the running rows, but begins no waiting row.
        if matches!(interruption, Interruption::Stopped) {
            while let Some(stage) = running.next().await {
                match stage {
                    Ok(Stage::Recorded(row, offset)) => {
                        running.push(self.acknowledge(*row, offset, &cipher))
                    }
                    Ok(Stage::Acknowledged(receipt)) => check.acknowledged(receipt),
                    Err(_) => {}
                }
            }
        }
        Err(interruption)
    }

    /// Runs the command of `row`, or records the row as a failed message.
    fn record<'a>(
        &'a self,
        row: CommandRow,
        work: &'a Work,
        limit: &'a AttemptLimit,
    ) -> StageFuture<'a> {
        Box::pin(async move {
            let name = format!("message `{}`", row.message.id.as_deref().unwrap_or_default());
            let mut arrival = Arrival::new(work, name);
            arrival.limit = Some(limit);

            let offset = match self.intake.take(&row.message, arrival).await? {
                MessageOutcome::Recorded(offset) => offset,
                // The acknowledgement needs an offset at or after the effect that first recorded the row, so use the
                // applied offset. Catch up first, since the engine may know an id before `applied` includes its effect.
                MessageOutcome::Duplicate => {
                    let node = &self.intake.handlers.commands.node;
                    node.current_journal().await?.applied().get()
                }
                MessageOutcome::Ignored => Offset::ZERO,
            };
            Ok(Stage::Recorded(Box::new(row), offset))
        })
    }

    /// Tells the table that the journal has recorded `row` at `offset` or before.
    fn acknowledge<'a>(
        &'a self,
        row: CommandRow,
        offset: Offset,
        cipher: &'a RowCipher<'_>,
    ) -> StageFuture<'a> {
        Box::pin(async move {
            let encrypted = cipher.encrypt(&row.message.body)?;
            let receipt =
                with_call_timeout(self.intake.host(), (row.acknowledge)(offset.0, encrypted))
                    .await?;
            Ok(Stage::Acknowledged(receipt))
        })
    }

    /// Lets the table delete the rows that no restore and no saga needs any more: at once, and then every hour.
    async fn keep_clean(&self, consumer: &Consumer) -> Infallible {
        let node = &self.intake.handlers.commands.node;
        let work = self.intake.lane(Some("cleaning")).work;
        let clean = || async {
            let open_for = (self.open_for)(node).await.map_err(Unavailable::new)?;
            self.table.clean(consumer, open_for).await
        };

        loop {
            while let Err(error) = clean().await {
                work.failed(&error);
                node.host.sleep(CLEANING_RETRY).await;
            }
            work.advanced();
            node.host.sleep(CLEANING_INTERVAL).await;
        }
    }
}
