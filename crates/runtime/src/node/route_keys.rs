//! Keeps the retry of a request from running again after a release has given its route to another command.
//!
//! A key belongs to the name of a command, and a client knows only the route. So each command that gets a key at a route
//! leaves an empty record, `catga.agenda/route/HASH/COMMAND`. It does so before it runs: a client that retries has
//! often disconnected, or lost its node, before the response.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use catga_core::{Context, Fault, FaultCode, MessageId, StreamName, payload_hash};
use catga_host::timeout;
use catga_journal::{Journal, RecordWatch};
use tokio::sync::{Mutex, MutexGuard};

use crate::base::context::{Feature, last_event};
use crate::command::admission::call_context::idempotency_key;
use crate::command::commit::Writes;
use crate::sagas::SagaId;
use crate::{FindingCode, Node};

const PREFIX: &str = "catga.agenda/route/";

const PAGE: usize = 256;

/// How long the record of a route may delay a request. The next request tries again.
const WRITE_WAIT: Duration = Duration::from_secs(1);

/// The records of all routes, as a node knows them.
#[derive(Default)]
pub(crate) struct RouteRecords {
    /// Those of its own routes. Two routers may have one path, on two ports or below two prefixes.
    served: parking_lot::Mutex<Vec<StreamName>>,
    watch: OnceLock<Arc<RecordWatch>>,
    /// Sorted. None if they must be read.
    stored: Mutex<Option<Vec<StreamName>>>,
}

impl RouteRecords {
    async fn stored(
        &self,
        journal: &dyn Journal,
    ) -> Result<impl Deref<Target = Vec<StreamName>>, Fault> {
        let mut stored = self.stored.lock().await;
        if self.watch.get_or_init(|| journal.watch_records(PREFIX)).take_lowest().is_some() {
            *stored = None;
        }
        if stored.is_none() {
            // A journal without journal time reads no ranges of records.
            let mut all = Vec::new();
            let mut next = journal.time_ms().map(|_| PREFIX.to_owned());
            while let Some(from) = next {
                let page = journal.records(PREFIX, &from, PAGE).await?;
                all.extend(page.records.into_iter().map(|(key, _)| key));
                next = page.next;
            }
            *stored = Some(all);
        }
        Ok(MutexGuard::map(stored, Option::get_or_insert_default))
    }
}

/// For `catga-http`: the idempotency keys of one route.
#[derive(Debug)]
pub struct RouteKeys {
    node: Node,
    command: &'static str,
    /// What the records of the route begin with.
    prefix: String,
    record: StreamName,
    is_recorded: Mutex<bool>,
}

impl RouteKeys {
    /// `route` is the same text in all releases.
    pub fn new(node: &Node, route: &str, command: &'static str) -> Self {
        let prefix = format!("{PREFIX}{:016x}/", payload_hash(route.as_bytes()));
        let record = StreamName::from_stored([&prefix, command].concat());
        let mut served = node.0.serving.routes.served.lock();
        if !served.contains(&record) {
            served.push(record.clone());
        }
        Self { node: node.clone(), command, prefix, record, is_recorded: Mutex::new(false) }
    }

    /// Records the route, and checks the key of a call before it runs.
    ///
    /// # Errors
    /// When only another command of the route has recorded the key, or the journal cannot be read.
    pub async fn admit(&self, context: &Context) -> Result<(), Fault> {
        self.record_once().await;
        match self.other_with_key(context).await? {
            Some(other) if !Box::pin(self.has_key(self.command, context)).await? => {
                let message = format!(
                    "a request with this key has already run as `{other}`, in another release, and its answer is \
                     not available here; check the state before you use a new key"
                );
                Err(Fault::new(FaultCode::WrongState, message))
            }
            _ => Ok(()),
        }
    }

    /// Notes that a call has recorded its key. Reports it if a node of another release has run it meanwhile.
    pub async fn note(&self, context: &Context) {
        self.record_once().await;
        if let Ok(Some(other)) = self.other_with_key(context).await {
            let command = self.command;
            let message = format!(
                "a request and its retry have run as `{other}` and as `{command}`, which two releases serve at one \
                 route; check their effects, and keep the `name` of a command"
            );
            let finding = FindingCode::RetryRanTwice.finding(message).with("command", command);
            self.node.0.context.findings.warn(finding.with("other", other));
        }
    }

    async fn record_once(&self) {
        if let Ok(mut is_recorded) = self.is_recorded.try_lock()
            && !*is_recorded
        {
            *is_recorded = Box::pin(self.write_record()).await;
        }
    }

    /// True if the record exists afterwards.
    async fn write_record(&self) -> bool {
        let node = &self.node.0.context;
        let commands = &self.node.0.commands;
        if matches!(node.journal.record(&self.record).await, Ok(Some(_))) {
            return true;
        }
        let mut writes = Writes::default();
        writes.put(self.record.clone(), Bytes::new());
        let write = commands.request_writes(writes);
        node.has(Feature::Jobs)
            && matches!(timeout(&*node.host, WRITE_WAIT, write).await, Ok(Ok(())))
    }

    /// The command of another release that has recorded the key of the call.
    async fn other_with_key(&self, context: &Context) -> Result<Option<String>, Fault> {
        let routes = &self.node.0.serving.routes;
        let others: Vec<String> = {
            let stored = routes.stored(&*self.node.0.context.journal).await?;
            stored[stored.partition_point(|it| it.as_str() < self.prefix.as_str())..]
                .iter()
                .map_while(|it| Some((it, it.as_str().strip_prefix(&self.prefix)?)))
                .filter(|(it, name)| *name != self.command && !routes.served.lock().contains(it))
                .map(|(_, name)| name.to_owned())
                .collect()
        };
        for other in others {
            if Box::pin(self.has_key(&other, context)).await? {
                return Ok(Some(other));
            }
        }
        Ok(None)
    }

    /// True if `command` has an answer or a saga under the key of the call.
    async fn has_key(&self, command: &str, context: &Context) -> Result<bool, Fault> {
        let journal = &*self.node.0.context.journal;
        let Some(key) = idempotency_key(command, context) else { return Ok(false) };
        let saga = SagaId::of_key(journal, command, &key.key, context).await?;
        Ok(journal.recorded(MessageId::default(), Some(&key)).await?.is_some()
            || last_event(journal, saga.stream()).await?.is_some())
    }
}
