//! Holds the journal if the server that stores it was restored from a dump, is a copy, or has lost commits.
//!
//! The journal records the server's *fingerprint*. A node compares it when it starts, and whenever it has connected to
//! the server again. Until it has done so, it begins no job and no step of a saga.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use catga_host::BoxFuture;
use catga_journal::{RecordWatch, Survives, Watermark};
use catga_vocabulary::{Fault, Offset, StreamName};

use super::DATABASE_ADVICE;
use crate::base::race::unless;
use crate::command::Commands;
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};

/// The key of the fingerprint is this prefix, followed by the incarnation, since a restore stores the journal anew.
const PREFIX: &str = "catga.agenda/server/";

const RETRY_AFTER: Duration = Duration::from_millis(200);

/// The attempts of a starting node. One fails if another node records the fingerprint at the same time.
const START_ATTEMPTS: u32 = 10;

/// The server that stores a journal.
pub trait JournalServer: fmt::Debug + Send + Sync + 'static {
    /// A text that changes if the server was restored, is a copy or has lost commits, and stays the same through a
    /// restart or a failover without loss. `None` if this kind of server has none.
    fn fingerprint(&self) -> BoxFuture<'_, Result<Option<String>, Fault>>;

    /// Counts this node's connections to the server. It advances before an effect counts through a new one.
    fn connections(&self) -> &Watermark;

    /// From now on, the node commits through a new connection only if a commit to that server `survives` this.
    fn require(&self, survives: Survives);
}

/// A server with a fingerprint, and how far this node has checked it.
#[derive(Debug)]
pub(crate) struct ServerCheck {
    server: Arc<dyn JournalServer>,
    /// The number of connections before the last check.
    checked: Watermark,
}

impl ServerCheck {
    /// Makes the check of a starting node. Returns the task for all later ones, if the server has a fingerprint.
    pub(crate) async fn start(
        commands: &Arc<Commands>,
        server: Arc<dyn JournalServer>,
    ) -> Result<Option<BoxFuture<'static, ()>>, Fault> {
        let check = Arc::new(Self { server, checked: Watermark::default() });
        // Without a session, the journal is full. Its work then waits for the task.
        let mut attempts = if commands.ids.has_session() { START_ATTEMPTS } else { 0 };
        while attempts > 0 {
            attempts -= 1;
            match check.run(commands).await {
                Ok(true) => break,
                Ok(false) => return Ok(None),
                Err(fault) if attempts == 0 => return Err(fault),
                Err(_) => commands.node.host.sleep(RETRY_AFTER).await,
            }
        }
        commands.pauses.server.get_or_init(|| check.clone());
        Ok(Some(Box::pin(check.follow(commands.clone()))))
    }

    /// True if this node has connected since its last check.
    pub(crate) fn is_due(&self) -> bool {
        self.checked.get() < self.server.connections().get()
    }

    /// Waits for the check that is due.
    pub(crate) async fn done(&self) {
        self.checked.reach(self.server.connections().get()).await;
    }

    async fn follow(self: Arc<Self>, commands: Arc<Commands>) {
        // A hold may have the same cause as a fingerprint that no connection has shown yet. It must not hold twice.
        let changes = Arc::<RecordWatch>::default();
        commands.pauses.notify_on_change(&changes);
        loop {
            let next = Offset(self.checked.get().0 + 1);
            unless(changes.changed(), self.server.connections().reach(next)).await;
            while let Err(fault) = self.run(&commands).await {
                tracing::debug!(%fault, "cannot check the server of the journal; trying again");
                commands.node.host.sleep(RETRY_AFTER).await;
            }
        }
    }

    /// Compares the fingerprints, and records a new one. False if the server has none.
    async fn run(&self, commands: &Commands) -> Result<bool, Fault> {
        let journal = &*commands.node.journal;
        let connections = self.server.connections().get();
        let key = StreamName::from_stored(format!("{PREFIX}{:x}", journal.incarnation()));
        let (written_at, recorded) = read::<String>(journal, &key).await?.unzip();
        commands.pauses.refresh(&commands.node).await?;

        let found = self.server.fingerprint().await?;
        if let Some(found) = &found
            && recorded.as_ref() != Some(found)
        {
            let mut writes = Writes::default();
            writes.require(key.clone(), written_at);
            writes.put(key, encode(found));
            if recorded.is_some() && !commands.pauses.is_held() {
                let cause =
                    "the database of the journal was restored, is a copy, or has lost commits";
                super::add_to(&mut writes, &format!("{cause}. {DATABASE_ADVICE}"));
            }
            super::commit(commands, writes).await?;
        }
        self.checked.advance(connections);
        Ok(found.is_some())
    }
}
