//! [`Builder`], with which a program declares its services, layers and options, and then starts its node.
//!
//! No service is constructed before the node starts. Each builder method either sets an option, or queues a
//! [`BuildStep`]. The start runs these steps in order on an [`Assembly`], which collects the handlers and all
//! configuration errors. The journal is opened only if there is no such error.
//!
//! This file has the most common methods, and [`features`] those of the optional features.
//!
//! What happens at the start:
//! - [`start`] runs the steps and opens the journal, unless [`help`] finds an argument such as `--help`.
//! - [`overrides`] applies the configuration, which may replace the backend through [`any_backend`].
//! - [`assembly`] collects what the steps add, and [`wiring`] gives each service its dependencies.
//! - [`applications`] adds the imports and exports, [`shards`] the routing to shards, and [`module`] a named group of
//!   services.

mod any_backend;
mod applications;
pub(super) mod assembly;
mod features;
mod help;
mod module;
mod overrides;
mod shards;
mod start;
mod wiring;

use std::any::type_name;
use std::fmt;
use std::sync::Arc;

use catga_host::{Host, StopSignals};
use catga_journal::Survives;
use catga_vocabulary::{
    Contract, Identity, IndexName, Layer, NodeName, PersonCipher, Service, Stack, Subscriber,
    TableBackend,
};

pub use self::any_backend::AnyBackend;
use self::assembly::{Assembly, MakeService};
pub use self::help::OPERATOR_PROGRAM;
pub use self::module::Module;
use self::overrides::ConfigOverride;
pub use self::overrides::Overridable;
pub use self::start::{CHECK_VARIABLE, Checker};
pub use self::wiring::Wiring;
use crate::maintenance::backups::BackupSchedule;
use crate::{Backend, Export, Inbox, Limits, Memory, SagaHook, Schedule, StartFault};

/// Builds and starts a node.
///
/// Add the layers first; the first one is the outermost. A layer after a service, a subscriber or an import prevents the
/// start, since it would not guard them. To wrap only some services, put them into a [module](Self::module).
///
/// [`start`](Self::start) reports all configuration errors at once.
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
/// let node = Catga::builder().name("node2").service(|_| Bank).start().await?;
/// assert!(node.handles::<Deposit>());
/// # Ok(())
/// # }
/// ```
pub struct Builder<B = Memory, E = Identity, H = Identity> {
    options: Options,
    backend: B,
    /// The edge layers that have been added so far. They run once per call, on the node that was called.
    edge_layers: Arc<E>,
    /// The handler layers that have been added so far. They wrap each attempt of a handler and each delivery.
    handler_layers: Arc<H>,
    /// The queued steps, in the order in which the builder's methods were called.
    steps: Vec<BuildStep>,
}

/// What the methods of the builder have set. Most fields are documented at the method with the same name.
#[derive(Default)]
struct Options {
    name: Option<NodeName>,
    host: Option<Arc<dyn Host>>,
    limits: Limits,
    signals: Option<StopSignals>,
    tables: Option<Arc<dyn TableBackend>>,
    /// Set by [`Builder::personal_data`].
    person_cipher: Option<Arc<dyn PersonCipher>>,
    person_ids_are_global: bool,
    saga_id_salt: Option<u64>,
    durability_min: Option<Survives>,
    schedules: Vec<Schedule>,
    /// Applies the configuration at the start; `None` if the program has no configuration.
    config_override: Option<ConfigOverride>,
    is_balanced: bool,
    /// The steps of [`Builder::remote`] and [`Builder::shard`]. They must know all handlers of the node, so they run
    /// after all other steps.
    late_steps: Vec<BuildStep>,
    inboxes: Vec<Inbox>,
    exports: Vec<Export>,
    /// True if [`Builder::import`] was called. The configuration needs to know this before any step has run.
    has_imports: bool,
    /// The name of the first service, subscriber or import. A layer that is added from then on would not wrap it.
    first_wrapped: Option<&'static str>,
    /// True if the builder or one of its modules has a layer.
    has_layers: bool,
    /// Set by [`Builder::backup_every`].
    backups: Option<BackupSchedule>,
    /// The backups that the journal must continue: those of the schedule, or else those of the settings.
    continued_backups: Option<crate::Backups>,
    /// Set by [`Builder::found_anyway`].
    founds_anyway: bool,
    /// Set by [`Builder::checked_by`].
    checker: Option<Checker>,
    /// Set by [`Builder::try_start`].
    is_trial: bool,
}

/// A [`Builder`] without its type parameters. The start of a node is written for this type, so that it is compiled once
/// in this crate, and not again in each program.
struct UntypedBuilder {
    options: Options,
    backend: AnyBackend,
    steps: Vec<BuildStep>,
}

/// The node's name, unless the program or the configuration sets another.
const DEFAULT_NAME: &str = "node1";

