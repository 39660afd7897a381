//! The options of the builder for tenants, balanced nodes, bridges, schedules, backups, singletons and tests.

use std::sync::Arc;
use std::time::Duration;

use catga_core::{Aggregate, Command, IndexName, Layer, Service, Stream, StreamEvent, StreamName};

use super::Builder;
use super::assembly::Assembly;
use crate::leases::singleton::Singleton;
use crate::maintenance::backups::BackupSchedule;
use crate::maintenance::open_work::open_for;
use crate::subscribers::Subscription;
use crate::subscribers::bridges::TableIntake;
use crate::{
    Backend, Backups, Inbox, Lease, Node, Outbox, SagaHook, Schedule, SingletonResult, StartFault,
    Wiring,
};

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// The current backend, so that another backend can build on it.
    #[doc(hidden)]
    pub fn current_backend(&self) -> &B {
        &self.backend
    }

    /// Refuses a call of one tenant that reads or writes a stream which another tenant began, with the fault `denied`.
    /// Without this option, the call succeeds and is the finding `stream-shared`.
    ///
    /// A call without a tenant may use all streams, and all tenants may use those that it begins. Views and tables are
    /// not separated.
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
        self.steps.push(Box::new(|assembly| _ = assembly.wiring.tenants.shared.insert(category)));
        self
    }

    /// As [`index`](Self::index), for one whose values differ in their number of parts on purpose. Otherwise a node
    /// reports `index-mixed` for `(tenant, address)` in an index of addresses, since it matches none of them.
    #[must_use]
    pub fn mixed_index(self, index: impl Into<IndexName>) -> Self {
        self.index(index.into().mixed())
    }

    /// Declares the [aggregate](Self::aggregate) `A`, and lets the program and its operators
    /// [import](Node::import_events) and [export](Node::export_events) its events as JSON lines.
    #[must_use]
    pub fn portable_events<A: Aggregate>(mut self) -> Self {
        self.steps.push(Box::new(|it| it.portable.get_or_insert_default().types.add_folded::<A>()));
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

    /// Lets the leader add a backup to `into` at this interval, unless nothing has changed. It keeps each backup for a
    /// day, and then one a day. The settings `backup.every`, `backup.dir` and `backup.keep` override this.
    ///
    /// Give all nodes the same directory or bucket, and limit the age of the backups with [`Backups::keep_for`]. A
    /// failure is the finding `backups-failing`. So is a directory that has only backups of other journals, until
    /// [`Node::backup`] has added one of this journal.
    ///
    /// If `into` has backups and no node has data, [`start`](Self::start) waits for ever and logs why; see
    /// [`found_anyway`](Self::found_anyway).
    #[must_use]
    pub fn backup_every(mut self, every: Duration, into: impl Into<Backups>) -> Self {
        self.options.backups = Some(BackupSchedule { into: into.into(), every });
        self
    }

    /// Lets nodes without data found an empty journal, although their [schedule](Self::backup_every) finds backups or
    /// cannot read its store. The setting `backup.found_anyway` (`BACKUP_FOUND_ANYWAY`) overrides this.
    ///
    /// Such a journal knows no earlier idempotency key, so a command that a client retries runs again. Give the option
    /// to all nodes for one start. While it is set, a node with a schedule has the finding `founds-anyway`, since the
    /// next loss of all disks would go unnoticed.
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
    #[must_use]
    pub fn balanced(mut self) -> Self {
        self.options.is_balanced = true;
        self
    }

    /// Declares that other nodes have the handler of the command `M`, and makes this node [balanced](Self::balanced).
    /// The node forwards each call to one of them, and fails over to another. The edge layers that were added before
    /// run on this node.
    ///
    /// The handler must take a `Tx` or be a saga. If a service of this node handles `M`, this has no effect.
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
        let edge = self.edge.clone();
        self.options.unused_layers.use_edge();
        self.options.remote_steps.push(Box::new(move |assembly| assembly.add_remote::<M, E>(edge)));
        self.balanced()
    }

    /// Publishes recorded events to a broker; see [`Outbox`].
    #[must_use]
    pub fn publish(mut self, outbox: Outbox) -> Self {
        self.steps.push(Box::new(|assembly| {
            outbox.messages().for_each(|message| assembly.wiring.claim_name(message));
            for event in outbox.messages() {
                assembly.wiring.inventory.event(event.name).readers.insert(("outbox", outbox.name));
            }
            outbox.declare(&mut assembly.wiring.name_collisions);
            outbox.check(&mut assembly.wiring.faults);
            assembly.claim_bridge(outbox.name);
            assembly.subscriptions.push(Subscription::of_outbox(outbox, assembly.wiring.people()));
        }));
        self
    }

    /// Turns the messages of a broker into commands; see [`Inbox`].
    #[must_use]
    pub fn take(mut self, mut inbox: Inbox) -> Self {
        inbox.run = Some(|intake| {
            Box::pin(intake.run(|intake, table| {
                Box::pin(
                    TableIntake { intake, table, open_for: |node| Box::pin(open_for(node)) }.run(),
                )
            }))
        });
        self.options.inboxes.push(inbox);
        self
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

    /// Adds a [`Schedule`] that has options, or whose command needs the time of the occurrence.
    #[must_use]
    pub fn schedule_with(mut self, schedule: Schedule) -> Self {
        self.options.schedules.push(schedule);
        self
    }

    /// Runs `task` on one node at a time, under the [lease](Node::lease) `name`.
    ///
    /// Its future is dropped when the lease is lost or the node drains. If it fails, panics or returns, it is started
    /// again after a backoff, on any node. While it runs, it keeps its node running, so end that with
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
        let (name, run) =
            (name.trim().to_owned(), move |node, lease| Box::pin(task(node, lease)) as _);
        let singleton = Singleton { name, run: Box::new(run) };
        self.steps.push(Box::new(|assembly| assembly.singletons.push(singleton)));
        self
    }
}

impl<B, E: Layer, H: Layer> Builder<B, E, H> {
    /// For `catga-testkit`: adds a service that the test keeps, and lets `hook` inject faults into all sagas.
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

impl Assembly {
    /// Called once all services are added.
    pub(super) fn add_inbox(&mut self, inbox: Inbox) {
        inbox.messages().for_each(|message| self.wiring.claim_name(message));
        inbox.check(&mut self.wiring.faults, &self.catalog);
        self.claim_bridge(inbox.name);
        self.subscriptions.push(Subscription::of_inbox(inbox));
    }

    fn claim_bridge(&mut self, name: &'static str) {
        if name.trim().is_empty() {
            let reason = "it needs a name, under which the journal stores its progress".to_owned();
            self.wiring.faults.push(StartFault::Bridge { name, reason });
        }
        self.claim_subscriber(name);
    }
}
