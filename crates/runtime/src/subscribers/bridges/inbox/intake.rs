//! The *intake* is the part of an inbox that takes messages from the source. It runs on one node at a time, which is
//! said to *own* the inbox.
//!
//! The readers of a queue, a topic and a table all report outages, and wait in a way that ends when the node no longer
//! owns the inbox. A reader passes each message to [`Intake::take`].
//!
//! # Queues
//!
//! A queue is read one message at a time, which is acknowledged once its effect is recorded. If the acknowledgement is
//! lost, the broker delivers the message again. The inbox then recognizes the id as a duplicate, and only acknowledges
//! the message. A message without an id takes effect again, and becomes a dead letter if it keeps coming back.
//!
//! A broker may drop a message after some deliveries. So an inbox keeps its connection while the journal fails, and
//! connects again only once the journal can commit.
//!
//! # Topics
//!
//! Each partition has a [`PartitionIntake`], and all of them run concurrently. The list of partitions is fetched again
//! from time to time, since a topic may get more. If a new inbox is not to begin at the oldest messages, its first
//! offsets are recorded here.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catga_broker::{Delivery, Queue, Source, Topic, Unavailable};
use catga_host::{BoxFuture, Host};
use catga_journal::Watermark;
use catga_vocabulary::{Fault, NO_CONTEXT};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use super::Inbox;
use super::attempts::{Arrival, MessageOutcome};
use super::connection::Connection;
use super::partition::PartitionIntake;
use super::partition_record::{PartitionRecord, offset_moved};
use super::table_backlog::{ReportBacklog, report_backlog};
use super::table_intake::TakeTable;
use crate::base::race::race;
use crate::base::supervisor::{Work, WorkKind};
use crate::command::catalog::Handlers;
use crate::command::commit::Writes;
use crate::command::hold::database_watch::DatabaseWatch;
use crate::command::stored::read;
use crate::subscribers::SIGNALLED;
use crate::subscribers::bridges::monitor::{BridgeMonitor, Lane};
use crate::subscribers::bridges::with_call_timeout;

/// How often in a row a message without an id may take effect before it becomes a dead letter. If its handler outlasts
/// the broker's timeout for an acknowledgement, the message would otherwise run for ever.
const EFFECTS_MAX: u32 = 3;

/// A message that a quorum queue of RabbitMQ has delivered this often becomes a dead letter. By default, RabbitMQ 4
/// drops it after 20 deliveries.
const DELIVERIES_MAX: u32 = 15;

/// The wait between two checks for new partitions.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(30);

/// Runs an [`Intake`]. `Builder::take` creates this pointer, so the linker drops the code of the intake from a program
/// that has no inbox.
pub(crate) type RunIntake = for<'a> fn(&'a Intake<'a>) -> BoxFuture<'a, ()>;

/// The program's [`Inbox`], together with what a node needs to run it.
pub(crate) struct InboxTarget {
    pub(crate) inbox: Inbox,
    /// Set only once the node has started, since handlers read views and call the node.
    pub(crate) handlers: SetOnce<Arc<Handlers>>,
    pub(crate) monitor: BridgeMonitor,
    pub(super) report_backlog: ReportBacklog,
    /// The names that the inbox has had before or after a rename. The ids that they have remembered still count.
    pub(crate) other_names: Mutex<Vec<String>>,
    /// Set if the source is the program's own database.
    pub(crate) database: Option<Arc<DatabaseWatch>>,
    /// True from the delivery of a queue's message until it is taken. It outlasts an intake, since an outage of the
    /// journal may end one intake after the other.
    has_untaken: AtomicBool,
}

/// Takes the messages of an inbox while this node owns it.
pub(crate) struct Intake<'a> {
    pub(super) target: &'a InboxTarget,
    pub(super) handlers: &'a Handlers,
    /// Signalled when this node no longer owns the inbox. All waits then end, but a running command is completed.
    pub(super) released: &'a Watermark,
    /// True while the inbox is paused: by an operator, or because it has no room for more dead letters.
    pub(super) is_paused: &'a (dyn Fn() -> bool + Sync),
}

/// Why the reader of a queue, a table or a partition has stopped.
pub(super) enum Interruption {
    /// This node no longer owns the inbox.
    Stopped,
    /// The source or the journal has failed. The reader opens the source again after a backoff.
    Failed(Unavailable),
}

/// The last message, until it is acknowledged. It may have no id, so it is recognized by its body.
#[derive(Default)]
struct Unacknowledged {
    body: Bytes,
    /// How often the message has taken effect.
    effects: u32,
}

