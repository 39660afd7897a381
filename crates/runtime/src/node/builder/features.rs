//! The methods of the [`Builder`] that turn on optional features, such as tenants, backups, schedules, bridges,
//! imports, shards and modules, and those that declare what has changed since former releases.

use std::time::Duration;

use catga_vocabulary::{
    Aggregate, Command, DeclaredContract, IndexName, Layer, Stream, StreamEvent, StreamName,
};

use super::module::{Module, add_module};
use super::shards::add_own_shard;
use super::{Builder, Options};
use crate::applications::start_tasks;
use crate::leases::singleton::Singleton;
use crate::maintenance::backups::BackupSchedule;
use crate::maintenance::open_work::open_for;
use crate::subscribers::Subscription;
use crate::subscribers::bridges::TableIntake;
use crate::subscribers::renames::declarations::{Renamed, RetiredSubscription};
use crate::{
    Backend, Backups, Export, Import, Inbox, Lease, Memory, Node, Outbox, Schedule, SingletonResult,
};

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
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
    /// Give the option to all nodes. It counts for one start, and again only after a start without it. So an option
    /// that is forgotten in a deployment hides no later loss.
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
    /// The shutdown drops the task, so a task that stops its own node must spawn that call.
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

    /// Declares that the program no longer reads the stored events called `name`. Without it, a node does not start if
    /// their type or their aggregate's method is gone.
    ///
    /// Read models and subscribers skip these events. The load of a stream that has one fails as `unreadable`.
    #[must_use]
    pub fn retired_event(mut self, name: &'static str) -> Self {
        self.steps.push(Box::new(move |assembly| {
            assembly.wiring.declared.retired_events.insert(name);
        }));
        self
    }

    /// Declares that the program no longer reads the streams of the aggregate called `name`, so that no other aggregate
    /// is taken for the same one under a new name. The events stay in the journal.
    #[must_use]
    pub fn retired_aggregate(mut self, name: &'static str) -> Self {
        self.steps.push(Box::new(move |assembly| {
            assembly.wiring.declared.retired_aggregates.insert(name);
        }));
        self
    }

    /// For a test with several releases in one executable: takes only the events and aggregates in the Rust module
    /// `path` for those of this program, besides those that the builder names.
    #[doc(hidden)]
    #[must_use]
    pub fn types_of_module(mut self, path: &'static str) -> Self {
        self.steps.push(Box::new(move |assembly| assembly.wiring.declared.module = Some(path)));
        self
    }

    /// Declares that the subscriber, outbox or inbox `name` was called `former`. It continues at the cursor of
    /// `former`, with its dead letters and idempotency keys. After a rollback, `former` takes them back.
    ///
    /// Without this or [`retired_subscriber`](Self::retired_subscriber), the start is refused if a subscriber with a
    /// cursor is gone and a new one takes its events.
    #[must_use]
    pub fn renamed_subscriber(mut self, former: &'static str, name: &'static str) -> Self {
        self.steps.push(Box::new(move |assembly| {
            assembly.subscriptions.declarations.renamed.push(Renamed { former, name });
        }));
        self
    }

    /// Declares that no subscriber, outbox or inbox of this program continues the work of `name`. A new subscriber may
    /// then get events that `name` has processed. The cursor of `name` stays until an operator removes it.
    ///
    /// Balanced nodes may run different programs. If two of them have nothing but subscribers and take the same event,
    /// they look like a rename, so each must name the other's subscriber here.
    #[must_use]
    pub fn retired_subscriber(mut self, name: &'static str) -> Self {
        self.steps.push(Box::new(move |assembly| {
            assembly.subscriptions.declarations.retired.push(name);
        }));
        self
    }

    /// Declares that the subscriber or outbox `subscriber` no longer takes the events that are called `event`.
    ///
    /// Without this, it waits at such an event for a release that takes it, so that a rollback loses none. With this,
    /// its undelivered events of that type become dead letters, or are skipped with `each = "node"`.
    #[must_use]
    pub fn retired_subscription(mut self, subscriber: &'static str, event: &'static str) -> Self {
        self.steps.push(Box::new(move |assembly| {
            let retired = RetiredSubscription { subscriber, event };
            assembly.subscriptions.declarations.retired_subscriptions.push(retired);
        }));
        self
    }

    /// Publishes recorded events to a broker; see [`Outbox`].
    #[must_use]
    pub fn publish(mut self, outbox: Outbox) -> Self {
        self.steps.push(Box::new(|assembly| {
            for event in outbox.messages() {
                assembly.wiring.claim_name(event);
            }
            for event in outbox.messages() {
                assembly.wiring.inventory.event(event.name).readers.insert(("outbox", outbox.name));
            }
            outbox.declare(&mut assembly.wiring.declared);

            outbox.check(&mut assembly.wiring.faults);
            assembly.claim_bridge_name(outbox.name);
            assembly.subscriptions.push(Subscription::of_outbox(outbox, assembly.wiring.people()));
        }));
        self
    }

    /// Turns the messages of a broker into commands; see [`Inbox`].
    #[must_use]
    pub fn take(mut self, mut inbox: Inbox) -> Self {
        // The code that runs an inbox is reached only through this function pointer, so a program without an inbox does
        // not contain that code. `open_for` is passed in because it reads the records of jobs and sagas, on which the
        // code of bridges must not depend.
        inbox.run = Some(|intake| {
            Box::pin(intake.run(|intake, table| {
                let table_intake =
                    TableIntake { intake, table, open_for: |node| Box::pin(open_for(node)) };
                Box::pin(table_intake.run())
            }))
        });
        self.options.inboxes.push(inbox);
        self
    }

    /// Uses the messages and events of another application; see [`Import`]. The edge layers that have been added so far
    /// wrap the direct calls to that application. The node starts even if that application is down.
    #[must_use]
    pub fn import<C: DeclaredContract>(mut self, import: Import<C>) -> Self {
        let edge_layers = self.edge_layers.clone();
        let options = import.options;
        self.options.first_wrapped.get_or_insert("Builder::import");
        self.options.has_imports = true;

        self.steps
            .push(Box::new(move |assembly| assembly.add_imported::<C, E>(options, edge_layers)));
        self
    }

    /// Lets other applications use messages and events of this one; see [`Export`].
    #[must_use]
    pub fn export(mut self, export: Export) -> Self {
        self.options.exports.push(export);
        // `start_tasks` is reached only through this function pointer, so that the linker drops its code from programs
        // without imports and exports.
        self.steps.push(Box::new(|assembly| assembly.applications.start = Some(start_tasks)));
        self
    }

    /// Makes this application the shard `number` of an [import of shards](Import::sharded). The services of this node
    /// handle the messages whose keys belong to this shard. Any other message goes to the shard of its key. An export
    /// must [offer](Export::trusted_shards) the same contract to the other shards.
    ///
    /// Unless this is the only shard, the journal belongs to it for ever. The first start on that journal waits until
    /// shard 0 has confirmed the list of shards, and fails after a minute without that confirmation.
    #[must_use]
    pub fn shard<C: DeclaredContract>(mut self, number: usize, import: Import<C>) -> Self {
        let options = import.options;
        // This step wraps the handlers of the services, so it runs after all services are added.
        self.options
            .late_steps
            .push(Box::new(move |assembly| add_own_shard::<C>(assembly, options, number)));
        self
    }

    /// Adds a named part of the program. The layers that have been added so far wrap the module. A layer that `add`
    /// gives to the module applies only inside the module.
    ///
    /// [`Node::modules`](crate::Node::modules) and the health of the node say which module has a problem.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "books.close")]
    /// # struct CloseBooks {}
    /// # struct Payments;
    /// # #[service]
    /// # impl Payments { async fn close(&self, _cmd: CloseBooks) -> Answer<()> { Ok(()) } }
    /// let builder = Catga::builder().module("payments", |m| {
    ///     m.service(|_| Payments).schedule("close-books", "0 3 * * *", || CloseBooks {})
    /// });
    /// ```
    #[must_use]
    pub fn module<F: Layer, I: Layer>(
        mut self,
        name: &'static str,
        add: impl FnOnce(Module<E, H>) -> Module<F, I>,
    ) -> Self {
        let edge_layers = self.edge_layers.clone();
        let handler_layers = self.handler_layers.clone();
        let empty = Builder {
            options: Options::default(),
            // A module has no backend, so this is only a placeholder.
            backend: Memory,
            edge_layers,
            handler_layers,
            steps: Vec::new(),
        };
        let Module(Builder { options, steps, .. }) = add(Module(empty));

        // The methods of `Module` set only these options.
        self.options.schedules.extend(options.schedules);
        self.options.first_wrapped = self.options.first_wrapped.or(options.first_wrapped);
        self.options.has_layers |= options.has_layers;

        self.steps.push(Box::new(move |assembly| add_module(assembly, name, steps)));
        self
    }
}
