//! [`Node`], the type through which a program uses the runtime. A node owns all features, such as commands, views and
//! jobs, and passes each call to the feature that handles it. This file has the node's state, its most common
//! methods, and those that its HTTP server calls.
//!
//! The life of a node:
//! - [`builder`] collects the services of a program, and a [`backend`] opens the journal.
//! - [`start`] brings the node up, and [`shutdown`] drains and stops it.
//! - [`parts`] lists the components that report health problems or act in a shutdown, and [`scheduling`] the kinds of
//!   job.
//!
//! What programs call:
//! - [`call`] has the futures of `send`, `ask` and `append`. They reach a handler through [`dispatch`], or through
//!   [`remote_dispatch`] if the handler is on other nodes.
//! - [`features`] has the accessors of the history, jobs, subscribers, leases, people and backups.
//! - [`handle`] lets a service reach its own node.
//! - [`cluster_view`] shows and changes the members of the cluster, and [`cluster_changes`] follows its leadership.
//!
//! What operators see and do:
//! - [`health`] and [`metrics`] report the state of the node, and [`modules`] the state of each module of the program.
//! - [`pauses`] pauses background work.
//! - [`inventory`], [`performance`], [`causation`] and [`incidents`] provide data for the dashboard.
//! - [`unexported`] counts what an export of events leaves behind, and [`history_types`] serves the command `check`.
//!
//! What the HTTP server and the peers use:
//! - [`pass_records`] stores the dashboard's login passes, and [`route_keys`] checks the idempotency keys of routes.
//! - [`peer_requests`] handles all requests of other nodes, among them the [`questions`] that need no leader.

pub(crate) mod backend;
pub(crate) mod builder;
pub(crate) mod call;
pub(crate) mod causation;
pub(crate) mod cluster_changes;
pub(crate) mod cluster_view;
mod dispatch;
pub(crate) mod durability;
mod features;
#[cfg(test)]
mod fuzz;
mod handle;
pub(crate) mod health;
pub(crate) mod history_types;
pub(crate) mod incidents;
pub(crate) mod inventory;
pub(crate) mod metrics;
pub(crate) mod modules;
mod parts;
pub(crate) mod pass_records;
pub(crate) mod pauses;
pub(crate) mod peer_requests;
pub(crate) mod performance;
pub(crate) mod questions;
pub(crate) mod remote_dispatch;
pub(crate) mod route_keys;
mod scheduling;
mod shutdown;
pub(crate) mod start;
pub(crate) mod unexported;

use std::any::TypeId;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::{Arc, OnceLock};

use catga_config::Settings;
use catga_host::{BoxFuture, Connection, Host, Listener, StopSignals, Task, timeout};
use catga_vocabulary::{
    Command, Contract, Event, Fault, Message, NodeName, Outcome, Position, Query, Registry,
};
use futures_util::future::{Either, select};
use parking_lot::Mutex;

use self::call::in_tx::{self, TxMark};
pub use self::handle::NodeHandle;
use self::health::checks::Checks;
use self::inventory::Inventory;
use self::metrics::Gauges;
use self::modules::ModuleParts;
use self::questions::Responders;
use self::route_keys::RouteRecords;
use self::scheduling::Scheduling;
use crate::applications::Applications;
use crate::base::context::NodeContext;
use crate::base::metrics::Metrics;
use crate::base::reads::Reads;
use crate::command::forward::RemoteHandlers;
use crate::command::peer_effects::PeerEffects;
use crate::command::read_models::Views;
use crate::command::{Commands, Running};
use crate::history::event_lines::PortableEvents;
use crate::leases::Leases;
use crate::maintenance::backups::BackupMaker;
use crate::outside::Dependencies;
use crate::read_models::copies::ViewCopies;
use crate::read_models::indexes::Indexers;
use crate::read_models::projections::Projections;
use crate::read_models::states::DeclaredStates;
use crate::read_models::tables::Tables;
use crate::read_models::tables::watch::TableWatch;
use crate::sagas::operators::outlines::SagaOutline;
use crate::subscribers::Subscriptions;
use crate::{Asking, Client, ClusterView, Limits, OpenListener, Sending, StartFault};