impl InboxTarget {
    pub(crate) fn new(inbox: Inbox) -> Self {
        Self {
            database: inbox.is_own_database.then(Arc::default),
            inbox,
            handlers: SetOnce::new(),
            monitor: BridgeMonitor::default(),
            report_backlog,
            other_names: Mutex::default(),
            has_untaken: AtomicBool::new(false),
        }
    }
}

impl Intake<'_> {
    /// Takes messages until this node no longer owns the inbox. `take_table` is called if the source is the program's
    /// own database.
    pub(crate) async fn run(&self, take_table: TakeTable) {
        // Do nothing if the node was started with its jobs on hold, since no command would run. Do not even connect: a
        // queue would count a message as delivered while it only waits here.
        if self.handlers.commands.node.supervisor.is_in_safe_mode() {
            return;
        }

        match &self.target.inbox.source {
            Source::Queue(queue) => match queue.command_table() {
                Some(table) => take_table(self, table).await,
                None => self.take_queue(&**queue).await,
            },
            Source::Topic(topic) => self.take_topic(&**topic).await,
        }
    }

    /// The [`Lane`] that tracks the outages and the backlog of one `part` of the inbox, such as a partition. With
    /// `None`, it tracks the source as a whole.
    pub(super) fn lane(&self, part: Option<&str>) -> Lane {
        let inbox = self.target.inbox.name;
        let name = match part {
            Some(part) => format!("{inbox}/{part}"),
            None => inbox.to_owned(),
        };
        self.target.monitor.lane(&self.handlers.commands.node.supervisor, WorkKind::Inbox, &name)
    }

    /// Reports `error` as an outage of `work`, and returns the wait before the next attempt.
    pub(super) fn report_outage(&self, work: &Work, error: &dyn fmt::Display) -> Duration {
        work.failed(&format_args!("{}: {error}", self.target.inbox.source))
    }

    /// Reports `error` as an outage of `work`, and waits until the next attempt is due.
    pub(super) async fn back_off(
        &self,
        work: &Work,
        error: &(dyn fmt::Display + Sync),
    ) -> Result<(), Interruption> {
        let wait = self.report_outage(work, error);
        self.sleep(wait).await
    }

    /// Sleeps for `duration`. Fails as soon as this node no longer owns the inbox.
    pub(super) async fn sleep(&self, duration: Duration) -> Result<(), Interruption> {
        race(self.stopped(), self.host().sleep(duration)).await
    }

    /// Ready when this node no longer owns the inbox.
    pub(super) async fn stopped(&self) -> Interruption {
        self.released.reach(SIGNALLED).await;
        Interruption::Stopped
    }

    pub(super) fn host(&self) -> &dyn Host {
        &*self.handlers.commands.node.host
    }

    /// Takes the messages of `queue`, and reconnects after each failure, until this node no longer owns the inbox.
    async fn take_queue(&self, queue: &dyn Queue) {
        let mut connection = Connection::new(self, None);
        // Keep this across connections, since an unacknowledged message comes again on the next one.
        let mut unacknowledged = Unacknowledged::default();
        while let Err(Interruption::Failed(error)) =
            self.consume(queue, &mut connection, &mut unacknowledged).await
        {
            if connection.back_off(&error).await.is_err() {
                return;
            }
        }
    }

    /// Fails if the journal still cannot commit, after an outage that may have cost a delivery.
    async fn check_outage_is_over(&self) -> Result<(), Interruption> {
        let commands = &self.handlers.commands;
        if self.target.has_untaken.load(Ordering::Relaxed) || !commands.ids.has_session() {
            // Only a commit shows that: a journal on a full disk has a leader, and serves reads.
            let empty_effect = commands.committer.commit_writes(Writes::default(), &NO_CONTEXT);
            race(self.stopped(), empty_effect).await??;
            self.target.has_untaken.store(false, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Connects once, and takes messages until an interruption.
    async fn consume(
        &self,
        queue: &dyn Queue,
        connection: &mut Connection<'_>,
        unacknowledged: &mut Unacknowledged,
    ) -> Result<Infallible, Interruption> {
        self.check_outage_is_over().await?;
        let mut deliveries = connection.open(queue.consume()).await?;
        let work = &connection.lane.work;
        loop {
            // Tell the supervisor that work is waiting only while a message is in progress, since a queue does not
            // report its backlog. An idle inbox then does not count as stalled.
            work.set_waiting(false);
            let Delivery { message, acknowledge } = connection.next(&mut deliveries).await?;
            work.set_waiting(true);
            self.target.has_untaken.store(true, Ordering::Relaxed);

            let name = || match &message.id {
                Some(id) => format!("message `{id:.100}`"),
                None => "a message".to_owned(),
            };
            if unacknowledged.body != message.body {
                *unacknowledged = Unacknowledged { body: message.body.clone(), effects: 0 };
            }
            let deliveries =
                message.header("x-delivery-count").and_then(|count| count.parse().ok());
            let outcome = loop {
                let mut arrival = Arrival::new(work, name());
                arrival.is_looping = unacknowledged.effects >= EFFECTS_MAX;
                arrival.is_nearly_dropped = deliveries >= Some(DELIVERIES_MAX);
                match self.take(&message, arrival).await {
                    // It is the journal that has failed, so a new connection would only cost a delivery.
                    Err(Interruption::Failed(error)) => self.back_off(work, &error).await?,
                    taken => break taken?,
                }
            };
            self.target.has_untaken.store(false, Ordering::Relaxed);
            if let MessageOutcome::Recorded(_) = outcome {
                unacknowledged.effects = unacknowledged.effects.saturating_add(1);
            }

            with_call_timeout(self.host(), acknowledge).await?;
            *unacknowledged = Unacknowledged::default();
            work.advanced();
        }
    }

    /// Reads all partitions of `topic`, until this node no longer owns the inbox.
    async fn take_topic(&self, topic: &dyn Topic) {
        let mut known_partitions = BTreeSet::new();
        let mut readers = FuturesUnordered::<BoxFuture<'_, ()>>::new();
        loop {
            let wait =
                if known_partitions.is_empty() { Duration::ZERO } else { DISCOVERY_INTERVAL };
            let run_readers = async {
                while readers.next().await.is_some() {}
                pending::<Infallible>().await
            };
            // `run_readers` never ends, so the race always ends with the discovery.
            let Err(discovered) = race(self.discover(topic, wait), run_readers).await;
            // The discovery fails only if this node no longer owns the inbox.
            let Ok(partitions) = discovered else { break };

            for partition in partitions {
                if known_partitions.insert(partition.clone()) {
                    let reader = PartitionIntake::new(self, topic, partition);
                    readers.push(Box::pin(reader.run()));
                }
            }
        }

        // The readers are not dropped, so that each completes the command that it is running.
        while readers.next().await.is_some() {}
    }

    /// Sleeps for `wait`, and then lists the partitions of `topic`. Retries until it has found at least one.
    async fn discover(
        &self,
        topic: &dyn Topic,
        wait: Duration,
    ) -> Result<Vec<String>, Interruption> {
        self.sleep(wait).await?;

        let work = self.lane(None).work;
        loop {
            let error = match race(self.stopped(), self.list_partitions(topic)).await? {
                Ok(partitions) if partitions.is_empty() => "it has no partitions".to_owned(),
                Ok(partitions) => {
                    work.recovered();
                    return Ok(partitions);
                }
                Err(error) => error.to_string(),
            };
            self.back_off(&work, &error).await?;
        }
    }

    /// Makes one attempt to list the partitions of `topic`.
    ///
    /// If the inbox is new and is not to begin at the oldest messages, this also records its first offsets.
    async fn list_partitions(&self, topic: &dyn Topic) -> Result<Vec<String>, Unavailable> {
        let partitions = with_call_timeout(self.host(), topic.partitions()).await?;
        let Some(fetch_starts) = topic.starts() else { return Ok(partitions) };

        let commands = &self.handlers.commands;
        let inbox = &self.target.inbox;
        for partition in &partitions {
            let key = inbox.partition_key(partition);
            let record = read::<PartitionRecord>(&*commands.node.journal, &key).await;
            // If any partition has a record, the inbox is not new, so record nothing. A partition without a record was
            // then added later, and is read from its beginning.
            if record.map_err(Unavailable::new)?.is_some() {
                return Ok(partitions);
            }
        }

        // Record all offsets in one effect. Otherwise, after a crash in between, the partitions without a record would
        // look newly added, and would be read from their beginning.
        let mut writes = Writes::default();
        for (partition, offset) in with_call_timeout(self.host(), fetch_starts).await? {
            let record = PartitionRecord { offset, ..PartitionRecord::default() };
            writes.append(record.writes(inbox.partition_key(&partition), None));
        }
        let committed = commands.committer.commit_writes(writes, &NO_CONTEXT).await;
        if committed.map_err(Unavailable::new)?.is_none() {
            return Err(offset_moved());
        }
        Ok(partitions)
    }
}

impl From<Unavailable> for Interruption {
    fn from(error: Unavailable) -> Self {
        Self::Failed(error)
    }
}

impl From<Fault> for Interruption {
    fn from(fault: Fault) -> Self {
        Self::Failed(Unavailable::new(fault))
    }
}
