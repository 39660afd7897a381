use catga_core::{Fault, FaultCode, Offset, Timestamp};
use serde::Serialize;

use super::stored::StoredSend;
use super::{PREFIX, SendRecord};
use crate::jobs::agenda::Agenda;
use crate::jobs::agenda::downtime::Downtimes;
use crate::jobs::agenda::failures::Failures;
use crate::jobs::agenda::listing::RecordScan;
use crate::jobs::agenda::time::{Now, Time};
use crate::{Listing, payload_json};

/// The sends that have not run, from [`Node::sends`](crate::Node::sends). It works on any node, and its reads are linearizable.
///
/// ```
/// # async fn example(node: catga::Node) -> Result<(), catga::Fault> {
/// for send in node.sends().dead_letters("", 100).await?.items {
///     node.sends().retry(&send.name).await?;
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Sends<'n>(pub(crate) &'n Agenda);

/// A send that waits or is a dead letter.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SendStatus {
    /// The parts of its name, joined by `/`; a UUID if the program has chosen none.
    pub name: String,
    /// The name of its command.
    pub command: String,
    /// The command; none in a listing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<serde_json::Value>,
    /// When the next attempt is due; none for a dead letter.
    pub due: Option<Timestamp>,
    /// The number of failed attempts.
    pub attempts: u32,
    /// The error of the last of them.
    pub last_error: Option<String>,
    /// Changes when another send replaces it, when it becomes a dead letter, and when that is retried.
    pub version: u64,
}

impl Sends<'_> {
    /// Lists at most `limit` sends, from the name `from` on.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn list(self, from: &str, limit: usize) -> Result<Listing<SendStatus>, Fault> {
        self.list_where(from, limit, |_| true).await
    }

    /// As [`list`](Self::list), but only the sends that are no longer retried.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn dead_letters(
        self,
        from: &str,
        limit: usize,
    ) -> Result<Listing<SendStatus>, Fault> {
        self.list_where(from, limit, SendRecord::is_dead_letter).await
    }

    /// Returns the send `name` with its payload.
    ///
    /// # Errors
    /// `not-found` if it has run or never existed.
    pub async fn get(self, name: &str) -> Result<SendStatus, Fault> {
        let escaped = name.replace('%', "%25").replace('/', "%2F");
        let (name, send) = match self.read(name).await {
            // The program may have named it by one text, which is stored escaped. Changes need the stored name.
            Err(fault) if fault.code() == FaultCode::NotFound && escaped != name => {
                (&*escaped, self.read(&escaped).await?)
            }
            send => (name, send?),
        };
        let (payload, due) = (Some(payload_json(&send.record.command.payload)), send.due());
        let downtimes = Downtimes::read(&*self.0.commands.node.journal).await?;
        Ok(SendStatus { payload, ..self.status(name, (send.offset, send.record), due, &downtimes) })
    }

    /// Retries a failed send immediately, and then for another `limits.retry_period`.
    ///
    /// # Errors
    /// `not-found`, or `wrong-state` if no attempt has failed.
    pub async fn retry(self, name: &str) -> Result<(), Fault> {
        self.retry_stored(name, self.read(name).await?).await
    }

    /// As [`retry`](Self::retry), but only if the send still has this [`version`](SendStatus::version).
    ///
    /// # Errors
    /// Also `wrong-state` if it has another one.
    pub async fn retry_version(self, name: &str, version: u64) -> Result<(), Fault> {
        self.retry_stored(name, self.read_version(name, version).await?).await
    }

    /// Removes a send without running it.
    ///
    /// # Errors
    /// `not-found` if it has run or never existed.
    pub async fn discard(self, name: &str) -> Result<(), Fault> {
        self.discard_stored(name, self.read(name).await?).await
    }

    /// As [`discard`](Self::discard), but only if the send still has this [`version`](SendStatus::version).
    ///
    /// # Errors
    /// Also `wrong-state` if it has another one.
    pub async fn discard_version(self, name: &str, version: u64) -> Result<(), Fault> {
        self.discard_stored(name, self.read_version(name, version).await?).await
    }

    async fn retry_stored(self, name: &str, mut send: StoredSend) -> Result<(), Fault> {
        let commands = &self.0.commands;
        if send.record.failures.attempts == 0 {
            let message = format!("cannot retry send {name}: no attempt has failed");
            return Err(Fault::new(FaultCode::WrongState, message).of_call());
        }
        send.record.failures = Failures::default();
        commands.request_writes(send.rewrite(commands, Some(Now::of(commands).ready()))).await
    }

    async fn discard_stored(self, name: &str, mut send: StoredSend) -> Result<(), Fault> {
        self.0.commands.request_writes(send.removal()).await?;
        tracing::info!(send = name, command = send.record.command.name, "discarded a send");
        Ok(())
    }

    async fn list_where(
        self,
        from: &str,
        limit: usize,
        wanted: fn(&SendRecord) -> bool,
    ) -> Result<Listing<SendStatus>, Fault> {
        let journal = self.0.commands.node.current_journal().await?;
        let downtimes = &Downtimes::read(journal).await?;
        let item = |name: &str, offset: Offset, record: SendRecord| {
            let (is_large, due) = (record.is_large(), record.due);
            wanted(&record).then(|| (self.status(name, (offset, record), due, downtimes), is_large))
        };
        let listed = RecordScan::new(journal, PREFIX, from).list_at(limit, item).await?;
        let mut items = Vec::new();
        for (mut status, is_large) in listed.items {
            if is_large && let Some(send) = StoredSend::read(journal, &status.name).await? {
                let due = send.due();
                status = self.status(&status.name, (send.offset, send.record), due, downtimes);
            }
            items.push(status);
        }
        Ok(Listing { items, next: listed.next })
    }

    async fn read(self, name: &str) -> Result<StoredSend, Fault> {
        let journal = self.0.commands.node.current_journal().await?;
        let found = StoredSend::read(journal, name).await?;
        found.ok_or_else(|| {
            Fault::new(FaultCode::NotFound, format!("there is no send {name}; it may have run"))
                .of_call()
        })
    }

    /// The writes of a change require the record that this has read, so the version holds for their effect.
    async fn read_version(self, name: &str, version: u64) -> Result<StoredSend, Fault> {
        let send = self.read(name).await?;
        if send.record.version(send.offset) == version {
            return Ok(send);
        }
        let message = format!(
            "send {name} no longer has version {version}: it was replaced or retried, or has become a dead letter"
        );
        Err(Fault::new(FaultCode::WrongState, message).of_call())
    }

    fn status(
        self,
        name: &str,
        (offset, record): (Offset, SendRecord),
        due: Option<Time>,
        downtimes: &Downtimes,
    ) -> SendStatus {
        let version = record.version(offset);
        let Failures { attempts, mut last_error, .. } = record.failures;
        self.0.commands.node.error_texts.show(&mut last_error);
        SendStatus {
            name: name.to_owned(),
            command: record.command.name,
            payload: None,
            due: due.map(|due| Now::of(&self.0.commands).wall_at(downtimes.apply(due))),
            attempts,
            last_error: (attempts > 0).then_some(last_error),
            version,
        }
    }
}