/// The deferred work of one call of the builder, such as constructing a service. It runs when the node starts.
type BuildStep = Box<dyn FnOnce(&mut Assembly) + Send>;

impl Default for Builder {
    fn default() -> Self {
        Self {
            options: Options::default(),
            backend: Memory,
            edge_layers: Arc::new(Identity),
            handler_layers: Arc::new(Identity),
            steps: Vec::new(),
        }
    }
}

impl<B, E: Layer, H: Layer> Builder<B, E, H> {
    /// Queues the step that constructs a service, and wraps it in the layers that have been added so far.
    fn with_service<S: Service>(mut self, make: MakeService<S>) -> Self {
        let edge_layers = self.edge_layers.clone();
        let handler_layers = self.handler_layers.clone();
        self.options.first_wrapped.get_or_insert(type_name::<S>());
        self.steps.push(Box::new(move |assembly| {
            assembly.add_service(make, edge_layers, handler_layers)
        }));
        self
    }

    /// Notes that the layer `L` is added. That prevents the start if it comes too late to wrap everything.
    fn note_layer<L>(&mut self) {
        self.options.has_layers = true;
        if let Some(missed) = self.options.first_wrapped {
            let fault = StartFault::LateLayer { layer: type_name::<L>(), missed };
            self.steps.push(Box::new(move |assembly| assembly.wiring.faults.push(fault)));
        }
    }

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

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Sets the node's name (`NODE_ID`), by default `node1`.
    #[must_use]
    pub fn name(mut self, name: impl Into<Arc<str>>) -> Self {
        self.options.name = Some(NodeName::new(name));
        self
    }

    /// Replaces the default name `node1`. A call of [`name`](Self::name), before or after this one, takes precedence.
    #[must_use]
    pub fn default_name(mut self, name: impl Into<Arc<str>>) -> Self {
        self.options.name.get_or_insert_with(|| NodeName::new(name));
        self
    }

    /// Sets the limits of the node.
    #[must_use]
    pub fn limits(mut self, limits: Limits) -> Self {
        self.options.limits = limits;
        self
    }

    /// Sets the host, by default the current tokio runtime.
    #[must_use]
    pub fn host(mut self, host: Arc<dyn Host>) -> Self {
        self.options.host = Some(host);
        self
    }

