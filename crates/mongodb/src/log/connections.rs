use std::sync::Arc;

use catga_tape::adapter::FirstContact;
use catga_tape::{StoreError, StoreFailure};
use mongodb::bson::{Bson, Document, Timestamp, doc};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::error::{
    DUPLICATE_KEY, code_and_message, failed, is_unauthorized, not_a_journal, not_connected, refused,
};
use super::names::Names;
use super::reader::PageSize;
use crate::server::{ANSWER_TIMEOUT, Server};

/// The limit of a command on the server, in milliseconds. It frees the connection of a command that has timed out.
const SERVER_TIMEOUT_MILLIS: i32 = 4000;

/// Sends commands to the primary, over the driver's pool. The driver adds no concerns to them, and never repeats one.
pub(super) struct Connections {
    pub(super) server: Server,
    pub(super) names: Names,
    pub(super) page_size: PageSize,
    /// The latest time of the replica set that a read or a write has seen on a majority.
    seen: Mutex<Option<Timestamp>>,
    contact: FirstContact,
}

impl Connections {
    pub(super) fn new(server: Server, names: Names) -> Arc<Self> {
        let (page_size, seen, contact) = Default::default();
        Arc::new(Self { server, names, page_size, seen, contact })
    }

    /// Runs `command` in the database of the journal.
    ///
    /// # Cancel safety
    /// The command continues after the future is dropped.
    pub(super) async fn run(self: &Arc<Self>, command: Document) -> Result<Document, StoreFailure> {
        self.run_in(None, command).await
    }

    /// As [`run`](Self::run), in the `other` database if there is one.
    pub(super) async fn run_in(
        self: &Arc<Self>,
        other: Option<&'static str>,
        command: Document,
    ) -> Result<Document, StoreFailure> {
        let this = self.clone();
        let command = async move {
            let database = this.server.database().await.map_err(StoreFailure::Rejected)?;
            let other = other.map(|name| database.client().database(name));
            let answer = other.as_ref().unwrap_or(&database).run_command(command).await;
            let unsent = answer.as_ref().err().and_then(|error| not_connected(error, &this.server));
            if unsent.is_some() || other.is_none() && answer.as_ref().is_err_and(is_unauthorized) {
                this.server.renew_client().await;
            }
            this.contact.note(unsent.map_or(Ok(()), Err)).map_err(StoreFailure::Rejected)?;
            answer.map_err(|error| failed(&error, &this.server.location))
        };
        // The driver advises against dropping its futures, so only the timeout does. The driver has none for a silent
        // connection, which would keep its place in the pool; it closes one that is dropped during a command.
        let task = self.server.thread.spawn(async { timeout(ANSWER_TIMEOUT, command).await });
        let location = &self.server.location;
        match task.await {
            Ok(Ok(answer)) => answer,
            Err(error) => Err(StoreFailure::Unknown(format!("MongoDB at {location}: {error}"))),
            Ok(Err(_)) => Err(StoreFailure::Unknown(format!(
                "MongoDB at {location}: no answer within {ANSWER_TIMEOUT:?}"
            ))),
        }
    }

    /// Runs `find` on what a majority has synced. It sees at least what the earlier calls have seen or written, also on
    /// another primary.
    pub(super) async fn find(
        self: &Arc<Self>,
        find: Document,
    ) -> Result<Vec<Document>, StoreError> {
        let mut concern = doc! { "level": "majority" };
        if let Some(seen) = *self.seen.lock() {
            concern.insert("afterClusterTime", seen);
        }
        self.find_with(find, concern).await
    }

    /// Runs `find`, for one document. It sees each write that was acknowledged before, to any client.
    pub(super) async fn find_latest(
        self: &Arc<Self>,
        find: Document,
    ) -> Result<Option<Document>, StoreError> {
        Ok(self.find_with(find, doc! { "level": "linearizable" }).await?.pop())
    }

    async fn find_with(
        self: &Arc<Self>,
        mut find: Document,
        concern: Document,
    ) -> Result<Vec<Document>, StoreError> {
        find.extend(
            doc! { "singleBatch": true, "readConcern": concern, "maxTimeMS": SERVER_TIMEOUT_MILLIS },
        );
        let answer = self.run(find).await?;
        self.note_time(&answer);
        self.first_batch(answer)
    }

    /// Runs a write of one statement, and waits until a majority has synced it. Returns the number of the documents that
    /// it has inserted, matched or deleted: 0 for an insert whose `_id` exists.
    pub(super) async fn write(self: &Arc<Self>, mut write: Document) -> Result<i32, StoreFailure> {
        let concern = doc! { "w": "majority", "j": true, "wtimeout": SERVER_TIMEOUT_MILLIS };
        write.extend(doc! { "writeConcern": concern, "maxTimeMS": SERVER_TIMEOUT_MILLIS });
        let answer = self.run(write).await?;
        let location = &self.server.location;
        if let Ok(error) = answer.get_document("writeConcernError") {
            let (_, message) = code_and_message(error);
            return Err(StoreFailure::Unknown(format!(
                "no majority of MongoDB at {location} has confirmed a write: {message}"
            )));
        }
        let errors = answer.get_array("writeErrors").ok();
        match errors.and_then(|errors| errors.first()?.as_document()).map(code_and_message) {
            None | Some((DUPLICATE_KEY, _)) => self.note_time(&answer),
            Some((code, message)) => return Err(refused(code, message, location)),
        }
        answer.get_i32("n").map_err(|error| refused(0, &error.to_string(), location))
    }

    /// The entry of `listCollections` for the collection `name`, if that exists.
    pub(super) async fn describe(
        self: &Arc<Self>,
        name: &str,
    ) -> Result<Option<Document>, StoreError> {
        let listed = self.run(doc! { "listCollections": 1, "filter": { "name": name } }).await?;
        Ok(self.first_batch(listed)?.pop())
    }

    /// Takes the documents out of the answer to a query.
    pub(super) fn first_batch(&self, mut answer: Document) -> Result<Vec<Document>, StoreError> {
        let cursor = answer.get_document_mut("cursor").ok();
        let Some(Bson::Array(batch)) = cursor.and_then(|cursor| cursor.remove("firstBatch")) else {
            let location = &self.server.location;
            return Err(StoreError::Unavailable(format!(
                "MongoDB at {location} sends no documents"
            )));
        };
        let documents = batch.into_iter().map(|document| match document {
            Bson::Document(document) => Ok(document),
            _ => Err(self.foreign()),
        });
        documents.collect()
    }

    /// Reads a place or a revision.
    pub(super) fn number(&self, document: &Document, field: &str) -> Result<u64, StoreError> {
        let number = match document.get(field) {
            Some(&Bson::Int64(number)) => u64::try_from(number).ok(),
            // An export to JSON and its import make small numbers of this type.
            Some(&Bson::Int32(number)) => u64::try_from(number).ok(),
            _ => None,
        };
        number.ok_or_else(|| self.foreign())
    }

    pub(super) fn foreign(&self) -> StoreError {
        not_a_journal(&self.server.location, &self.names)
    }

    fn note_time(&self, answer: &Document) {
        let mut seen = self.seen.lock();
        *seen = answer.get_timestamp("operationTime").ok().max(*seen);
    }
}

/// A place or a revision in BSON, which has only signed numbers. None reaches their limit.
pub(super) fn int(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