/// A running node, to which commands, queries and events are sent.
///
/// Clones are cheap and refer to the same node. The node runs until [`shutdown`](Self::shutdown), which lets the calls
/// in flight complete. Dropping the last clone also stops the node, but at once.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "account.deposited", stream = Account, key = account)]
/// # struct Deposited { account: u64, cents: u64 }
/// # #[derive(Clone, Default)]
/// # struct Account { cents: u64 }
/// # #[aggregate(name = "account")]
/// # impl Account { fn deposited(&mut self, event: &Deposited) { self.cents += event.cents; } }
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "account.deposit", reply = u64)]
/// # struct Deposit { account: u64, cents: u64 }
/// # struct Bank;
/// # #[service]
/// # impl Bank {
/// #     async fn deposit(&self, cmd: Deposit, tx: &mut Tx) -> Answer<u64> {
/// #         let account = tx.open::<Account>(&cmd.account).await?;
/// #         Ok(account.emit(Deposited { account: cmd.account, cents: cmd.cents })?.cents)
/// #     }
/// # }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> catga::Result<()> {
/// let node = Catga::builder().service(|_| Bank).start().await?;
/// assert_eq!(node.send(Deposit { account: 7, cents: 250 }).key("d-1").await, Ok(250));
/// node.shutdown().await;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Node(pub(crate) Arc<NodeInner>, TxMark);

/// What all clones of a [`Node`] share.
pub(crate) struct NodeInner {
    /// The host, the journal, the limits and the peers, which all features use.
    pub(crate) context: Arc<NodeContext>,
    pub(crate) program: Program,

    // The parts that handle commands and queries.
    /// The handler of each message type.
    pub(crate) registry: Registry,
    /// For each message type, the views that its service reads. A read waits until these views are current.
    pub(crate) views: HashMap<TypeId, Views>,
    /// The views of all services. While all are current, a read need not look up those of its service.
    pub(crate) all_views: Views,
    /// True if a command without a `Tx` may read a projection without a wait, so that `publish` must wait instead.
    pub(crate) has_unwaiting_reader: bool,
    pub(crate) commands: Arc<Commands>,
    /// Runs the commands that peers forward.
    pub(crate) remote_handlers: RemoteHandlers,
    /// Commits the effects that peers send to the leader.
    pub(crate) peer_effects: PeerEffects,

    // The readers of the journal.
    pub(crate) projections: Projections,
    pub(crate) tables: Tables,
    pub(crate) indexers: Indexers,
    /// The aggregates that have indexes, or whose `States` a service has.
    pub(crate) states: Vec<DeclaredStates>,
    /// Takes this node out of service while it cannot write a table that a peer can write.
    pub(crate) table_watch: Arc<TableWatch>,
    /// Makes copies of the stored views, for peers and for backups.
    pub(crate) view_copies: Arc<ViewCopies>,
    pub(crate) subscriptions: Subscriptions,

    // The other features.
    pub(crate) scheduling: Scheduling,
    /// The outside systems that services call under a resilience policy.
    pub(crate) dependencies: Dependencies,
    pub(crate) leases: Leases,
    /// The imports, the exports and the shard of this application.
    pub(crate) applications: Applications,
    pub(crate) backups: Arc<BackupMaker>,

    // The process.
    pub(crate) monitoring: Monitoring,
    pub(crate) serving: Serving,
    /// The background tasks, which end with the node.
    pub(crate) tasks: Mutex<Vec<Task>>,
    /// Set by the start of the node, if it has a data directory.
    pub(crate) data_dir: OnceLock<PathBuf>,
}

/// What the program has declared to its builder. None of it changes while the node runs.
pub(crate) struct Program {
    pub(crate) inventory: Inventory,
    /// The commands whose handlers are on other nodes.
    pub(crate) remote_commands: Vec<&'static str>,
    /// The events that can be imported and exported as JSON lines.
    pub(crate) portable: Option<PortableEvents>,
    pub(crate) modules: Vec<ModuleParts>,
    /// The structure of each saga's function, which the dashboard draws as a diagram.
    pub(crate) outlines: Vec<SagaOutline>,
    /// The settings from the node's configuration; `None` without a configuration.
    pub(crate) settings: Option<Arc<Settings>>,
    pub(crate) has_layers: bool,
    pub(crate) durability: durability::Durability,
}

/// The metrics of a node, and the state of its health checks.
pub(crate) struct Monitoring {
    /// The registry of all metrics.
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) gauges: Gauges,
    pub(crate) checks: Checks,
}

/// What a node and its server pass to each other. A starting node may already need a listener for its peers and a
/// handler for stop signals, so it keeps both until the server takes them over.
pub(crate) struct Serving {
    /// The listener that has been open since the start. It closes with the node, unless a server has taken it over.
    listener: Option<Arc<dyn OpenListener>>,
    /// The signal handler that was used during the start, until a server takes it over.
    signals: Mutex<Option<StopSignals>>,
    /// The URL of the node, which its server sets.
    endpoint: OnceLock<String>,
    responders: Responders,
    routes: RouteRecords,
    has_edge_layers: bool,
}

