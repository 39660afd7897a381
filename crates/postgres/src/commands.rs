//! Reads the table `catga.commands` for an inbox: delivers its committed rows, and records their acknowledgements.

mod backlog;
mod last_seen;
mod poller;
mod sent;
mod table;
mod waiting;
pub(crate) mod write_back;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use catga_broker::{
    CommandRow, CommandRows, CommandTable, Consumer, Deliveries, Delivery, Queue, Source,
    TableBacklog, TableHistory, Unavailable, WaitingRows,
};
use catga_host::BoxFuture;
use futures_util::{StreamExt, TryFutureExt, TryStreamExt};

use self::poller::Poller;
pub use self::sent::SentRow;
use self::table::Table;
use crate::Postgres;

/// The commands that transactions send with `catga.send`, from [`Postgres::commands`].
///
/// An inbox belongs to the first journal that uses it. A node with another journal takes no rows, and has the health
/// warning `work-failing`. An in-memory journal is another one after each restart. Applications can share a database if
/// their inboxes have different names, and all but one are [`addressed_only`](Self::addressed_only).
///
/// The node that runs the inbox counts the waiting rows, also while the inbox is paused or held. The count and the age
/// of the oldest row are `behind` and `backlog_age` in `node.subscribers()`. Rows that wait for another release count
/// too, and a delayed row counts only until it has become a job. After a slow count, the next one waits 20 times as
/// long as it took, and at most two minutes.
///
/// # Sending
/// The functions work with PgBouncer in transaction mode. A role that does not own the schema `catga` needs `usage` on
/// it, and `select`, `insert`, `update` and `delete` on its tables. `catga.send` has these arguments:
///
/// | argument | meaning |
/// |---|---|
/// | `name` | the name of the command |
/// | `key` | the key of a saga, as a text or null. For other commands it only sets the order |
/// | `body` | the command as JSON of at most 4 MiB: a text, bytes, `json`, `jsonb` or a row |
/// | `version => 1` | the version of the body. Without it, the row is a dead letter once its command has had another |
/// | `inbox => 'billing'` | the inbox that takes the row, which must have started before |
/// | `traceparent => …` | the trace that the command continues |
/// | `principal => 'ann'`, `tenant => 'acme'` | the caller. Each role that can send can name any principal and tenant |
/// | `after => interval '1 hour'` | a delay of up to 100 years, by the clock of the database |
/// | `named => 'remind/7'` | the name of the job, as `.named(&("remind", 7))` gives it |
/// | `concurrency => 2, concurrency_key => 'ann'` | a limit, as `.concurrency("ann", 2)` sets it |
///
/// A row with one of the last three options becomes a job at once. The column `inbox` has the options and the tenant
/// after a line break, so keep them if you update it.
///
/// Rows with the same key or `named` are taken in order if one transaction sends both, or if the first has committed
/// before the second is sent. To ensure that, lock a common row first. A row without options whose handler takes a `Tx`
/// commits before the next row of its key is taken. Other rows become jobs, which run in any order. Once the inbox
/// holds 1,024 rows or 16 MiB, all keys wait, so put slow work into a saga.
///
/// The inbox remembers each row for a day. If PostgreSQL may be unreachable for longer, raise that with
/// `Inbox::remembered`. If you rename or remove an inbox, or its journal is gone, delete its row from `catga.inboxes`.
///
/// # Restores
/// Taken rows stay in `catga.taken` for 8 days, encrypted if the node has root keys. After a restore of the journal, an
/// inbox with the same name first takes those that the backup lacks. Their sagas get the same `saga.id`, so
/// `catga.once` skips the steps that are done.
///
/// The inbox notices that the database has gone back by the newest rows of `catga.taken` and `catga.steps`, so do not
/// delete those. It misses a step that is lost before its next poll. While it has no connection, background work waits
/// up to 5 s for that check. Nodes note that they have written lost records of the journal back only if the journal's
/// role owns the journal's tables.
///
/// # Example
/// ```
/// use catga_postgres::Postgres;
///
/// let database = Postgres::new("postgres://app@db/shop");
/// // The source for `Inbox::new("billing", rows)`.
/// let rows = database.commands().addressed_only();
/// ```
#[derive(Clone, Debug)]
pub struct PostgresCommands {
    pub(crate) database: Postgres,
    /// True if it takes the rows that name no inbox.
    pub(crate) is_default: bool,
    pub(crate) cleans_steps: bool,
}

