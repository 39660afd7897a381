//! `Node` and its builder: the only layer that programs call. Services and a backend go in; a running node comes out,
//! which hands each call to the layer that owns it.

pub(crate) mod backend;
pub(crate) mod builder;
pub(crate) mod call;
pub(crate) mod causation;
pub(crate) mod cluster_changes;
pub(crate) mod cluster_view;
mod features;
#[cfg(test)]
mod fuzz;
mod handle;
pub(crate) mod health;
pub(crate) mod inventory;
mod jobs;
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
mod shutdown;
mod start;
mod subscribers;

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task;
use std::task::Poll;

use catga_config::Settings;
use catga_core::{
    Answer, Command, Contract, Envelope, Event, Failure, Fault, Message, NodeName, Position, Query,
    ReadLevel, Registry, Request, Slot,
};
use catga_host::{Connection, Host, Listener, StopSignals, Task, timeout};
use futures_util::future::{Either, select};
use parking_lot::Mutex;

pub use self::handle::NodeHandle;
#[allow(deprecated, reason = "programs may still use the old name")]
pub use self::handle::OwnNode;
use self::jobs::Jobs;
use self::metrics::Gauges;
use self::route_keys::RouteRecords;
use crate::applications::{self, shards};
use crate::base::context::{NodeContext, check_incarnation, not_reached};
use crate::base::metrics::Metrics;
use crate::base::status::NodeState;
use crate::command::forward::RemoteHandlers;
use crate::command::peer_effects::PeerEffects;
use crate::command::views::Views;
use crate::command::{Commands, Running};
use crate::history::event_lines;
use crate::leases::Leases;
use crate::maintenance::backups::BackupMaker;
use crate::node::call::future::CallFuture;
use crate::node::health::checks::Checks;
use crate::node::modules::ModuleParts;
use crate::outside::Dependencies;
use crate::sagas::operators::outlines;
use crate::subscribers::Subscriptions;
use crate::views::copies::ViewCopies;
use crate::views::projections::Projections;
use crate::views::tables::Tables;
use crate::views::tables::watch::TableWatch;
use crate::{Asking, Client, ClusterView, Limits, OpenListener, Sending};

/// A running node, to which commands, queries and events are sent.
///
/// Clones are cheap and refer to the same node. It runs until [`shutdown`](Self::shutdown), which lets calls
/// in flight complete, or until the last clone is dropped, which does not.
#[derive(Clone)]
pub struct Node(pub(crate) Arc<NodeInner>);

/// What all clones of a [`Node`] share.
pub(crate) struct NodeInner {
    pub(crate) context: Arc<NodeContext>,
    pub(crate) program: Program,

    // The path of a message.
    /// The handler of each message type.
    pub(crate) registry: Registry,
    /// The views that the service of each message reads.
    pub(crate) views: HashMap<TypeId, Views>,
    pub(crate) commands: Arc<Commands>,
    /// Runs the commands that peers forward.
    pub(crate) remote_handlers: RemoteHandlers,
    pub(crate) peer_effects: PeerEffects,

    // The readers of the journal.
    pub(crate) projections: Projections,
    pub(crate) tables: Tables,
    pub(crate) table_watch: Arc<TableWatch>,
    pub(crate) view_copies: Arc<ViewCopies>,
    pub(crate) subscriptions: Subscriptions,

    // The other features.
    pub(crate) jobs: Jobs,
    pub(crate) dependencies: Dependencies,
    pub(crate) leases: Leases,
    pub(crate) applications: applications::Applications,
    pub(crate) backups: Arc<BackupMaker>,

    // The process.
    pub(crate) monitoring: Monitoring,
    pub(crate) serving: Serving,
    /// The background tasks, which end with the node.
    pub(crate) tasks: Mutex<Vec<Task>>,
    /// Set by the start of the node, if it has a data directory.
    pub(crate) data_dir: OnceLock<PathBuf>,
}

/// What the program has declared to its builder, and the node only looks up.
pub(crate) struct Program {
    pub(crate) inventory: inventory::Inventory,
    /// The commands whose handlers are on other nodes.
    pub(crate) remote_commands: Vec<&'static str>,
    /// The events that can be imported and exported as JSON lines.
    pub(crate) portable: Option<event_lines::PortableEvents>,
    pub(crate) modules: Vec<ModuleParts>,
    pub(crate) outlines: Vec<outlines::SagaOutline>,
    /// The settings of the configuration, if the node has one.
    pub(crate) settings: Option<Arc<Settings>>,
}

/// The metrics of a node, and what its health remembers.
pub(crate) struct Monitoring {
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) gauges: Gauges,
    pub(crate) checks: Checks,
}

