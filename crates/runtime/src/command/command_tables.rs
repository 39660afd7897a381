//! Searches the command tables of this node's inboxes for commands that have not reached the journal yet.
//!
//! A *command table* is a table in the program's own database. The program inserts a row to send a command, and an
//! inbox later runs that command. If the command begins a saga, the program regards the saga as begun from the moment
//! of the insert. So when the journal does not know a saga, the node checks here whether its row is still waiting.

use std::sync::Arc;

use catga_broker::{Consumer, Queue, Unavailable};
use parking_lot::Mutex;

/// The command tables that the inboxes of this node read.
#[derive(Default)]
pub(crate) struct CommandTables {
    /// Filled when the node starts.
    inboxes: Mutex<Vec<Arc<TableInbox>>>,
    /// Allows one search at a time. Each search opens a connection, and many callers at once could use up the
    /// connections of the database.
    search_lock: tokio::sync::Mutex<()>,
}

/// An inbox that takes commands from a table.
struct TableInbox {
    /// The queue of the inbox, which is a [command table](Queue::command_table).
    queue: Arc<dyn Queue>,
    consumer: Consumer,
    /// The names of the commands that the inbox accepts.
    commands: Vec<&'static str>,
}

impl CommandTables {
    /// Registers an inbox that reads `commands` from `queue`, which is a command table.
    pub(crate) fn add(
        &self,
        queue: Arc<dyn Queue>,
        consumer: Consumer,
        commands: Vec<&'static str>,
    ) {
        self.inboxes.lock().push(Arc::new(TableInbox { queue, consumer, commands }));
    }

    /// True if some inbox accepts `command` from a table.
    pub(crate) fn may_send(&self, command: &str) -> bool {
        !self.inboxes_of(command).is_empty()
    }

    /// True if a row with `key` is waiting in the table of an inbox that accepts `command`. This queries the databases.
    pub(crate) async fn has_row(&self, command: &str, key: &str) -> Result<bool, Unavailable> {
        let _searching = self.search_lock.lock().await;
        for inbox in self.inboxes_of(command) {
            let Some(table) = inbox.queue.command_table() else { continue };
            if table.has_row(&inbox.consumer, key).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The inboxes that accept `command`. They are cloned, so that the lock is not held while a database is queried.
    fn inboxes_of(&self, command: &str) -> Vec<Arc<TableInbox>> {
        let inboxes = self.inboxes.lock();
        inboxes.iter().filter(|inbox| inbox.commands.contains(&command)).cloned().collect()
    }
}

impl std::fmt::Debug for CommandTables {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CommandTables").finish_non_exhaustive()
    }
}