    /// Aborts the start when one of these signals arrives, so that the program can exit in its own way. Once the node
    /// has started, its server handles the signals.
    ///
    /// Without this option, a signal during the start ends the process at once, which is as safe as a crash. PID 1 of a
    /// container receives only the signals that it handles. In such a process the start therefore installs a handler
    /// that exits with code 0, unless the program has installed a handler itself.
    ///
    /// ```no_run
    /// # async fn example(builder: catga_runtime::Builder) -> Result<(), Box<dyn std::error::Error>> {
    /// use catga_host::StopSignals;
    ///
    /// match builder.signals(StopSignals::listen()?).start().await {
    ///     Err(error) if error.is_stopped() => println!("stopped before it had started"),
    ///     started => drop(started?),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn signals(mut self, signals: StopSignals) -> Self {
        self.options.signals = Some(signals);
        self
    }

    /// Sets the backend, by default [`Memory`].
    pub fn backend<C: Backend>(self, backend: C) -> Builder<C, E, H> {
        let Self { options, backend: _, edge_layers, handler_layers, steps } = self;
        Builder { options, backend, edge_layers, handler_layers, steps }
    }

    /// Sets the database in which the node stores its tables. With the feature `sqlite` of `catga` this is SQLite by
    /// default, with a file for each table in the data directory.
    #[must_use]
    pub fn tables(mut self, tables: impl TableBackend) -> Self {
        self.options.tables = Some(Arc::new(tables));
        self
    }

    /// Sets the cipher for personal data, such as the `RootKeys` of `catga` with the feature `personal`.
    #[must_use]
    pub fn personal_data(mut self, cipher: impl PersonCipher) -> Self {
        self.options.person_cipher = Some(Arc::new(cipher));
        self
    }

    /// Declares that an id passed to `Tx::person` means the same person in all tenants.
    ///
    /// Without this, each tenant has its own people.
    #[must_use]
    pub fn person_ids_are_global(mut self) -> Self {
        self.options.person_ids_are_global = true;
        self
    }

    /// Derives `Saga::id` from `salt` in place of the journal's secret, for the sagas that this node begins
    /// (`journal.saga_id_salt`). Zero means no salt. An open saga keeps its ids.
    ///
    /// Journals with the same salt have the same ids, and a caller may be able to compute them. The journal does not
    /// record the salt, so make a backup after a change: a restored saga that begins again could get other ids.
    #[must_use]
    pub fn saga_id_salt(mut self, salt: u64) -> Self {
        self.options.saga_id_salt = Some(salt);
        self
    }

    /// Sets what a commit must survive (`node.durability_min`). The node does not serve on a journal that offers less.
    ///
    /// The default is [`Survives::PowerLoss`]. In a debug build that cargo has started, such as a test, it is
    /// [`Survives::Nothing`].
    #[must_use]
    pub fn durability_min(mut self, survives: Survives) -> Self {
        self.options.durability_min = Some(survives);
        self
    }

    /// Adds an edge layer, which runs once per call on the node that was called. Jobs and saga steps skip it.
    pub fn edge<L: Layer>(mut self, layer: L) -> Builder<B, Stack<Arc<E>, L>, H> {
        self.note_layer::<L>();
        self.steps.push(Box::new(|assembly| assembly.has_edge_layers = true));
        let Self { options, backend, edge_layers, handler_layers, steps } = self;
        let edge_layers = Arc::new(Stack::new(edge_layers, layer));
        Builder { options, backend, edge_layers, handler_layers, steps }
    }

    /// Adds a handler layer, which wraps each attempt of a handler and each delivery.
    pub fn layer<L: Layer>(mut self, layer: L) -> Builder<B, E, Stack<Arc<H>, L>> {
        self.note_layer::<L>();
        let Self { options, backend, edge_layers, handler_layers, steps } = self;
        let handler_layers = Arc::new(Stack::new(handler_layers, layer));
        Builder { options, backend, edge_layers, handler_layers, steps }
    }

    /// Adds a service. `make` constructs the service when the node starts, and takes its dependencies from the
    /// [`Wiring`].
    #[must_use]
    pub fn service<S: Service>(self, make: impl FnOnce(&mut Wiring) -> S + Send + 'static) -> Self {
        self.with_service(Box::new(move |wiring| Ok(Arc::new(make(wiring)))))
    }

    /// Adds a service with a fallible constructor. If it fails, the node does not start.
    #[must_use]
    pub fn try_service<S: Service, X: fmt::Display>(
        self,
        make: impl FnOnce(&mut Wiring) -> Result<S, X> + Send + 'static,
    ) -> Self {
        self.with_service(Box::new(move |wiring| {
            make(wiring).map(Arc::new).map_err(|error| error.to_string())
        }))
    }

    /// Adds a subscriber that belongs to no service.
    #[must_use]
    pub fn subscriber<T: Subscriber>(mut self, subscriber: T) -> Self {
        let handler_layers = self.handler_layers.clone();
        self.options.first_wrapped.get_or_insert(type_name::<T>());
        self.steps.push(Box::new(move |assembly| {
            let views = assembly.wiring.reach.take_views();
            // Subscriber methods with the same name share a subscription only within one service. This subscriber has
            // no service, so pass an index that excludes all earlier subscriptions.
            let first_of_service = assembly.subscriptions.all().len();
            assembly.add_subscriber(subscriber, handler_layers, views, first_of_service);
        }));
        self
    }

    /// Declares that the handlers of this node load the aggregate `A`; see [`Wiring::aggregate`].
    #[must_use]
    pub fn aggregate<A: catga_vocabulary::Aggregate>(mut self) -> Self {
        self.steps.push(Box::new(|assembly| assembly.wiring.aggregate::<A>()));
        self
    }

    /// Declares a `Unique` or a [`BlindIndex`](crate::BlindIndex), so that the node notices if a release renames it.
    ///
    /// A new index is refused while the journal has one of the same sort (unique or blind) that the node does not
    /// declare. The new index may be the old one under another name, and it would start out empty. So keep the
    /// declaration of an index that the program no longer uses. Declare your indexes once you have two of a sort.
    ///
    /// If the values change their form, as from an address to its hash, they need a new index. Declare both, and fill
    /// the new one before you rely on it. The node notices only another number of parts.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// const EMAILS: catga::Unique = catga::Unique::new("user.email");
    ///
    /// let builder = Catga::builder().index(EMAILS);
    /// ```
    ///
    /// Each balanced node must declare all indexes. After a module has moved out, both applications must declare all
    /// indexes of the monolith. If dozens of indexes are new at once, their first uses may fail with `contention`.
    #[must_use]
    pub fn index(mut self, index: impl Into<IndexName>) -> Self {
        let index = index.into();
        self.steps.push(Box::new(move |assembly| assembly.wiring.index(index)));
        self
    }

    /// Requires a handler for each message of the contract `C`. If a handler is missing, the node does not start.
    #[must_use]
    pub fn requires<C: Contract>(mut self) -> Self {
        self.steps.push(Box::new(|assembly| assembly.wiring.refer_to::<C>()));
        self
    }

    /// The current backend, so that another backend can build on it.
    #[doc(hidden)]
    pub fn current_backend(&self) -> &B {
        &self.backend
    }
}

catga_vocabulary::debug_struct!(
    [B: fmt::Debug, E, H] Builder<B, E, H>,
    |builder| name: builder.options.name, backend: builder.backend, limits: builder.options.limits
);
