//! Collects the services, layers and options of a node, checks them, and starts it.

mod applications;
pub(super) mod assembly;
mod features;
mod help;
mod module;
mod overrides;
mod shards;
mod start;
mod unused_layers;
mod wiring;

use std::fmt;
use std::sync::Arc;

use catga_core::{
    Contract, Identity, IndexName, Layer, NodeName, PersonCipher, Service, Stack, Subscriber,
    TableBackend,
};
use catga_host::{Host, StopSignals};

use self::assembly::{Assembly, MakeService};
pub use self::help::OPERATOR_PROGRAM;
pub use self::module::Module;
pub use self::overrides::{AnyBackend, Overridable};
use self::unused_layers::UnusedLayers;
pub use self::wiring::Wiring;
use crate::maintenance::backups::BackupSchedule;
use crate::{Backend, Export, Inbox, Limits, Memory, Schedule};

/// Builds and starts a node.
///
/// A layer wraps the services and subscribers that are added after it; the first layer is the outermost. A layer
/// after the last service is the finding `layer-unused`.
/// [`start`](Self::start) reports all configuration errors at once.
pub struct Builder<B = Memory, E = Identity, H = Identity> {
    options: Options,
    backend: B,
    edge: Arc<E>,
    handlers: Arc<H>,
    steps: Vec<Step>,
}

#[derive(Default)]
struct Options {
    name: Option<NodeName>,
    host: Option<Arc<dyn Host>>,
    limits: Limits,
    signals: Option<StopSignals>,
    tables: Option<Arc<dyn TableBackend>>,
    person_cipher: Option<Arc<dyn PersonCipher>>,
    person_ids_are_global: bool,
    saga_id_salt: Option<u64>,
    schedules: Vec<Schedule>,
    change: Option<overrides::Override>,
    is_balanced: bool,
    /// Run after all other steps.
    remote_steps: Vec<Step>,
    inboxes: Vec<Inbox>,
    exports: Vec<Export>,
    has_imports: bool,
    unused_layers: UnusedLayers,
    backups: Option<BackupSchedule>,
    founds_anyway: bool,
}

/// A builder without its types, so that this crate compiles the start of a node, and no program does.
struct Plan {
    options: Options,
    backend: AnyBackend,
    steps: Vec<Step>,
}

const DEFAULT_NAME: &str = "node1";

/// Adds a service or a subscriber when the node starts.
type Step = Box<dyn FnOnce(&mut Assembly) + Send>;

impl Default for Builder {
    fn default() -> Self {
        Self {
            options: Options::default(),
            backend: Memory,
            edge: Arc::new(Identity),
            handlers: Arc::new(Identity),
            steps: Vec::new(),
        }
    }
}

impl<B, E: Layer, H: Layer> Builder<B, E, H> {
    fn with_service<S: Service>(mut self, make: MakeService<S>) -> Self {
        let edge = self.edge.clone();
        let handlers = self.handlers.clone();
        self.options.unused_layers.add_service();
        self.steps.push(Box::new(move |assembly| assembly.add_service(make, edge, handlers)));
        self
    }
}

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Sets the node's name (`NODE_ID`), by default `node1`.
    #[must_use]
    pub fn name(mut self, name: impl Into<Arc<str>>) -> Self {
        self.options.name = Some(NodeName::new(name));
        self
    }

    /// Sets the node's name in place of `node1`, unless the program sets one.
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

    /// Aborts the start when one of these signals comes, so that the program can exit in its own way. Once
    /// started, the node's server handles them.
    ///
    /// Without this, a signal during the start ends the process at once, which is as safe as a crash. PID 1 of a
    /// container receives only the signals that it handles. There the start installs a handler that exits with code 0,
    /// unless the program has its own.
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
        let Self { options, backend: _, edge, handlers, steps } = self;
        Builder { options, backend, edge, handlers, steps }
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

    /// Declares that an id of `Tx::person` is the same person in all tenants. Without it, an id that two tenants use is
    /// the finding `person-id-shared`, unless it has a UUID.
    #[must_use]
    pub fn person_ids_are_global(mut self) -> Self {
        self.options.person_ids_are_global = true;
        self
    }

    /// Sets the salt of `Saga::id` for the sagas that this node begins (`journal.saga_id_salt`). Open sagas keep theirs.
    ///
    /// By default a new journal records a random salt, so that two installations never have the same ids. Zero is no
    /// salt, as in the journals of earlier builds.
    #[must_use]
    pub fn saga_id_salt(mut self, salt: u64) -> Self {
        self.options.saga_id_salt = Some(salt);
        self
    }

    /// Adds an edge layer, which runs once per call on the node that was called.
    pub fn edge<L: Layer>(self, layer: L) -> Builder<B, Stack<Arc<E>, L>, H> {
        let Self { mut options, backend, edge, handlers, steps } = self;
        options.unused_layers.add_edge::<L>();
        let edge = Arc::new(Stack::new(edge, layer));
        Builder { options, backend, edge, handlers, steps }
    }

    /// Adds a handler layer, which wraps each attempt of a handler and each delivery.
    pub fn layer<L: Layer>(self, layer: L) -> Builder<B, E, Stack<Arc<H>, L>> {
        let Self { mut options, backend, edge, handlers, steps } = self;
        options.unused_layers.add_handler_layer::<L>();
        let handlers = Arc::new(Stack::new(handlers, layer));
        Builder { options, backend, edge, handlers, steps }
    }

    /// Adds a service.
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
        let handlers = self.handlers.clone();
        self.options.unused_layers.use_handler_layers();
        self.steps.push(Box::new(move |assembly| {
            let views = assembly.wiring.views.take_views();
            assembly.add_subscriber(subscriber, handlers, views, assembly.subscriptions.all().len())
        }));
        self
    }

    /// Declares that the handlers of this node load the aggregate `A`; see [`Wiring::aggregate`].
    #[must_use]
    pub fn aggregate<A: catga_core::Aggregate>(mut self) -> Self {
        self.steps.push(Box::new(|assembly| assembly.wiring.aggregate::<A>()));
        self
    }

    /// Declares a `Unique` or a [`BlindIndex`](crate::BlindIndex), so that the node notices if a release renames it.
    ///
    /// An index that the journal has and the node does not declare is the finding `index-undeclared`. While that
    /// lasts, a new index of the same sort fails with a fault, since it would be empty. So does an undeclared index,
    /// unless the node declares none at all.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// const EMAILS: catga::Unique = catga::Unique::new("user.email");
    ///
    /// let builder = Catga::builder().index(EMAILS);
    /// ```
    #[must_use]
    pub fn index(mut self, index: impl Into<IndexName>) -> Self {
        let index = index.into();
        self.steps.push(Box::new(move |assembly| assembly.wiring.index(index)));
        self
    }

    /// Requires a handler for each message of the contract `C`.
    #[must_use]
    pub fn requires<C: Contract>(mut self) -> Self {
        self.steps.push(Box::new(|assembly| assembly.wiring.refer_to::<C>()));
        self
    }
}

catga_core::debug_struct!(
    [B: fmt::Debug, E, H] Builder<B, E, H>,
    |it| name: it.options.name, backend: it.backend, limits: it.options.limits
);
