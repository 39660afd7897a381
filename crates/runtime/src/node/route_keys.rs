//! Keeps the retry of an HTTP request from running a second time when a new release serves its route with another
//! command.
//!
//! An idempotency key is scoped to the name of a command, but a client knows only the route. Suppose that
//! `POST /orders` ran `PlaceOrder` in the old release, and runs `SubmitOrder` in the new one. A retry that reaches the
//! new release would not find its key, and would place the order again.
//!
//! So the journal remembers which commands have served each route, in one empty record for each pair:
//! `catga.agenda/route/HASH/COMMAND`. Before a request with a key runs, the node looks for that key under the other
//! commands of the route. The record is written before the command runs, and not after it: a client that retries has
//! often disconnected, or lost its node, before the response.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use catga_core::{Context, Fault, FaultCode, MessageId, StreamName, payload_hash};
use catga_host::timeout;
use catga_journal::{Journal, RecordWatch};
use tokio::sync::{Mutex, MutexGuard};

use crate::base::context::last_event;
use crate::command::admission::call_context::idempotency_key;
use crate::command::commit::Writes;
use crate::sagas::SagaId;
use crate::{FindingCode, Node};

const PREFIX: &str = "catga.agenda/route/";

/// How many records one read of the journal returns at most.
const PAGE_LEN: usize = 256;

/// How long writing the record of a route may delay a request. After that the request runs anyway, and the next request
/// tries the write again.
const WRITE_WAIT: Duration = Duration::from_secs(1);

/// What a node knows of the records of all routes.
#[derive(Default)]
pub(crate) struct RouteRecords {
    /// The keys of the records for the routes that this node serves.
    ///
    /// Two routers of one node may have the same path with different commands, on two ports or below two prefixes. Such
    /// a command must not be mistaken for the command of another release.
    served: parking_lot::Mutex<Vec<StreamName>>,
    /// Reports each write of a route's record, after which the cache `stored` must be read again.
    watch: OnceLock<Arc<RecordWatch>>,
    /// A cache of the keys of all records in the journal, sorted. `None` if the keys must be read first.
    stored: Mutex<Option<Vec<StreamName>>>,
}

impl RouteRecords {
    /// Returns the sorted keys of all records, and reads them again if a record was written since the last call. The
    /// result holds the lock of the cache.
    async fn stored(
        &self,
        journal: &dyn Journal,
    ) -> Result<impl Deref<Target = Vec<StreamName>>, Fault> {
        let mut stored = self.stored.lock().await;
        // The watch begins before the first read, so that it reports each write that the read may have missed.
        let watch = self.watch.get_or_init(|| journal.watch_records(PREFIX));
        let was_written = watch.take_lowest().is_some();
        if was_written {
            *stored = None;
        }

        if stored.is_none() {
            let mut keys = Vec::new();
            // Leave the list empty if `time_ms` is `None`, since such a `Journal` cannot read ranges of records either.
            let mut next = journal.time_ms().is_some().then(|| PREFIX.to_owned());
            while let Some(from) = next {
                let page = journal.records(PREFIX, &from, PAGE_LEN).await?;
                keys.extend(page.records.into_iter().map(|(key, _)| key));
                next = page.next;
            }
            *stored = Some(keys);
        }
        Ok(MutexGuard::map(stored, Option::get_or_insert_default))
    }
}

/// For `catga-http`: checks the idempotency keys of one route against the commands that other releases serve there.
#[derive(Debug)]
pub struct RouteKeys {
    node: Node,
    /// The command with which this release serves the route.
    command: &'static str,
    /// The key prefix of this route's records, `catga.agenda/route/HASH/`. The name of a command follows it.
    prefix: String,
    /// The key of the record for `command`.
    record: StreamName,
    /// True once that record is known to exist. It is locked while a request writes the record.
    is_recorded: Mutex<bool>,
}

impl RouteKeys {
    /// Notes that `node` serves `route` with `command`. `route` must be the same text in all releases.
    pub fn new(node: &Node, route: &str, command: &'static str) -> Self {
        let prefix = format!("{PREFIX}{:016x}/", payload_hash(route.as_bytes()));
        let record = StreamName::from_stored([&prefix, command].concat());

        let mut served = node.0.serving.routes.served.lock();
        if !served.contains(&record) {
            served.push(record.clone());
        }
        Self { node: node.clone(), command, prefix, record, is_recorded: Mutex::new(false) }
    }

