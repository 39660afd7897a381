//! Takes the rows of the program's own database: those of one key in order, and all others concurrently, so that they
//! share the syncs of the journal.

use std::collections::{HashMap, VecDeque};
use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use catga_broker::{CommandRow, CommandRows, CommandTable, Consumer, Unavailable};
use catga_core::{Fault, Offset};
use catga_host::BoxFuture;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::attempt_limit::AttemptLimit;
use super::intake::{MessageOrigin, MessageOutcome};
use super::restore_hold::RestoreHold;
use super::waiting_rows::report_waiting_rows;
use crate::base::context::NodeContext;
use crate::base::race::race;
use crate::base::supervisor::Work;
use crate::command::commit::Writes;
use crate::command::lineage::{Lineage, is_resumed};
use crate::subscribers::bridges::connection::{Connection, Interruption};
use crate::subscribers::bridges::{Intake, with_call_timeout};

const CLEANING_INTERVAL: Duration = Duration::from_hours(1);

/// The wait after a failed cleaning. It is long, since each reads all open jobs.
const CLEANING_RETRY: Duration = Duration::from_secs(60);

/// Runs a [`TableIntake`].
pub(crate) type TakeTable = for<'a> fn(&'a Intake<'a>, &'a dyn CommandTable) -> BoxFuture<'a, ()>;

pub(crate) struct TableIntake<'a> {
    pub(crate) intake: &'a Intake<'a>,
    pub(crate) table: &'a dyn CommandTable,
    /// Finds the age of the oldest work that is not finished.
    pub(crate) open_for: fn(&NodeContext) -> BoxFuture<'_, Result<Duration, Fault>>,
}

/// How far a row has come.
enum Stage {
    Recorded(Box<CommandRow>, Offset),
    Acknowledged,
}

type Running<'a> = BoxFuture<'a, Result<Stage, Interruption>>;

impl TableIntake<'_> {
    pub(crate) async fn run(self) {
        let mut connection = Connection::new(self.intake, None);
        while let Err(Interruption::Failed(error)) = self.consume(&mut connection).await
            && connection.failed(&error).await.is_ok()
        {}
    }

    async fn consume(&self, connection: &mut Connection<'_>) -> Result<Infallible, Interruption> {
        let commands = &*self.intake.handlers.commands;
        let journal = &*commands.node.journal;
        let restores = Lineage::read(journal).await?.restores();
        // A copy for tests must not take the rows of its original.
        if !restores.is_empty() && !is_resumed(journal).await? {
            return Err(
                Unavailable::new("the journal was restored; the rows wait until `resume`").into()
            );
        }
        let mut consumer = self.intake.target.inbox.consumer();
        consumer.incarnation = journal.incarnation();
        consumer.restores = restores.iter().map(|it| (it.incarnation, it.offset.0)).collect();
        let hold = RestoreHold::read(commands, consumer.inbox).await?;
        let rows = connection.open(self.table.rows(&consumer)).await?;
        connection.open(Box::pin(hold.check(self.table, &consumer))).await?;
        let report = report_waiting_rows(&commands.node, self.table, &consumer);
        let upkeep = race(self.keep_clean(&consumer), report);
        let Err(end) = race(self.take_rows(connection, rows), upkeep).await;
        end
    }

    /// A failure drops the running rows. They come again in the same order, and their ids show which have counted.
    async fn take_rows(
        &self,
        connection: &Connection<'_>,
        mut rows: CommandRows,
    ) -> Result<Infallible, Interruption> {
        let lane = &connection.lane;
        let limit = AttemptLimit::new();
        let mut held = 0;
        let mut running = FuturesUnordered::new();
        // The rows behind the running one of each key. The table limits their number.
        let mut waiting = HashMap::<String, VecDeque<CommandRow>>::new();
        let interruption = loop {
            lane.set_behind(held);
            let advanced = async {
                let Some(stage) = running.next().await else { return pending().await };
                stage
            };
            match race(connection.next(&mut rows), advanced).await {
                Err(Ok(row)) => {
                    held += 1;
                    if let Some(earlier) =
                        row.message.key.as_ref().and_then(|key| waiting.get_mut(key))
                    {
                        earlier.push_back(row);
                    } else {
                        waiting.extend(row.message.key.clone().map(|key| (key, VecDeque::new())));
                        running.push(self.record(row, &lane.work, &limit));
                    }
                }
                Ok(Ok(Stage::Recorded(row, offset))) => {
                    if let Some(key) = &row.message.key {
                        match waiting.get_mut(key).and_then(VecDeque::pop_front) {
                            Some(next) => running.push(self.record(next, &lane.work, &limit)),
                            None => drop(waiting.remove(key)),
                        }
                    }
                    running.push(self.acknowledge(*row, offset));
                }
                Ok(Ok(Stage::Acknowledged)) => {
                    held -= 1;
                    lane.work.advanced();
                }
                Ok(Err(interruption)) | Err(Err(interruption)) => break interruption,
            }
        };
        while matches!(interruption, Interruption::Stopped)
            && let Some(stage) = running.next().await
        {
            if let Ok(Stage::Recorded(row, offset)) = stage {
                running.push(self.acknowledge(*row, offset));
            }
        }
        Err(interruption)
    }

    fn record<'a>(
        &'a self,
        row: CommandRow,
        work: &'a Work,
        limit: &'a AttemptLimit,
    ) -> Running<'a> {
        Box::pin(async move {
            let name = format!("message `{}`", row.message.id.as_deref().unwrap_or_default());
            let writes = Writes::default();
            let origin = MessageOrigin {
                work,
                name,
                halts: 0,
                fence: None,
                writes,
                is_looping: false,
                limit: Some(limit),
            };
            let offset = match self.intake.take(&row.message, origin).await? {
                MessageOutcome::Recorded(offset) => offset,
                // The engine may know an id before `applied` includes its effect.
                MessageOutcome::Duplicate => {
                    self.intake.handlers.commands.node.current_journal().await?.applied().get()
                }
                MessageOutcome::Ignored => Offset::ZERO,
            };
            Ok(Stage::Recorded(Box::new(row), offset))
        })
    }

    fn acknowledge(&self, row: CommandRow, offset: Offset) -> Running<'_> {
        Box::pin(async move {
            with_call_timeout(self.intake.host(), (row.acknowledge)(offset.0)).await?;
            Ok(Stage::Acknowledged)
        })
    }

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
