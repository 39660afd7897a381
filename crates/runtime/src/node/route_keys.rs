//! Keeps an HTTP request from running twice when a new release serves its route with another command.
//!
//! An idempotency key is scoped to the name of a command, but a client knows only the route. Suppose that
//! `POST /orders` ran `PlaceOrder` in the old release, and runs `SubmitOrder` in the new one. The new release then
//! records the keys of that route in the scope of `PlaceOrder`. So a request has one key in both releases, and the engine
//! commits only one effect for it.
//!
//! Before a command serves its first key at a route, it writes the record `catga.agenda/route/HASH/COMMAND`, which
//! never changes. Its value is the command whose scope it uses there, or is empty for its own. That scope is
//!
//! 1. the one of the last command that has served the route; or else
//! 2. the one that the command has taken over at another route, so that renaming a path changes no key; or else
//! 3. its own.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use catga_core::{Context, Fault, FaultCode, MessageId, Offset, StreamName, payload_hash};
use catga_host::timeout;
use catga_journal::Journal;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::NodeInner;
use crate::Node;
use crate::base::context::last_event;
use crate::command::admission::call_context::idempotency_key;
use crate::command::admission::request_digest;
use crate::command::commit::Writes;
use crate::command::faults::{ran_as_other_command, too_late};
use crate::sagas::SagaId;

const PREFIX: &str = "catga.agenda/route/";

/// How many records one read of the journal returns at most.
const PAGE_LEN: usize = 256;

/// For `catga-http`: identifies the requests of one route that have an idempotency key.
#[derive(Debug)]
pub struct RouteKeys {
    node: Node,
    route: Arc<Route>,
    /// A hash of the method and the path.
    path: u64,
}

/// For `catga-http`: what a client has sent to a route.
#[derive(Clone, Copy, Debug)]
pub struct SentRequest {
    /// A hash of the parameters and the body.
    pub hash: u64,
    /// True if the hash leaves out passwords.
    pub has_password: bool,
}

impl RouteKeys {
    /// Notes that `node` serves `path`, which includes the method, with `command`, in the routes with this `title`.
    pub fn new(node: &Node, title: &str, path: &str, command: &'static str) -> Self {
        let hash = payload_hash(format!("{title}\n{path}").as_bytes());
        let routes = &node.0.serving.routes;
        routes.served.lock().push((hash, command));
        let route = routes.get(hash, command);
        Self { node: node.clone(), route, path: payload_hash(path.as_bytes()) }
    }

    /// Identifies the request in the `context` of its call. Without `sent`, its command identifies it.
    ///
    /// # Errors
    /// When another command of this route has run with the key, or the journal is not available.
    pub async fn admit(
        &self,
        context: &mut Context,
        sent: Option<SentRequest>,
    ) -> Result<(), Fault> {
        context.request.route = self.route.hash;
        if let Some(SentRequest { hash, has_password }) = sent {
            let form = self.path ^ u64::from(has_password);
            context.request.digest = request_digest(self.route.command, form, hash);
        }
        self.route.admit(&self.node.0, context).await
    }

