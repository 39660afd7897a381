//! The *intake* is the part of an inbox that takes messages from the source. It runs on one node at a time, which is
//! said to *own* the inbox.
//!
//! This file starts the reader for a queue, a topic or a table, and has the helpers that all readers share: they report
//! outages, and wait in a way that ends when the node no longer owns the inbox. A reader passes each message to
//! [`Intake::take`].

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use catga_broker::{Source, Unavailable};
use catga_host::{BoxFuture, Host};
use catga_journal::Watermark;
use catga_vocabulary::Fault;
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use super::Inbox;
use super::table_backlog::{ReportBacklog, report_backlog};
use super::table_intake::TakeTable;
use crate::base::race::race;
use crate::base::supervisor::{Work, WorkKind};
use crate::command::catalog::Handlers;
use crate::command::hold::database_watch::DatabaseWatch;
use crate::subscribers::SIGNALLED;
use crate::subscribers::bridges::monitor::{BridgeMonitor, Lane};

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

impl InboxTarget {
    pub(crate) fn new(inbox: Inbox) -> Self {
        Self {
            database: inbox.is_own_database.then(Arc::default),
            inbox,
            handlers: SetOnce::new(),
            monitor: BridgeMonitor::default(),
            report_backlog,
            other_names: Mutex::default(),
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
