//! Keeps an HTTP request from running twice when a new release serves it with another command.
//!
//! An idempotency key is scoped to the name of a command, but a client knows only the route. Suppose that
//! `POST /orders` ran `PlaceOrder` in the old release, and runs `SubmitOrder` in the new one. The new release then
//! records the keys of that route in the scope of `PlaceOrder`. So a request has one key in both releases, and the engine
//! commits only one effect for it.
//!
//! Before a command serves its first key at a route, it [`records`] its scope there, which is
//!
//! 1. the one of the last command that has served the route; or else
//! 2. the one that the command has taken over at another route, so that renaming a path changes no key; or else
//! 3. its own.
//!
//! If the path changes too, no route connects the two commands. So a node also records which commands it serves side by
//! side. A command refuses the keys of each command of its program that was never served beside it.

mod earlier_run;
mod records;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use catga_host::timeout;
use catga_journal::{Journal, RecordWatch};
use catga_vocabulary::{Context, Fault, FaultCode, MessageId, StreamName, payload_hash};
use parking_lot::Mutex;

pub use self::earlier_run::{EarlierRun, RecordedRequest};
use self::records::{PREFIX, RouteRecord, ServedSet, StoredRoutes};
use super::NodeInner;
use crate::Node;
use crate::base::context::last_event;
use crate::command::admission::call_context::idempotency_key;
use crate::command::admission::request_digest;
use crate::command::commit::Writes;
use crate::command::faults::{ran_as_other_command, too_late};
use crate::sagas::SagaId;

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
        let hash = route_hash(title, path);
        let routes = &node.0.serving.routes;
        routes.served.lock().add(title, hash, command);
        let route = routes.get(hash, command);
        Self { node: node.clone(), route, path: payload_hash(path.as_bytes()) }
    }

    /// Identifies the request in the `context` of its call. Without `sent`, its command identifies it.
    ///
    /// # Errors
    /// When a command that this one has replaced has run with the key, or the journal is not available.
    pub async fn admit(
        &self,
        context: &mut Context,
        sent: Option<SentRequest>,
    ) -> Result<(), Fault> {
        context.request.route = self.route.hash;
        if let Some(sent) = sent {
            context.request.digest = self.digest_of(sent);
        }
        self.route.admit(&self.node.0, context).await
    }

    fn digest_of(&self, SentRequest { hash, has_password }: SentRequest) -> u64 {
        request_digest(self.route.command, self.path ^ u64::from(has_password), hash)
    }
}

fn route_hash(title: &str, path: &str) -> u64 {
    payload_hash(format!("{title}\n{path}").as_bytes())
}

/// As [`RouteKeys::admit`], for a request that another shard or application has received and identified.
pub(crate) async fn admit_passed_request(
    node: &NodeInner,
    command: &'static str,
    context: &mut Context,
) -> Result<(), Fault> {
    let route = node.serving.routes.get(context.request.route, command);
    route.admit(node, context).await
}

/// The routes that a node knows.
#[derive(Default)]
pub(crate) struct RouteRecords {
    known: Mutex<HashMap<(u64, &'static str), Arc<Route>>>,
    served: Mutex<Served>,
    /// A copy of the records, with a watch that reports a later write, as by another release in a rollout.
    copy: Mutex<Option<(Arc<RecordWatch>, Arc<StoredRoutes>)>>,
}

/// What the routers of this node serve.
#[derive(Clone, Default)]
struct Served {
    /// Two routers of one node may have the same path with different commands, on two ports or below two prefixes. Such
    /// a command must not be mistaken for the command of another release.
    routes: BTreeSet<(u64, &'static str)>,
    set: ServedSet,
}

impl Served {
    fn add(&mut self, title: &str, route: u64, command: &'static str) {
        self.routes.insert((route, command));
        self.set.titles.insert(title.to_owned());
        self.set.commands.insert(command.to_owned());
    }

    fn has(&self, record: &RouteRecord) -> bool {
        self.routes
            .iter()
            .any(|(route, command)| *route == record.route && **command == *record.command)
    }

    /// True if `stored` needs the set. A node without routers, which only gets passed requests, has none.
    fn is_missing_in(&self, stored: &StoredRoutes) -> bool {
        !self.routes.is_empty() && !stored.sets.contains(&self.set)
    }
}

impl RouteRecords {
    fn get(&self, hash: u64, command: &'static str) -> Arc<Route> {
        let new = || {
            let reading = tokio::sync::Mutex::new(());
            Arc::new(Route { hash, command, history: Mutex::new(None), reading })
        };
        Arc::clone(self.known.lock().entry((hash, command)).or_insert_with(new))
    }

    /// The copy of the records, unless the journal has changed them since.
    fn current_copy(&self) -> Option<Arc<StoredRoutes>> {
        let mut copy = self.copy.lock();
        copy.take_if(|(watch, _stored)| watch.take_lowest().is_some());
        copy.as_ref().map(|(_watch, stored)| Arc::clone(stored))
    }