/// What a node and its server pass to each other.
pub(crate) struct Serving {
    /// Open since the start of the node; closes with it, unless it is taken.
    pub(crate) listener: Option<Arc<dyn OpenListener>>,
    /// The signal handler that was used during the start of the node.
    pub(crate) signals: Mutex<Option<StopSignals>>,
    /// Set by the server of the node.
    pub(crate) endpoint: OnceLock<String>,
    pub(crate) responder: questions::ResponderSlot,
    pub(crate) routes: RouteRecords,
}

impl Node {
    /// Sends a command to its handler; await the result for the answer.
    ///
    /// A command sent by a handler is not part of that handler's transaction.
    #[inline]
    pub fn send<M: Command>(&self, command: M) -> Sending<'_, M> {
        Sending::new(&self.0, command)
    }

    /// Sends a query to its handler; await the result for the answer.
    #[inline]
    pub fn ask<M: Query>(&self, query: M) -> Asking<'_, M> {
        Asking::new(&self.0, query)
    }

    /// Publishes an event from outside a handler.
    ///
    /// An ephemeral event is delivered to the subscribers of this node before this returns. Any other event is
    /// appended to its stream, at any version.
    ///
    /// # Errors
    /// When the event was not recorded, or a subscriber of an ephemeral event failed. The other subscribers
    /// get the event nevertheless.
    ///
    /// # Cancel safety
    /// After dropping the future, some subscribers may have got the event, or it may be recorded.
    pub async fn publish<E: Event>(&self, event: E) -> Result<(), Fault> {
        self.0.context.lifecycle.check_call()?;
        catga_core::count_side_effects(1);
        catga_core::HandlerScope::note_publication();
        if E::EPHEMERAL {
            return self.0.registry.publish(&event).await.map_err(|errors| {
                let reasons: Vec<_> = errors.iter().map(ToString::to_string).collect();
                Fault::internal(format!(
                    "{} subscribers of `{}` failed: {}",
                    errors.len(),
                    E::NAME,
                    reasons.join("; ")
                ))
                .with_outcome(catga_core::Outcome::Unknown)
            });
        }
        self.0.commands.append(&event).await.inspect_err(|fault| {
            if fault.outcome() == catga_core::Outcome::NotExecuted {
                catga_core::count_side_effects(-1);
            }
        })
    }

    /// Returns a client of the contract `C`, which may be a service.
    pub fn client<C: Contract>(&self) -> Client<C> {
        Client::of(self.clone())
    }

    /// The position up to which this node has applied the journal.
    pub fn position(&self) -> Position {
        self.0.context.position(self.0.context.journal.applied().get())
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

    /// The URL of the node, such as `http://localhost:5001`, if it serves HTTP.
    pub fn endpoint(&self) -> Option<&str> {
        self.0.serving.endpoint.get().map(String::as_str)
    }

    /// Sets the URL of the node. Later calls are ignored.
    pub fn set_endpoint(&self, endpoint: impl Into<String>) {
        let endpoint = self.0.serving.endpoint.get_or_init(|| endpoint.into());
        if let Some(balance) = &self.0.commands.balancer.balance {
            balance.directory.set_endpoint(endpoint);
        }
    }

    /// The data directory, if the node has one.
    pub fn data_dir(&self) -> Option<&Path> {
        self.0.data_dir.get().map(PathBuf::as_path)
    }

    /// True if a service of this node handles the message `M`, or it is declared
    /// [remote](crate::Builder::remote).
    pub fn handles<M: Message>(&self) -> bool {
        self.0.registry.handles(TypeId::of::<M>())
    }

    /// Takes over the signal handler of the start, if there is one. No signal gets lost.
    pub fn take_signals(&self) -> Option<StopSignals> {
        self.0.serving.signals.lock().take()
    }

    pub(crate) fn keep_signals(&self, signals: StopSignals) {
        *self.0.serving.signals.lock() = Some(signals);
    }

    /// The rolling hash of everything that is applied, with its position. Nodes with equal positions have equal
    /// hashes.
    pub fn rolling_hash(&self) -> (Position, u64) {
        let (offset, hash) = self.0.context.journal.rolling_hash();
        (self.0.context.position(offset), hash)
    }

    /// Ready when the node has failed permanently, such as after a disk error. It records nothing then, and the
    /// process should exit, as [`serve`](../catga/fn.serve.html) does.
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing.
    pub async fn failed(&self) -> Fault {
        let superseded = std::pin::pin!(self.0.commands.ids.superseded.wait());
        match select(self.0.context.journal.failed(), superseded).await {
            Either::Left((fault, _)) => fault,
            Either::Right((fault, _)) => fault.clone(),
        }
    }

    /// True until the node drains.
    pub fn is_running(&self) -> bool {
        self.0.context.lifecycle.is_running()
    }

    /// Serves the connection of a peer, which was upgraded from HTTP, until it ends. Returns false if the node
    /// has no peers. The future does not keep the node running.
    ///
    /// # Cancel safety
    /// Dropping the future ends the connection.
    pub fn accept_peer(&self, connection: Connection) -> impl Future<Output = bool> + Send + use<> {
        let served = self.0.commands.node.peers.as_ref().map(|peers| peers.accept(connection));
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

    /// The address of the listener that was opened at startup, unless it is only for peers.
    pub fn listening_at(&self) -> Option<SocketAddr> {
        self.0.serving.listener.as_ref().filter(|it| it.is_for_clients()).map(|it| it.local_addr())
    }

    /// Takes over the listener that was opened while the node started. None if there is none, it was taken
    /// before or the node has stopped.
    ///
    /// # Cancel safety
    /// Dropping the future may close the listener.
    pub async fn take_listener(&self) -> Option<Listener> {
        match &self.0.serving.listener {
            Some(listener) => listener.take().await,
            None => None,
        }
    }

    /// The settings of the node's configuration; none without a configuration.
    #[doc(hidden)]
    pub fn configured_settings(&self) -> Option<&Arc<Settings>> {
        self.0.program.settings.as_ref()
    }

    /// True if the node accepts the connections of peers.
    pub fn has_peers(&self) -> bool {
        self.0.commands.node.peers.is_some()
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

catga_core::debug_struct!(Node, |it| name: it.0.context.name, position: it.position());

impl NodeInner {
    /// Starts a call in `slot`.
    #[inline]
    pub(crate) fn start<'a, M: Request>(
        &'a self,
        message: M,
        envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        if self.context.lifecycle.is_running() {
            self.registry.start(message, envelope, slot, cx)
        } else {
            self.start_in_shutdown(message, envelope, slot, cx)
        }
    }

    /// Apart from [`start`](Self::start), so that a running node keeps no arguments across the check.
    #[cold]
    #[inline(never)]
    fn start_in_shutdown<'a, M: Request>(
        &'a self,
        message: M,
        envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        match self.context.lifecycle.check_call() {
            Ok(()) => self.registry.start(message, envelope, slot, cx),
            Err(fault) => Poll::Ready(Err(Failure::Fault(fault))),
        }
    }

    /// Handles a read once this node has reached the position that the caller has seen. A linearizable read also waits
    /// for all acknowledged writes.
    pub(crate) async fn read<M: Request>(
        &self,
        message: M,
        mut envelope: Option<Box<Envelope>>,
        level: ReadLevel,
    ) -> Answer<M::Reply, M::Error> {
        let level = self.own_level(&message, &mut envelope, level);
        self.wait_for_level(TypeId::of::<M>(), envelope.as_deref(), level).await?;
        CallFuture::new(self, message, envelope).await
    }

    /// The part of `level` that this node must reach, and not another application.
    fn own_level(
        &self,
        message: &dyn Any,
        envelope: &mut Option<Box<Envelope>>,
        level: ReadLevel,
    ) -> ReadLevel {
        let shard = self.applications.shard.as_ref();
        if self.applications.imported.contains(&(*message).type_id())
            || shard.is_some_and(|own| {
                own.passes_on(message, envelope.as_ref().and_then(|it| it.shard))
            })
        {
            return applications::pass_level(envelope.get_or_insert_default(), level);
        }
        match shard.and(envelope.as_mut()) {
            Some(envelope) => {
                shards::read_level(envelope, level, self.context.journal.incarnation())
            }
            None => level,
        }
    }

    /// Not generic, so that a program has one copy for all its messages.
    async fn wait_for_level(
        &self,
        message: TypeId,
        envelope: Option<&Envelope>,
        level: ReadLevel,
    ) -> Result<(), Fault> {
        let context = envelope.map(|envelope| &envelope.context);
        let limit = context
            .and_then(|context| context.deadline)
            .unwrap_or(self.context.limits.deadline)
            .min(self.context.limits.deadline);
        let mut wanted = context.and_then(|context| context.after);
        if let Some(seen) = wanted {
            check_incarnation(&*self.context.journal, seen)?;
        }
        if level == ReadLevel::Linearizable {
            let head = self.context.confirmed_head(limit).await?;
            wanted = Some(wanted.map_or(head, |seen| seen.max(head)));
        }
        if let Some(position) = wanted {
            let views = self.views.get(&message);
            let reached = async {
                self.context.journal.applied().reach(position.offset).await;
                if let Some(views) = views {
                    views.reach(position.offset).await;
                }
            };
            timeout(&*self.context.host, limit.min(self.context.limits.visible_wait), reached)
                .await
                .map_err(|_| not_reached(&format!("position {position}")))?;
        }
        Ok(())
    }

    pub(crate) fn state(&self) -> NodeState {
        if self.context.lifecycle.is_running() { NodeState::Follower } else { NodeState::Draining }
    }
}
