//! The port of the table of commands in the program's own database, from which an inbox takes rows.
//!
//! `options` has the tenant, the delay, the name and the limit of a row. `postgres.sql` is the schema in PostgreSQL.

mod options;

use std::time::Duration;

use catga_host::BoxFuture;
use futures_util::stream::BoxStream;
use tokio::sync::watch;

pub use self::options::RowOptions;
use crate::{BrokerMessage, Unavailable};

/// The schema of the [`CommandTable`] in PostgreSQL. It is here so that a program without that driver can print it.
pub const POSTGRES_COMMANDS_SQL: &str = include_str!("command_table/postgres.sql");

/// A [`Queue`](crate::Queue) in the program's own database, whose transactions send commands.
///
/// Its inbox trusts the principal of a row, gives a saga the key of its row, and runs rows with different keys
/// concurrently.
///
/// # Contract
/// 1. *Queue.* The rows keep the contract of a queue. They may be acknowledged in any order.
/// 2. *Restores.* A restored journal first gets the acknowledged rows that its backup lacks.
/// 3. *Waiting rows.* A row that the consumer [cannot read](Consumer::versions) is not delivered, and neither are the
///    later rows of its key. They hold up no other row. A table may ignore this rule: such a row is then a dead letter.
/// 4. *Lost commits.* If the database is restored under a consumer, its rows end with an
///    error before any row of the restored database.
/// 5. *Options.* A row with [options](RowOptions) is delivered only to a consumer that
///    [takes them](Consumer::takes_options).
/// 6. *Bodies.* If an [acknowledgement](Acknowledge) has a body, the table keeps that in place of the row's own.
pub trait CommandTable: Send + Sync {
    /// Makes one attempt to connect as `consumer`.
    fn rows<'a>(
        &'a self,
        consumer: &'a Consumer,
    ) -> BoxFuture<'a, Result<CommandRows, Unavailable>>;

    /// Deletes what no restore and no step needs. The oldest unfinished work of the journal has the age `open_for`.
    fn clean<'a>(
        &'a self,
        consumer: &'a Consumer,
        open_for: Duration,
    ) -> BoxFuture<'a, Result<(), Unavailable>>;

    /// The oldest rows that `consumer` cannot read; none if there are no such rows.
    fn waiting<'a>(
        &'a self,
        _consumer: &'a Consumer,
    ) -> BoxFuture<'a, Result<Option<WaitingRows>, Unavailable>> {
        Box::pin(async { Ok(None) })
    }

    /// Counts the committed rows of `consumer` that are not acknowledged; none if the table cannot count them.
    fn backlog<'a>(
        &'a self,
        _consumer: &'a Consumer,
    ) -> BoxFuture<'a, Result<Option<TableBacklog>, Unavailable>> {
        Box::pin(async { Ok(None) })
    }

    /// True if a committed row of `consumer` has `key`, and is not acknowledged.
    fn has_row<'a>(
        &'a self,
        _consumer: &'a Consumer,
        _key: &'a str,
    ) -> BoxFuture<'a, Result<bool, Unavailable>> {
        Box::pin(async { Ok(false) })
    }

    /// Reads what shows whether the database has gone back. `receipt` is that of an [acknowledgement](Acknowledge) of
    /// `consumer`, or zero. `last_seen` is a value of [`Consumer::last_seen`], or empty.
    fn history<'a>(
        &'a self,
        _consumer: &'a Consumer,
        _receipt: u64,
        _last_seen: &'a str,
    ) -> BoxFuture<'a, Result<TableHistory, Unavailable>> {
        Box::pin(async { Ok(TableHistory::default()) })
    }
}

/// What shows whether the database of a [`CommandTable`] has gone back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableHistory {
    /// Differs in a restored dump and in a copy, and stays the same through a restart or a failover.
    pub identity: String,
    /// Identifies the last time at which the database had lost records of the consumer's journal, so that a node wrote
    /// them back. Empty if that has never happened, or the journal is elsewhere.
    pub write_back: String,
    /// True if the database has lost a row or a step that the consumer has seen, or lacks its tables.
    pub lacks_commits: bool,
}

/// An inbox that takes the rows of a [`CommandTable`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Consumer {
    /// The name of the inbox.
    pub inbox: &'static str,
    /// The incarnation of its journal.
    pub incarnation: u64,
    /// The incarnation and the last offset of each backup from which that journal descends, oldest first.
    pub restores: Vec<(u64, u64)>,
    /// The name and the version of each of its commands. A row with a newer version waits for another release.
    pub versions: Vec<(&'static str, u32)>,
    /// True if a row waits too when `versions` lacks its name.
    pub waits_for_others: bool,
    /// True if it follows the [options](RowOptions) of a row.
    pub takes_options: bool,
    /// While it delivers rows, the table sets this to a text that identifies the newest steps and acknowledged
    /// rows. It does so before it confirms an acknowledgement.
    pub last_seen: watch::Sender<String>,
}

/// The rows that a [`Consumer`] has yet to take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableBacklog {
    /// How many they are.
    pub rows: u64,
    /// How long ago the oldest was sent. None if there is no row, or if the table does not know.
    pub age: Option<Duration>,
}

/// The rows with one name and version that wait for another release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitingRows {
    /// The name of their command.
    pub name: String,
    /// None if they name no version.
    pub version: Option<i64>,
    /// How many they are.
    pub count: u64,
}

/// The rows of a [`Consumer`].
pub type CommandRows = BoxStream<'static, Result<CommandRow, Unavailable>>;

/// Acknowledges a row that the journal has recorded at this offset or before. The text is the encrypted body, in ASCII,
/// which may be larger than a sender's. Returns a *receipt*, a number that grows with later acknowledgements.
pub type Acknowledge =
    Box<dyn FnOnce(u64, Option<String>) -> BoxFuture<'static, Result<u64, Unavailable>> + Send>;

/// A row of a [`CommandTable`].
pub struct CommandRow {
    /// The row as a message, whose attribute `type` names the command.
    pub message: BrokerMessage,
    /// Its future acknowledges the row when it is awaited, and not before.
    pub acknowledge: Acknowledge,
}

impl CommandRow {
    /// The attribute with the version in which the command is written.
    pub const VERSION: &str = "catgaversion";
    /// The attribute with the principal of the command.
    pub const PRINCIPAL: &str = "catgaprincipal";
    /// The attribute with the [`RowOptions`], as JSON. A row without options lacks it.
    pub const OPTIONS: &str = "catgaoptions";
    /// Begins a body that an inbox has encrypted. No JSON begins like this.
    pub const ENCRYPTED: &str = "encrypted ";

    /// The texts that set the order of the row `message`: its key, and the name of its job. Rows that share one are
    /// taken in order. For the name, that ensures that the later row replaces the earlier one.
    pub fn order_keys(message: &BrokerMessage) -> Vec<String> {
        let options =
            message.attribute(Self::OPTIONS).and_then(|json| RowOptions::parse(json).ok());
        let mut keys = Vec::from_iter(message.key.clone());
        keys.extend(options.and_then(|options| options.named));
        keys.dedup();
        keys
    }
}

catga_host::debug_fields!(CommandRow { message, .. });