    /// True if a command of this route, in any release, has run with the key in `context`. It writes nothing.
    ///
    /// # Errors
    /// When the journal is not available.
    pub async fn has_run(&self, context: &Context) -> Result<bool, Fault> {
        let node = &self.node.0.context;
        let journal = &*node.journal;
        // A follower may not have the first attempt yet.
        node.confirmed_head(context.deadline.unwrap_or(node.limits.deadline)).await?;

        let Route { hash, command: own, .. } = *self.route;
        let mut commands = BTreeSet::from([Arc::<str>::from(own)]);
        // Only a `Journal` with a clock can read ranges of records.
        if journal.time_ms().is_some() {
            for record in read_records(journal).await? {
                if record.route == hash || *record.command == *own {
                    commands.extend([record.command, record.scope]);
                }
            }
        }
        for command in &commands {
            if has_key(journal, command, context).await?
                || has_saga(journal, command, context).await?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// As [`RouteKeys::admit`], for a request that another shard has received and identified.
pub(crate) async fn admit_passed_request(
    node: &NodeInner,
    command: &'static str,
    context: &mut Context,
) -> Result<(), Fault> {
    let route = node.serving.routes.get(context.request.route, command);
    route.admit(node, context).await
}

/// The routes that a node knows, by their hash and their command.
#[derive(Default)]
pub(crate) struct RouteRecords {
    known: Mutex<HashMap<(u64, &'static str), Arc<Route>>>,
    /// Two routers of one node may have the same path with different commands, on two ports or below two prefixes. Such
    /// a command must not be mistaken for the command of another release.
    served: Mutex<Vec<(u64, &'static str)>>,
}

impl RouteRecords {
    fn get(&self, hash: u64, command: &'static str) -> Arc<Route> {
        let new = || Arc::new(Route { hash, command, history: OnceCell::new() });
        Arc::clone(self.known.lock().entry((hash, command)).or_insert_with(new))
    }
}

/// A route with its command in this release.
#[derive(Debug)]
struct Route {
    hash: u64,
    command: &'static str,
    history: OnceCell<RouteHistory>,
}

/// What the records say about a [`Route`].
#[derive(Debug, Default)]
struct RouteHistory {
    /// The command whose scope the keys have, unless that is the route's own.
    scope: Option<Arc<str>>,
    /// The commands with which other releases have served the route.
    others: Vec<Arc<str>>,
}

/// The record of one command at one route.
struct RouteRecord {
    route: u64,
    command: Arc<str>,
    scope: Arc<str>,
    offset: Offset,
}

impl Route {
    /// Sets the scope of the key in `context`.
    async fn admit(&self, node: &NodeInner, context: &mut Context) -> Result<(), Fault> {
        let history = match self.history.get() {
            Some(history) => history,
            None => Box::pin(self.first_history(node, context)).await?,
        };
        if history.scope.is_some() || !history.others.is_empty() {
            let journal = &*node.context.journal;
            context.request.key_scope =
                Box::pin(self.scope_of_key(journal, history, context)).await?;
        }
        Ok(())
    }

    /// The scope for the key in `context`. It looks for what the engine cannot find in that scope: the sagas of the other
    /// commands, and the keys that each command has recorded under its own name.
    async fn scope_of_key(
        &self,
        journal: &dyn Journal,
        history: &RouteHistory,
        context: &Context,
    ) -> Result<Option<Arc<str>>, Fault> {
        if has_key(journal, self.command, context).await?
            || has_saga(journal, self.command, context).await?
        {
            return Ok(None);
        }
        for other in &history.others {
            let has_other_scope = history.scope.as_ref() != Some(other);
            if has_saga(journal, other, context).await?
                || (has_other_scope && has_key(journal, other, context).await?)
            {
                return Err(ran_as_other_command());
            }
        }
        Ok(history.scope.clone())
    }

    async fn first_history(
        &self,
        node: &NodeInner,
        context: &Context,
    ) -> Result<&RouteHistory, Fault> {
        let history = self.history.get_or_try_init(|| self.read_or_record(node));
        let limit = context.deadline.unwrap_or(node.context.limits.deadline);
        timeout(&*node.context.host, limit, history).await.map_err(|_| too_late())?
    }

    /// Reads the records, and first writes that of this command if it is missing.
    async fn read_or_record(&self, node: &NodeInner) -> Result<RouteHistory, Fault> {
        let journal = &*node.context.journal;
        // Such a `Journal` cannot read ranges of records.
        if journal.time_ms().is_none() {
            return Ok(RouteHistory::default());
        }
        // Each new record of the route writes this one too, so that two commands cannot both be the first.
        let last_change = StreamName::from_stored(format!("{PREFIX}{:016x}", self.hash));
        loop {
            let changed_at = journal.record(&last_change).await?.map(|record| record.offset);
            let records = read_records(journal).await?;
            let served = node.serving.routes.served.lock().clone();
            let is_served = |record: &RouteRecord| served.contains(&(self.hash, &*record.command));
            let (own, others): (Vec<_>, Vec<_>) = records
                .iter()
                .filter(|record| record.route == self.hash)
                .partition(|record| *record.command == *self.command);
            let others = others.into_iter().filter(|record| !is_served(record));
            let is_foreign = |scope: &Arc<str>| **scope != *self.command;

            if let Some(own) = own.first() {
                let scope = Some(Arc::clone(&own.scope)).filter(is_foreign);
                let others = others.map(|record| Arc::clone(&record.command)).collect();
                return Ok(RouteHistory { scope, others });
            }

            let elsewhere = records
                .iter()
                .find(|record| *record.command == *self.command && is_foreign(&record.scope));
            let predecessor = others.max_by_key(|record| record.offset).or(elsewhere);
            let scope = predecessor.map(|record| Arc::clone(&record.scope)).filter(is_foreign);
            let mut writes = Writes::default();
            writes.require(last_change.clone(), changed_at);
            writes.put(last_change.clone(), Bytes::new());
            writes.put(
                StreamName::from_stored(format!("{last_change}/{}", self.command)),
                Bytes::copy_from_slice(scope.as_deref().unwrap_or_default().as_bytes()),
            );
            match node.commands.request_writes(writes).await {
                Err(fault) if fault.code() == FaultCode::Contention => {
                    node.context.linearizable_head().await?;
                }
                written => written?,
            }
        }
    }
}

/// The records of the commands at all routes.
async fn read_records(journal: &dyn Journal) -> Result<Vec<RouteRecord>, Fault> {
    let mut records = Vec::new();
    let mut next = Some(PREFIX.to_owned());
    while let Some(from) = next {
        let page = journal.records(PREFIX, &from, PAGE_LEN).await?;
        records.extend(page.records.iter().filter_map(|(key, head)| {
            let (route, command) = key.as_str().strip_prefix(PREFIX)?.split_once('/')?;
            let scope = str::from_utf8(&head.value).ok()?;
            Some(RouteRecord {
                route: u64::from_str_radix(route, 16).ok()?,
                command: command.into(),
                scope: if scope.is_empty() { command } else { scope }.into(),
                offset: head.offset,
            })
        }));
        next = page.next;
    }
    Ok(records)
}

/// True if the key of the call is recorded in the scope of `command`.
async fn has_key(journal: &dyn Journal, command: &str, context: &Context) -> Result<bool, Fault> {
    let key = idempotency_key(command, context);
    Ok(journal.recorded(MessageId::default(), key.as_ref()).await?.is_some())
}

/// True if `command` has begun a saga with the key of the call.
async fn has_saga(journal: &dyn Journal, command: &str, context: &Context) -> Result<bool, Fault> {
    let Some(key) = &context.key else { return Ok(false) };
    let saga = SagaId::of_key(journal, command, key, context).await?;
    Ok(last_event(journal, saga.stream()).await?.is_some())
}