    async fn stored(&self, journal: &dyn Journal) -> Result<Arc<StoredRoutes>, Fault> {
        if let Some(stored) = self.current_copy() {
            return Ok(stored);
        }
        // The watch begins before the read, so that no write between the two is missed.
        let watch = journal.watch_records(PREFIX);
        let stored = Arc::new(StoredRoutes::read(journal).await?);
        *self.copy.lock() = Some((watch, Arc::clone(&stored)));
        Ok(stored)
    }
}

/// A route with its command in this release.
#[derive(Debug)]
struct Route {
    hash: u64,
    command: &'static str,
    history: Mutex<Option<Arc<RouteHistory>>>,
    /// Lets one request at a time read the history, so that only one writes the records.
    reading: tokio::sync::Mutex<()>,
}

/// What the records say about a [`Route`].
#[derive(Debug)]
struct RouteHistory {
    /// The history holds while this is the node's copy of the records.
    copy: Arc<StoredRoutes>,
    /// The command whose scope the keys have, unless that is the route's own.
    scope: Option<Arc<str>>,
    /// The commands with which other releases may have served its requests, and their scopes.
    others: BTreeSet<Arc<str>>,
}

impl Route {
    /// Sets the scope of the key in `context`.
    async fn admit(&self, node: &NodeInner, context: &mut Context) -> Result<(), Fault> {
        let history = match self.current_history(node) {
            Some(history) => history,
            None => Box::pin(self.history_in_time(node, context)).await?,
        };
        if history.scope.is_some() || !history.others.is_empty() {
            let journal = &*node.context.journal;
            context.request.key_scope =
                Box::pin(self.scope_of_key(journal, &history, context)).await?;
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

    fn current_history(&self, node: &NodeInner) -> Option<Arc<RouteHistory>> {
        let copy = node.serving.routes.current_copy()?;
        self.history.lock().clone().filter(|history| Arc::ptr_eq(&history.copy, &copy))
    }

    async fn history_in_time(
        &self,
        node: &NodeInner,
        context: &Context,
    ) -> Result<Arc<RouteHistory>, Fault> {
        let limit = context.deadline.unwrap_or(node.context.limits.deadline);
        let history = self.read_history(node);
        timeout(&*node.context.host, limit, history).await.map_err(|_| too_late())?
    }

    /// Reads the records, and first writes those that are missing.
    async fn read_history(&self, node: &NodeInner) -> Result<Arc<RouteHistory>, Fault> {
        let _reading = self.reading.lock().await;
        if let Some(history) = self.current_history(node) {
            return Ok(history);
        }

        let journal = &*node.context.journal;
        let served = node.serving.routes.served.lock().clone();
        let copy = node.serving.routes.stored(journal).await?;
        let is_recorded =
            copy.of(self.hash, self.command).is_some() && !served.is_missing_in(&copy);
        // A `Journal` without a time could not read the records back.
        let stored = if is_recorded || journal.time_ms().is_none() {
            Arc::clone(&copy)
        } else {
            Arc::new(self.record(node, &served).await?)
        };

        let own = stored.of(self.hash, self.command);
        let scope = own.and_then(|own| self.foreign_scope(own));
        let history = Arc::new(RouteHistory { copy, scope, others: self.others(&stored, &served) });
        *self.history.lock() = Some(Arc::clone(&history));
        Ok(history)
    }

    /// Writes the records of this route and of the `served` set, unless they exist. Returns all records.
    async fn record(&self, node: &NodeInner, served: &Served) -> Result<StoredRoutes, Fault> {
        let journal = &*node.context.journal;
        let last_change = StreamName::from_stored(format!("{PREFIX}{:016x}", self.hash));
        loop {
            let changed_at = journal.record(&last_change).await?.map(|record| record.offset);
            let stored = StoredRoutes::read(journal).await?;
            let mut writes = Writes::default();
            if served.is_missing_in(&stored) {
                served.set.add_to(&mut writes);
            }
            if stored.of(self.hash, self.command).is_none() {
                let scope = self.first_scope(&stored, served);
                writes.put(
                    StreamName::from_stored(format!("{last_change}/{}", self.command)),
                    Bytes::copy_from_slice(scope.as_deref().unwrap_or_default().as_bytes()),
                );
            }
            if writes.records.is_empty() {
                return Ok(stored);
            }

            writes.require(last_change.clone(), changed_at);
            writes.put(last_change.clone(), Bytes::new());
            match node.commands.request_writes(writes).await {
                Err(fault) if fault.code() == FaultCode::Contention => {
                    node.context.linearizable_head().await?;
                }
                written => written?,
            }
        }
    }

    /// The scope that the command takes over when it first serves this route.
    fn first_scope(&self, stored: &StoredRoutes, served: &Served) -> Option<Arc<str>> {
        let records = || stored.records.iter();
        let here = records().filter(|record| record.route == self.hash && !served.has(record));
        if let Some(last) = here.max_by_key(|record| record.offset) {
            return self.foreign_scope(last);
        }
        let mut elsewhere = records().filter(|record| *record.command == *self.command);
        elsewhere.find_map(|record| self.foreign_scope(record))
    }

    fn foreign_scope(&self, record: &RouteRecord) -> Option<Arc<str>> {
        (*record.scope != *self.command).then(|| Arc::clone(&record.scope))
    }

    /// See [`RouteHistory::others`].
    fn others(&self, stored: &StoredRoutes, served: &Served) -> BTreeSet<Arc<str>> {
        let is_replaced = |record: &&RouteRecord| {
            (record.route == self.hash && !served.has(record))
                || stored.may_replace(&served.set, self.command, &record.command)
        };
        let names = stored.records.iter().filter(is_replaced).flat_map(RouteRecord::names);
        names.filter(|name| **name != *self.command).collect()
    }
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
