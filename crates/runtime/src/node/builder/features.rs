//! The methods of the [`Builder`] that turn on optional features: separate tenants, portable events, backups, balanced
//! nodes, schedules and singletons. One more method serves the test kit.

use std::sync::Arc;
use std::time::Duration;

use catga_vocabulary::{
    Aggregate, Command, IndexName, Layer, Service, Stream, StreamEvent, StreamName,
};

use super::Builder;
use crate::leases::singleton::Singleton;
use crate::maintenance::backups::BackupSchedule;
use crate::{Backend, Backups, Lease, Node, SagaHook, Schedule, SingletonResult, Wiring};

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// The current backend, so that another backend can build on it.
    #[doc(hidden)]
    pub fn current_backend(&self) -> &B {
        &self.backend
    }

    /// Declares that the program has tenants. Without this, a call with a tenant is refused.
    ///
    /// Each stream, job name, idempotency key, saga and person then belongs to a tenant, and a [list](crate::List) has
    /// only the streams of its tenant. A call that uses the stream of another tenant fails with `denied`. So does a
    /// call without a tenant, until it says for whom it acts. Projections and tables are not separated.
    #[must_use]
    pub fn separate_tenants(mut self) -> Self {
        self.steps.push(Box::new(|assembly| assembly.wiring.tenants.are_separate = true));
        self
    }

    /// Declares that all tenants may use each stream of the aggregate `A`; see
    /// [`separate_tenants`](Self::separate_tenants).
    #[must_use]
    pub fn shared_by_tenants<A: Stream>(mut self) -> Self {
        let category = StreamName::of::<A>("").category().to_owned();
        self.steps.push(Box::new(|assembly| {
            assembly.wiring.tenants.shared.insert(category);
        }));
        self
    }

    /// As [`index`](Self::index), for an index that deliberately mixes values with different numbers of parts, such as
    /// `address` and `(tenant, address)`.
    ///
    /// Any other index refuses a value with another number of parts than its first. The mix is usually a mistake,
    /// since `(tenant, address)` never matches a value that was indexed as `address` alone.
    #[must_use]
    pub fn mixed_index(self, index: impl Into<IndexName>) -> Self {
        self.index(index.into().mixed())
    }

    /// Declares the [aggregate](Self::aggregate) `A`, and lets the program and its operators
    /// [import](Node::import_events) and [export](Node::export_events) its events as JSON lines.
    #[must_use]
    pub fn portable_events<A: Aggregate>(mut self) -> Self {
        self.steps.push(Box::new(|assembly| {
            assembly.portable.get_or_insert_default().types.add_folded::<A>();
        }));
        self.aggregate::<A>()
    }

    /// As [`portable_events`](Self::portable_events), for one type of event that no aggregate folds.
    #[must_use]
    pub fn portable_event<T: StreamEvent>(mut self) -> Self {
        self.steps.push(Box::new(|assembly| {
            assembly.wiring.schemas.add::<T>();
            assembly.portable.get_or_insert_default().types.add::<T>();
        }));
        self
    }

    /// Lets the leader add a backup to `into` at the interval `every`, unless nothing has changed. All backups of the
    /// last day are kept, and of older backups one per day. The settings `backup.every`, `backup.dir` and `backup.keep`
    /// override this option.
    ///
    /// Give all nodes the same directory or bucket, and limit the age of the backups with [`Backups::keep_for`].
    ///
    /// If a backup fails, the node reports the finding `backups-failing`. A node that shuts down makes a last backup.
    ///
    /// The node serves only if its journal continues these backups; see [`found_anyway`](Self::found_anyway). Without a
    /// journal, [`start`](Self::start) waits and logs why, until `into` exists and has no backups. So create the
    /// directory before the first start.
    #[must_use]
    pub fn backup_every(mut self, every: Duration, into: impl Into<Backups>) -> Self {
        self.options.backups = Some(BackupSchedule { into: into.into(), every });
        self
    }

    /// Lets the node serve although its journal does not continue its backups: the journal is new, is an older copy, or
    /// was replaced by a restore. The setting `backup.found_anyway` (`BACKUP_FOUND_ANYWAY`) overrides this option.
    ///
    /// The journal lacks commands and their idempotency keys, so a command that a client retries runs again. Unless the
    /// journal is new, its background work waits for [`Node::resume_restored`].
    ///
    /// Give the option to all nodes. It counts for one start, and again only after a start without it. So an option that
    /// is forgotten in a deployment hides no later loss.
    #[must_use]
    pub fn found_anyway(mut self) -> Self {
        self.options.founds_anyway = true;
        self
    }

    /// Runs handlers on the node that is called, so that the leader only orders their effects. That spreads slow
    /// handlers over all nodes, and costs a second round trip to the leader.
    ///
    /// Nodes on servers such as NATS are always balanced. A Raft cluster may mix balanced and other nodes. A node
    /// without peers is not affected.
    ///
    /// Commands on one busy stream are faster if the leader has their handler, since they then share writes.
    #[must_use]
    pub fn balanced(mut self) -> Self {
        self.options.is_balanced = true;
        self
    }

    /// Declares that other nodes have the handler of the command `M`, and makes this node [balanced](Self::balanced).
    /// This node forwards each call to one of those nodes, and fails over to another. The edge layers that have been
    /// added so far run on this node.
    ///
    /// The handler must take a `Tx` or be a saga. If a service of this node handles `M`, the node uses that
    /// handler instead.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "order.ship")]
    /// # struct ShipOrder {}
    /// let api_node = Catga::builder().remote::<ShipOrder>();
    /// ```
    #[must_use]
    pub fn remote<M: Command>(mut self) -> Self {
        let edge_layers = self.edge_layers.clone();
        self.options.first_wrapped.get_or_insert("Builder::remote");
        self.options
            .late_steps
            .push(Box::new(move |assembly| assembly.add_remote::<M, E>(edge_layers)));
        self.balanced()
    }

    /// Sends a command at each time of a cron expression; see [`Schedule`].
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "books.close")]
    /// # struct CloseBooks {}
    /// let builder = Catga::builder().schedule("close-books", "0 3 * * * Europe/Berlin", || CloseBooks {});
    /// ```
    #[must_use]
    pub fn schedule<C: Command>(
        self,
        name: impl Into<String>,
        cron: &str,
        command: impl Fn() -> C + Send + Sync + 'static,
    ) -> Self {
        self.schedule_with(Schedule::new(name, cron, move |_| command()))
    }

    /// Adds a [`Schedule`]. Use this if the schedule has options, or if its command needs the time at which it is due.
    #[must_use]
    pub fn schedule_with(mut self, schedule: Schedule) -> Self {
        self.options.schedules.push(schedule);
        self
    }

    /// Runs `task` on one node at a time, under the [lease](Node::lease) `name`.
    ///
    /// The future of the task is dropped when the lease is lost or the node drains. If the task fails, panics or
    /// returns, it is started again after a backoff, on any node.
    ///
    /// A running task keeps its node alive, even if the program drops its own [`Node`]. Stop such a node with
    /// [`shutdown`](Node::shutdown).
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # async fn poll(node: &Node, token: u64) -> Result<(), Fault> { Ok(()) }
    /// let builder = Catga::builder().singleton("poller", |node, lease| async move {
    ///     loop {
    ///         poll(&node, lease.token()).await?;
    ///     }
    /// });
    /// ```
    #[must_use]
    pub fn singleton<F: Future<Output = SingletonResult> + Send + 'static>(
        mut self,
        name: &str,
        task: impl Fn(Node, Lease) -> F + Send + Sync + 'static,
    ) -> Self {
        let name = name.trim().to_owned();
        let run = move |node, lease| Box::pin(task(node, lease)) as _;
        let singleton = Singleton { name, run: Box::new(run) };
        self.steps.push(Box::new(|assembly| assembly.singletons.push(singleton)));
        self
    }
}

impl<B, E: Layer, H: Layer> Builder<B, E, H> {
    /// For `catga-testkit`: adds a service to which the test keeps a reference, and lets `hook` inject faults into all
    /// sagas.
    #[doc(hidden)]
    #[must_use]
    pub fn service_under_test<S: Service>(
        mut self,
        make: impl FnOnce(&mut Wiring) -> Arc<S> + Send + 'static,
        hook: Arc<dyn SagaHook>,
    ) -> Self {
        self.steps.push(Box::new(move |assembly| assembly.saga_hook = Some(hook)));
        self.with_service(Box::new(move |wiring| Ok(make(wiring))))
    }
}