impl PostgresCommands {
    /// Takes only the rows that name this inbox, as in `catga.send(…, inbox => 'billing')`. Only one inbox of a
    /// database may take the rows that name none.
    #[must_use]
    pub fn addressed_only(self) -> Self {
        Self { is_default: false, ..self }
    }

    /// Deletes the keys of `catga.once` and `catga.undo` that are 30 days older than all open work. By default they
    /// stay for ever, since a compensation without its key does nothing.
    ///
    /// It declares that each application that calls those functions has an inbox or its journal in this database. The
    /// inbox cannot see the open work of any other.
    ///
    /// A saga that never ends stops the cleaning. So does a schema `catga_…` with a journal whose application has no
    /// inbox here; drop it if that application is gone.
    #[must_use]
    pub fn clean_steps(self) -> Self {
        Self { cleans_steps: true, ..self }
    }
}

impl CommandTable for PostgresCommands {
    fn rows<'a>(
        &'a self,
        consumer: &'a Consumer,
    ) -> BoxFuture<'a, Result<CommandRows, Unavailable>> {
        Box::pin(async move {
            let mut table = Table::connect(self, consumer).await?;
            table.claim(&consumer.restores).await?;
            Ok(Poller::start(table, consumer.last_seen.clone()))
        })
    }

    fn clean<'a>(
        &'a self,
        consumer: &'a Consumer,
        open_for: Duration,
    ) -> BoxFuture<'a, Result<(), Unavailable>> {
        Box::pin(async move {
            Table::connect(self, consumer).await?.clean(open_for, self.cleans_steps).await
        })
    }

    fn waiting<'a>(
        &'a self,
        consumer: &'a Consumer,
    ) -> BoxFuture<'a, Result<Option<WaitingRows>, Unavailable>> {
        Box::pin(async move { Table::connect(self, consumer).await?.waiting().await })
    }

    fn backlog<'a>(
        &'a self,
        consumer: &'a Consumer,
    ) -> BoxFuture<'a, Result<Option<TableBacklog>, Unavailable>> {
        Box::pin(async move { Table::connect(self, consumer).await?.backlog().await.map(Some) })
    }

    fn has_row<'a>(
        &'a self,
        consumer: &'a Consumer,
        key: &'a str,
    ) -> BoxFuture<'a, Result<bool, Unavailable>> {
        Box::pin(async move { Table::connect(self, consumer).await?.has_row(key).await })
    }

    fn history<'a>(
        &'a self,
        consumer: &'a Consumer,
        receipt: u64,
        last_seen: &'a str,
    ) -> BoxFuture<'a, Result<TableHistory, Unavailable>> {
        Box::pin(
            async move { Table::connect(self, consumer).await?.history(receipt, last_seen).await },
        )
    }
}

impl Queue for PostgresCommands {
    fn check(&self) -> Result<(), String> {
        self.database.location.clone().map(drop)
    }

    /// Consumes as an inbox with the empty name, and without a journal.
    fn consume(&self) -> BoxFuture<'_, Result<Deliveries, Unavailable>> {
        let delivery = |CommandRow { message, acknowledge }| Delivery {
            message,
            acknowledge: Box::pin(acknowledge(0, None).map_ok(drop)),
        };
        Box::pin(async move { Ok(self.rows(&Consumer::default()).await?.map_ok(delivery).boxed()) })
    }

    fn command_table(&self) -> Option<&dyn CommandTable> {
        Some(self)
    }
}

impl From<PostgresCommands> for Source {
    fn from(commands: PostgresCommands) -> Self {
        Self::Queue(Arc::new(commands))
    }
}

impl fmt::Display for PostgresCommands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("catga.commands in PostgreSQL")?;
        self.database.location.iter().try_for_each(|location| write!(f, " at {location}"))
    }
}