    /// Checks the key of a call before the call runs, and writes the record of the route if it is missing.
    ///
    /// # Errors
    /// When the key is recorded for another command of this route but not for this command, or when the journal cannot
    /// be read.
    pub async fn admit(&self, context: &Context) -> Result<(), Fault> {
        self.record_once().await;
        let Some(other) = self.other_command_with_key(context).await? else { return Ok(()) };
        // If this command has the key too, the call gets the recorded answer and does not run again.
        if Box::pin(self.has_key(self.command, context)).await? {
            return Ok(());
        }

        let message = format!(
            "a request with this key has already run as `{other}`, in another release, and its answer is \
             not available here; check the state before you use a new key"
        );
        Err(Fault::new(FaultCode::WrongState, message))
    }

    /// Checks a call again after it has recorded its key.
    ///
    /// A node of another release may have run the same request since [`admit`](Self::admit). That cannot be undone, so
    /// it becomes a health warning.
    pub async fn note(&self, context: &Context) {
        self.record_once().await;
        if let Ok(Some(other)) = self.other_command_with_key(context).await {
            let command = self.command;
            let message = format!(
                "a request and its retry have run as `{other}` and as `{command}`, which two releases serve at one \
                 route; check their effects, and keep the `name` of a command"
            );
            let finding = FindingCode::RetryRanTwice.finding(message).with("command", command);
            self.node.0.context.findings.warn(finding.with("other", other));
        }
    }

    /// Writes the record of this route and command, unless the record is known to exist.
    async fn record_once(&self) {
        // If another request is writing the record, this request does not wait for it.
        if let Ok(mut is_recorded) = self.is_recorded.try_lock()
            && !*is_recorded
        {
            *is_recorded = Box::pin(self.write_record()).await;
        }
    }

    /// Writes the record if the journal lacks it. Returns true if the record exists afterwards.
    async fn write_record(&self) -> bool {
        let node = &self.node.0.context;
        let commands = &self.node.0.commands;
        if matches!(node.journal.record(&self.record).await, Ok(Some(_))) {
            return true;
        }

        let mut writes = Writes::default();
        writes.put(self.record.clone(), Bytes::new());
        let write = commands.request_writes(writes);
        matches!(timeout(&*node.host, WRITE_WAIT, write).await, Ok(Ok(())))
    }

    /// Finds a command with which another release has served this route, and which has recorded the key of the call.
    async fn other_command_with_key(&self, context: &Context) -> Result<Option<String>, Fault> {
        let node = &*self.node.0;
        // The block releases the lock of the cache before the reads below.
        let others = {
            let stored = node.serving.routes.stored(&*node.context.journal).await?;
            self.other_commands(&stored)
        };
        for other in others {
            if Box::pin(self.has_key(&other, context)).await? {
                return Ok(Some(other));
            }
        }
        Ok(None)
    }

    /// Returns the commands with which other releases have served this route. `stored` has the sorted keys of the
    /// records of all routes. Commands that this node itself serves at the route are left out.
    fn other_commands(&self, stored: &[StreamName]) -> Vec<String> {
        let served = &self.node.0.serving.routes.served;
        let first = stored.partition_point(|key| key.as_str() < self.prefix.as_str());
        let mut others = Vec::new();
        for key in &stored[first..] {
            // The keys of a route are adjacent, so the first key without the prefix ends the search.
            let Some(command) = key.as_str().strip_prefix(&self.prefix) else { break };
            if command != self.command && !served.lock().contains(key) {
                others.push(command.to_owned());
            }
        }
        others
    }

    /// True if `command` has recorded an answer, or has begun a saga, under the idempotency key of the call.
    async fn has_key(&self, command: &str, context: &Context) -> Result<bool, Fault> {
        let journal = &*self.node.0.context.journal;
        let Some(key) = idempotency_key(command, context) else { return Ok(false) };
        let saga = SagaId::of_key(journal, command, &key.key, context).await?;
        Ok(journal.recorded(MessageId::default(), Some(&key)).await?.is_some()
            || last_event(journal, saga.stream()).await?.is_some())
    }
}
