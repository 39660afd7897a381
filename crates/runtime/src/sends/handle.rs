use catga_core::{Fault, FaultCode, Offset, Timestamp};
use serde::Serialize;

use super::{PREFIX, SendRecord, key};
use crate::agenda::failures::Failures;
use crate::agenda::listing::RecordScan;
use crate::agenda::stored::read;
use crate::agenda::time::Now;
use crate::{Listing, Node, payload_json};

/// The sends that have not run, from [`Node::sends`]. It works on any node, and its reads are linearizable.
///
/// ```
/// # async fn example(node: catga::Node) -> Result<(), catga::Fault> {
/// for send in node.sends().dead_letters("", 100).await?.items {
///     node.sends().retry(&send.name).await?;
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Sends<'n>(&'n Node);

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
}

impl Node {
    /// Shows the sends that have not run, and retries or discards them.
    pub fn sends(&self) -> Sends<'_> {
        Sends(self)
    }
}

impl Sends<'_> {
    /// Lists at most `limit` sends, from the name `from` on.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn list(self, from: &str, limit: usize) -> Result<Listing<SendStatus>, Fault> {
        self.list_where(from, limit, |_| true).await
    }

    /// As [`list`](Self::list), but only the sends that have failed for `limits.retry_period`.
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
        let (_, record) = self.read(name).await?;
        let payload = Some(payload_json(&record.command.payload));
        Ok(SendStatus { payload, ..self.status(name, record) })
    }

    /// Retries a failed send immediately, and then for another `limits.retry_period`.
    ///
    /// # Errors
    /// `not-found`, or `wrong-state` if no attempt has failed.
    pub async fn retry(self, name: &str) -> Result<(), Fault> {
        let (committer, (offset, mut record)) = (&self.0.0.committer, self.read(name).await?);
        if record.failures.attempts == 0 {
            let message = format!("cannot retry send {name}: no attempt has failed");
            return Err(Fault::new(FaultCode::WrongState, message));
        }
        let mut writes = record.removal(name, offset);
        record.failures = Failures::default();
        record.write(committer, name, Some(Now::of(committer).ready()), &mut writes);
        committer.request_writes(writes).await
    }

    /// Removes a send without running it.
    ///
    /// # Errors
    /// `not-found` if it has run or never existed.
    pub async fn discard(self, name: &str) -> Result<(), Fault> {
        let (offset, mut record) = self.read(name).await?;
        self.0.0.committer.request_writes(record.removal(name, offset)).await?;
        tracing::info!(send = name, command = record.command.name, "discarded a send");
        Ok(())
    }

    async fn list_where(
        self,
        from: &str,
        limit: usize,
        wanted: fn(&SendRecord) -> bool,
    ) -> Result<Listing<SendStatus>, Fault> {
        let scan = RecordScan::new(self.0.0.current_journal().await?, PREFIX, from);
        scan.list(limit, |name, record| wanted(&record).then(|| self.status(name, record))).await
    }

    async fn read(self, name: &str) -> Result<(Offset, SendRecord), Fault> {
        let found = read(self.0.0.current_journal().await?, &key(name)).await?;
        found.ok_or_else(|| {
            Fault::new(FaultCode::NotFound, format!("there is no send {name}; it may have run"))
        })
    }

    fn status(self, name: &str, record: SendRecord) -> SendStatus {
        let Failures { attempts, last_error, .. } = record.failures;
        SendStatus {
            name: name.to_owned(),
            command: record.command.name,
            payload: None,
            due: record.due.map(|due| Now::of(&self.0.0.committer).wall_at(due)),
            attempts,
            last_error: (attempts > 0).then_some(last_error),
        }
    }
}