impl Node {
    pub(crate) fn of(inner: Arc<NodeInner>) -> Self {
        Self(inner, TxMark::NONE)
    }

    /// True if the caller is a handler with a `Tx`, or has got this clone from one.
    #[inline]
    fn is_in_tx(&self) -> bool {
        self.1.is_in_tx()
    }

    /// Sends a command to its handler; await the result for the answer.
    ///
    /// A command sent by a handler is not part of that handler's transaction. A handler with a `Tx` may run again, so
    /// its command is refused unless it has a [key](crate::CallOptions::key). Prefer `tx.send` there.
    #[inline]
    pub fn send<M: Command>(&self, command: M) -> Sending<'_, M> {
        Sending::new(&self.0, command, &self.1)
    }

    /// Sends a query to its handler; await the result for the answer. It sees each acknowledged write, unless it has
    /// another [level](Asking::level).
    #[inline]
    pub fn ask<M: Query>(&self, query: M) -> Asking<'_, M> {
        Asking::new(&self.0, query, &self.1.link)
    }

    /// Publishes an event from outside a transaction. A handler with a `Tx` is refused, and uses `tx.append`.
    ///
    /// An ephemeral event is delivered to the subscribers of this node before this returns. Any other event is appended
    /// to its stream, whatever version the stream has.
    ///
    /// A recorded event is refused with `unreadable` if its aggregate could not fold it, as the cancellation of an
    /// order that does not exist.
    ///
    /// # Errors
    /// When the event was not recorded, or a subscriber of an ephemeral event failed. The other subscribers
    /// get the event nevertheless.
    ///
    /// # Cancel safety
    /// After dropping the future, some subscribers may have got the event, or it may be recorded.
    pub async fn publish<E: Event>(&self, event: E) -> Result<(), Fault> {
        self.0.context.lifecycle.check_call()?;
        if self.is_in_tx() {
            return Err(in_tx::publication(E::NAME, E::EPHEMERAL));
        }

        // If the caller is a handler, count the event as a side effect of that handler. Count it before it is
        // published, since it may take effect even if this future is dropped.
        catga_vocabulary::count_side_effects(1);

        if E::EPHEMERAL {
            let delivered = Reads::unwatched().scope(self.0.registry.publish(&event));
            return delivered.await.map_err(|errors| {
                let reasons: Vec<_> = errors.iter().map(ToString::to_string).collect();
                let message = format!(
                    "{} subscribers of `{}` failed: {}",
                    errors.len(),
                    E::NAME,
                    reasons.join("; ")
                );
                // The other subscribers have handled the event, so the caller must not be told `NotExecuted`.
                Fault::internal(message).with_outcome(Outcome::Unknown)
            });
        }

        self.0.commands.append(&event).await.inspect_err(|fault| {
            if fault.outcome() == Outcome::NotExecuted {
                // The event is certainly not recorded, so it is no side effect after all.
                catga_vocabulary::count_side_effects(-1);
            }
        })?;

        if self.0.has_unwaiting_reader {
            let context = &self.0.context;
            let folded = self.0.projections.reach(context.journal.applied().get());
            // The event is recorded, so a projection that lags is no failure of this call.
            let _ = timeout(&*context.host, context.limits.visible_wait, folded).await;
        }
        Ok(())
    }

    /// Returns a client of the contract `C`, which may be a service.
    pub fn client<C: Contract>(&self) -> Client<C> {
        Client::of(self.clone())
    }

    /// The position up to which this node has applied the journal.
    pub fn position(&self) -> Position {
        self.0.context.position(self.0.context.journal.applied().get())
    }

    /// Waits until this node and its projections have everything that any node has acknowledged before this call. In a
    /// cluster, it costs a round trip to the leader.
    ///
    /// Only a `View` needs this: in an axum handler or a tower layer of the routes, which are refused the read
    /// otherwise, and in a task of the program. Other reads wait by themselves.
    ///
    /// # Errors
    /// When no leader confirms that within `limits.deadline`, a projection lags, or the node is shutting down.
    ///
    /// # Cancel safety
    /// Cancel-safe.
    pub async fn catch_up(&self) -> Result<(), Fault> {
        let context = &self.0.context;
        context.current_journal().await?;
        self.projection_views().reach_applied(context).await?;
        Reads::note_caught_up();
        Ok(())
    }

    /// The name of the node (`NODE_ID`).
    pub fn name(&self) -> NodeName {
        self.0.context.name.clone()
    }

    /// The host that the node runs on.
    pub fn host(&self) -> &Arc<dyn Host> {
        &self.0.context.host
    }

    /// The limits of the node.
    pub fn limits(&self) -> &Limits {
        &self.0.context.limits
    }

    /// The cluster as this node sees it.
    pub fn cluster(&self) -> ClusterView {
        ClusterView::new(self.clone())
    }

    /// The data directory, if the node has one.
    pub fn data_dir(&self) -> Option<&Path> {
        self.0.data_dir.get().map(PathBuf::as_path)
    }

    /// True if a service of this node handles the message `M`, or if `M` is declared [remote](crate::Builder::remote).
    pub fn handles<M: Message>(&self) -> bool {
        self.0.registry.handles(TypeId::of::<M>())
    }

    /// The position up to which this node has applied the journal, and a hash of everything up to there. Nodes with
    /// equal positions have equal hashes.
    pub fn rolling_hash(&self) -> (Position, u64) {
        let (offset, hash) = self.0.context.journal.rolling_hash();
        (self.0.context.position(offset), hash)
    }

    /// Waits until the node has failed permanently, such as after a disk error. A failed node records nothing, so the
    /// process should exit, as [`serve`](../catga/fn.serve.html) does.
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing.
    pub async fn failed(&self) -> Fault {
        // A node is superseded when another process takes its name, or its backups have left its journal behind.
        let superseded = pin!(self.0.commands.ids.superseded.wait());
        match select(superseded, self.0.context.journal.failed()).await {
            Either::Left((fault, _)) => fault.clone(),
            Either::Right((fault, _)) => fault,
        }
    }

    /// True until the node begins to drain its calls for a shutdown.
    pub fn is_running(&self) -> bool {
        self.0.context.lifecycle.is_running()
    }

    /// The settings of the node's configuration; `None` without a configuration.
    #[doc(hidden)]
    pub fn configured_settings(&self) -> Option<&Arc<Settings>> {
        self.0.program.settings.as_ref()
    }

    /// True if the builder of the node, or one of its modules, has an edge layer or a handler layer.
    pub fn has_layers(&self) -> bool {
        self.0.program.has_layers
    }

    /// True if the node accepts the connections of peers.
    pub fn has_peers(&self) -> bool {
        self.0.context.peers.is_some()
    }

    /// The URL of the node, such as `http://localhost:5001`, if it serves HTTP.
    pub fn endpoint(&self) -> Option<&str> {
        self.0.serving.endpoint.get().map(String::as_str)
    }

    /// Sets the URL of the node. Later calls are ignored.
    pub fn set_endpoint(&self, endpoint: impl Into<String>) {
        let endpoint = self.0.serving.endpoint.get_or_init(|| endpoint.into());
        // A balanced node announces its URL to its peers.
        if let Some(balance) = &self.0.commands.balancer.balance {
            balance.directory.set_endpoint(endpoint);
        }
    }

    /// Takes over the handler of stop signals that was used while the node started, if there is one. A signal that has
    /// arrived since the start is not lost.
    pub fn take_signals(&self) -> Option<StopSignals> {
        self.0.serving.signals.lock().take()
    }

    /// Keeps the signal handler of the start for [`take_signals`](Self::take_signals).
    pub(crate) fn keep_signals(&self, signals: StopSignals) {
        *self.0.serving.signals.lock() = Some(signals);
    }

    /// The address of the listener that was opened at startup, unless that listener is only for peers.
    pub fn listening_at(&self) -> Option<SocketAddr> {
        let listener = self.0.serving.listener.as_ref()?;
        listener.is_for_clients().then(|| listener.local_addr())
    }

    /// Takes over the listener that was opened while the node started. Returns `None` if no listener was opened, if it
    /// was taken before, or if the node has stopped.
    ///
    /// # Cancel safety
    /// Dropping the future may close the listener.
    pub async fn take_listener(&self) -> Option<Listener> {
        match &self.0.serving.listener {
            Some(listener) => listener.take().await,
            None => None,
        }
    }

    /// Serves the connection of a peer, which was upgraded from HTTP, until the connection ends. Returns false if the
    /// node has no peers. The future does not keep the node running.
    ///
    /// # Cancel safety
    /// Dropping the future ends the connection.
    pub fn accept_peer(&self, connection: Connection) -> impl Future<Output = bool> + Send + use<> {
        // This is outside the `async` block, so that the future holds no reference to the node.
        let served = self.0.context.peers.as_ref().map(|peers| peers.accept(connection));
        async move {
            match served {
                Some(served) => {
                    served.await;
                    true
                }
                None => false,
            }
        }
    }

    /// Returns the output of a `run` whose reads of projections have seen each acknowledged write.
    ///
    /// `View::read` cannot wait, and a wait before each run would cost a round trip to the leader. So `run` runs first.
    /// Only if it has read a projection does the node catch up, and repeat it if it may have missed a write.
    #[doc(hidden)]
    pub async fn with_current_views<F: Future>(
        &self,
        run: impl Fn() -> F,
    ) -> Result<F::Output, Fault> {
        let context = &self.0.context;
        let applied = context.journal.applied().get();
        let had_folded_all =
            self.0.projections.0.iter().all(|projector| projector.folded.get() >= applied);

        let mut trial = pin!(Reads::Trial.scope(run()));
        let output = trial.as_mut().await;
        if trial.reads() != Reads::TrialWithView || (had_folded_all && !self.has_peers()) {
            return Ok(output);
        }

        let projections = self.projection_views();
        Box::pin(projections.catch_up(context)).await?;
        if had_folded_all && context.journal.applied().get() == applied {
            return Ok(output);
        }
        Ok(Box::pin(Reads::confirmed_on(context).scope(run())).await)
    }

    /// Polls an axum handler or the tower layers of the program, whose reads of a `View` are refused until they have
    /// caught up.
    #[doc(hidden)]
    pub fn in_axum_handler<F: Future>(
        &self,
        handler: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        // The views of such a node are always current, and nothing would exempt its commands from the refusal.
        let reads =
            if self.0.has_unwaiting_reader { Reads::Unconfirmed } else { Reads::AxumHandler };
        reads.scope(handler)
    }

    /// Polls the route within the program's tower layers, to which their refusal of a `View` does not extend.
    #[doc(hidden)]
    pub fn past_tower_layers<F: Future>(route: F) -> impl Future<Output = F::Output> {
        Reads::unwatched().scope(route)
    }

    /// All projections of the node.
    fn projection_views(&self) -> Views {
        Views::new(self.0.projections.0.iter().map(|projector| projector.folded.clone()).collect())
    }

    /// Fails if the node may not acknowledge the commands of a server's clients, since it could lose them.
    #[doc(hidden)]
    pub fn check_durability(&self) -> Result<(), StartFault> {
        self.0.program.durability.check(&*self.0.context.journal)
    }

    /// Shuts down gracefully. Returns true if all calls and deliveries in flight completed. A second call returns at
    /// once. A node with exports first stops serving them, and waits up to `drain_wait` for their running handlers.
    ///
    /// 1. The node rejects new calls, and waits up to [`Limits::drain_wait`](crate::Limits::drain_wait) for the work in
    ///    flight: calls, jobs, saga steps, and deliveries to subscribers with `each = "cluster"`. Those subscribers
    ///    then record their cursors. The jobs, steps and deliveries can still call the node, and in the first half of
    ///    `drain_wait` they can also call its sagas. While the node waits, it still commits the commands of its peers.
    ///    Singletons are dropped at once. The holders of all other leases lose them at the end of this step, and the
    ///    node releases those leases.
    /// 2. A leader transfers its leadership within 5 s.
    /// 3. Deliveries to subscribers with `each = "node"` have the rest of `drain_wait` to complete, and can still call
    ///    the node. If the node has sagas and a data directory, these subscribers begin no new delivery after step 1.
    ///    A node with [scheduled backups](crate::Builder::backup_every) then makes a last one, for up to 15 s, unless
    ///    they have everything. Then the listener for peers closes.
    /// 4. The node writes the cursors of those subscribers, writes the last checkpoints of its projections, and closes
    ///    its tables. Each of the three may take up to 10 s. Finally it closes the journal.
    ///
    /// Code that blocks its thread cannot be stopped. The node stops 5 s later without it, but dropping the runtime of
    /// tokio still waits for that thread: end the process if this returns false.
    ///
    /// # Cancel safety
    /// After dropping the future, the node keeps draining and calls in flight continue.
    pub fn shutdown(&self) -> BoxFuture<'_, bool> {
        // Boxed, so that this crate compiles it, instead of every program.
        Box::pin(shutdown::drain_and_stop(self))
    }
}

impl Running for NodeInner {
    fn commands(&self) -> &Commands {
        &self.commands
    }
}

/// Stops the node at once, without draining.
impl Drop for NodeInner {
    fn drop(&mut self) {
        for task in self.tasks.get_mut() {
            task.abort();
        }
    }
}

catga_vocabulary::debug_struct!(Node, |node| name: node.0.context.name, position: node.position());
