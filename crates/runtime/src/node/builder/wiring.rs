//! [`Wiring`], from which the constructor of a service takes its dependencies: views, tables, clients and handles.
//!
//! One wiring serves all services of a node, one after the other. It creates each projection and each table once, and
//! notes which service has asked for which. It also collects the declared messages and events, and all configuration
//! errors of the start.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

use catga_journal::Watermark;
use catga_vocabulary::{
    Aggregate, Contract, ContractList, IndexName, Message, Projection, Table, TableBackend,
    TableProjection, TxLink, TypeMap, View, ViewCell, ViewId,
};

use crate::base::late::Late;
use crate::base::message_type::MessageType;
use crate::base::reads::check_view_read;
use crate::base::tenant_rules::TenantRules;
use crate::command::Running;
use crate::command::read_models::{AllViews, DeclaredEvents, KnownView, ViewReach, Views};
use crate::command::releases::EventSchemas;
use crate::command::releases::catalog::Declared;
use crate::node::NodeInner;
use crate::node::inventory::Inventory;
use crate::outside::Dependencies;
use crate::read_models::indexes::{Indexer, Indexers};
use crate::read_models::projections::Projector;
use crate::read_models::states::DeclaredStates;
use crate::read_models::tables::{TableReader, TableState};
use crate::{Client, ImportHandle, NodeHandle, Outside, People, StartFault, States};

/// Gives a service its dependencies while it is built: views of projections, tables, and clients of other
/// services.
///
/// The node folds each projection once, for all services that read it.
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
/// # #[derive(Debug, Default, Serialize, Deserialize)]
/// # struct Total { cents: u64 }
/// # #[projection(name = "total")]
/// # impl Total { fn deposited(&mut self, event: &Deposited) { self.cents += event.cents; } }
/// # use catga::States;
/// # #[derive(Query, Serialize, Deserialize)]
/// # #[query(name = "total.get", reply = u64)]
/// # struct GetTotal {}
/// # #[service]
/// # impl Reports {
/// #     async fn total(&self, _query: GetTotal) -> Answer<u64> { Ok(self.total.read(|total| total.cents)?) }
/// # }
/// struct Reports { accounts: States<Account>, total: View<Total> }
///
/// let builder = Catga::builder()
///     .service(|wiring| Reports { accounts: wiring.states(), total: wiring.projection() });
/// ```
pub struct Wiring {
    /// The state of each projection and table, keyed by its type. All services that ask for the same type share it.
    shared_views: TypeMap,
    /// One for each projection. A projector folds the events of the journal into the view.
    pub(crate) projectors: Vec<Projector>,
    pub(crate) tables: Vec<Arc<TableState>>,
    /// One for each declared aggregate that has indexes.
    pub(crate) indexers: Indexers,
    /// Lets the indexers take turns with their second generations, so that the disk needs room for only one.
    refold_turn: Arc<tokio::sync::Mutex<()>>,
    /// The aggregates that have indexes, or whose [`States`] a service has.
    pub(crate) states: Vec<DeclaredStates>,
    /// Stores the tables; `None` if the program has chosen no database.
    pub(crate) table_backend: Option<Arc<dyn TableBackend>>,
    /// The external systems that services call through an [`Outside`].
    pub(crate) dependencies: Dependencies,
    /// The event types that the node reads.
    pub(crate) schemas: EventSchemas,
    /// The event types that the builder names, for the journal's catalog.
    pub(crate) declared: Declared,
    /// What the program declares, for the dashboard.
    pub(crate) inventory: Inventory,
    /// The declared `Unique`s and blind indexes.
    pub(crate) indexes: Vec<IndexName>,
    pub(crate) tenants: TenantRules,
    /// For each message name, the Rust type that has claimed the name first.
    message_types: BTreeMap<&'static str, MessageType>,
    /// The contracts of all clients, and those of [`Builder::requires`](crate::Builder::requires).
    required_contracts: Vec<RequiredContract>,
    /// Describes the views for the guards of handlers.
    pub(crate) views: AllViews,
    /// Tracks which views each service can read, either directly or by querying other services.
    pub(crate) reach: ViewReach,
    /// The node that is being built. It is unset until that node exists, so clients and handles work only from then on.
    pub(crate) node: Late<NodeInner>,
    /// The same node as a trait object, for the modules of the runtime that must not depend on `NodeInner`.
    pub(crate) running: Late<dyn Running>,
    /// The configuration errors so far. The node starts only if there are none.
    pub(crate) faults: Vec<StartFault>,
}

/// A contract whose messages must all have a handler.
struct RequiredContract {
    name: &'static str,
    messages: ContractList,
}

#[doc(hidden)]
impl Default for Wiring {
    fn default() -> Self {
        Self {
            shared_views: TypeMap::default(),
            projectors: Vec::new(),
            tables: Vec::new(),
            indexers: Indexers::default(),
            refold_turn: Arc::default(),
            states: Vec::new(),
            table_backend: None,
            dependencies: Dependencies::default(),
            schemas: EventSchemas::default(),
            declared: Declared::default(),
            inventory: Inventory::default(),
            indexes: Vec::new(),
            tenants: TenantRules::default(),
            message_types: BTreeMap::new(),
            required_contracts: Vec::new(),
            views: AllViews::default(),
            reach: ViewReach::default(),
            node: Late::unset(),
            running: Late::unset(),
            faults: Vec::new(),
        }
    }
}

impl Wiring {
    /// Returns the [`States`] of the aggregate `A`, which reads single aggregates and lists them by their indexes. It also
    /// [declares](Self::aggregate) the aggregate.
    pub fn states<A: Aggregate>(&mut self) -> States<A> {
        self.aggregate::<A>();
        let declared = self.declare_states::<A>();
        States::new(self.running.clone(), declared, TxLink::NONE)
    }

    /// Returns what all [`States`] of `A` share. The first call creates it, with the indexer if `A` has indexes.
    fn declare_states<A: Aggregate>(&mut self) -> DeclaredStates {
        if let Some(declared) = DeclaredStates::find::<A>(&self.states) {
            return declared.clone();
        }

        let mut declared = DeclaredStates::without_indexes::<A>();
        self.views.has_deferred = true;
        if let Some(indexing) = A::INDEXING {
            if self.is_view_name_taken(indexing.name) {
                self.faults.push(StartFault::TwoProjections { name: indexing.name });
            }
            let indexer = Arc::new(Indexer::new::<A>(indexing, self.refold_turn.clone()));
            self.indexers.0.push(indexer.clone());
            declared.indexer = Some(indexer);
            declared.view = Some(self.views.add(KnownView {
                name: indexing.name.into(),
                events: DeclaredEvents::of(&[], A::visit_events),
                folded: None,
                flaw: Arc::default(),
                gaps: None,
            }));
        }
        self.states.push(declared.clone());
        declared
    }

    /// Returns a view of the projection `P`.
    ///
    /// A command of the service runs once the view holds everything that was committed before the command. The command
    /// is answered once the view also holds the events of that command.
    pub fn projection<P: Projection>(&mut self) -> View<P> {
        self.reach.has_projection = true;
        // Later requests for `P` share the view that the first request has created.
        if let Some((view, folded)) = self.shared_views.get::<P, (View<P>, Arc<Watermark>)>() {
            self.reach.add_view(folded);
            return view.clone();
        }

        if self.is_view_name_taken(P::NAME) {
            self.faults.push(StartFault::TwoProjections { name: P::NAME });
        }
        P::visit_events(&mut self.schemas);
        P::visit_events(&mut self.declared);
        P::visit_events(&mut self.inventory.reader("projection", P::NAME));

        let cell = Arc::new(ViewCell::new(P::default()));
        let projector = Projector::new(cell.clone());
        let folded = projector.folded.clone();
        let flaw = projector.provenance.flaw.clone();
        self.projectors.push(projector);

        self.reach.add_view(&folded);
        let view =
            View::over(cell).checked_by(check_view_read).noted_as(self.views.add(KnownView {
                name: P::NAME.into(),
                events: DeclaredEvents::of(P::EVENTS, P::visit_events),
                folded: Some(folded.clone()),
                flaw,
                gaps: None,
            }));
        self.shared_views.insert::<P, _>((view.clone(), folded));
        view
    }

    /// Returns the table `T`: a projection into SQL.
    ///
    /// As with a [`projection`](Self::projection), a command of the service runs once the table holds everything that
    /// was committed before the command. The command is answered once the table also holds the events of that command.
    pub fn table<T: TableProjection>(&mut self) -> Table<T> {
        let table = self.shared_table::<T>();
        table.demand.make_eager();
        self.reach.add_view(&table.folded);
        let id = self.add_table::<T>(&table, Some(table.folded.clone()));
        let reader = TableReader { table, node: self.running.clone(), is_deferred: false };
        Table::over(Arc::new(reader)).noted_as(id)
    }

    /// Returns the table `T` as a deferred table: commands do not wait for it, and its SQL queries wait instead. Use
    /// this for a table that is written much more often than it is read.
    ///
    /// The table gathers events for up to half a second and writes them together, unless a service also gets the same
    /// table from [`table`](Self::table). Each SQL query first waits until the rows reflect all events that this node
    /// has applied. The query fails with `position-not-reached` if those events cannot be written.
    pub fn deferred_table<T: TableProjection>(&mut self) -> Table<T> {
        let table = self.shared_table::<T>();
        let id = self.add_table::<T>(&table, None);
        self.views.has_deferred = true;
        let reader = TableReader { table, node: self.running.clone(), is_deferred: true };
        Table::over(Arc::new(reader)).noted_as(id)
    }

    /// Returns the state of the table `T`, which all services share. The first call creates it.
    fn shared_table<T: TableProjection>(&mut self) -> Arc<TableState> {
        if let Some(table) = self.shared_views.get::<TableOf<T>, Arc<TableState>>() {
            return table.clone();
        }

        if self.is_view_name_taken(T::NAME) {
            self.faults.push(StartFault::TwoProjections { name: T::NAME });
        }
        if self.table_backend.is_none() {
            self.faults.push(StartFault::Missing {
                option: "tables",
                why: format!(
                    "the table `{}` needs a database: enable the feature `sqlite` of `catga`, or set another one \
                     with `.tables(…)`",
                    T::NAME
                ),
            });
        }

        T::visit_events(&mut self.schemas);
        T::visit_events(&mut self.declared);
        T::visit_events(&mut self.inventory.reader("table", T::NAME));

        let table = Arc::new(TableState::of::<T>());
        self.tables.push(table.clone());
        self.shared_views.insert::<TableOf<T>, _>(table.clone());
        table
    }

    /// Describes `table` for the guards of handlers. `folded` is `None` for a deferred table.
    fn add_table<T: TableProjection>(
        &mut self,
        table: &Arc<TableState>,
        folded: Option<Arc<Watermark>>,
    ) -> ViewId {
        self.views.add(KnownView {
            name: T::NAME.into(),
            events: DeclaredEvents::of(T::EVENTS, T::visit_events),
            folded,
            flaw: table.provenance.flaw.clone(),
            gaps: Some(table.clone()),
        })
    }

    /// Declares that handlers load the aggregate `A`, so that its events can change in a rolling upgrade.
    ///
    /// A node does not record an event while a member with an older release cannot read that event. For this check,
    /// each node must know which events it reads. It finds those of its projections, tables and subscribers by itself,
    /// but those of an aggregate only through this call or [`states`](Self::states).
    ///
    /// If the aggregate has methods with `#[index]`, the node keeps those indexes.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Event, Serialize, Deserialize)]
    /// # #[event(name = "order.placed", stream = Order, key = id)]
    /// # struct Placed { id: u64 }
    /// # #[derive(Clone, Default)]
    /// # struct Order;
    /// # #[aggregate(name = "order")]
    /// # impl Order { fn placed(&mut self, _event: &Placed) {} }
    /// # fn example(wiring: &mut catga::Wiring) {
    /// wiring.aggregate::<Order>();
    /// # }
    /// let builder = Catga::builder().aggregate::<Order>(); // the same
    /// ```
    pub fn aggregate<A: Aggregate>(&mut self) {
        A::visit_events(&mut self.schemas);
        self.inventory.add_aggregate::<A>();
        self.views.add_aggregate(DeclaredEvents::of(&[], A::visit_events));
        self.declared.add_aggregate::<A>();
        // The condition is constant, so that a program without indexes does not contain their code.
        if const { A::INDEXING.is_some() } {
            self.declare_states::<A>();
        }
    }

    /// Declares a `Unique` or a [`BlindIndex`](crate::BlindIndex); see [`Builder::index`](crate::Builder::index).
    pub fn index(&mut self, index: impl Into<IndexName>) {
        let index = index.into();
        self.declared.indexes.insert((index.name(), index.digits()));
        self.indexes.push(index);
    }

    /// True if a view already has this name.
    fn is_view_name_taken(&self, name: &str) -> bool {
        self.projectors.iter().any(|projector| projector.name() == name)
            || self.tables.iter().any(|table| table.definition.name == name)
            || self.indexers.0.iter().any(|indexer| indexer.name() == name)
    }

    /// Returns a client of the contract `C`. It works once the node runs.
    pub fn client<C: Contract>(&mut self) -> Client<C> {
        self.refer_to::<C>();
        self.reach.add_client(ContractList::of::<C>().iter().map(|(message, _)| message));
        Client::wired(NodeHandle::of(self.node.clone()))
    }

    /// Returns a guard for calls to an external system. `name` identifies it in errors, logs and metrics.
    pub fn outside<E>(&mut self, name: &'static str) -> Outside<E> {
        Outside::named(&mut self.dependencies, name)
    }

    /// Returns a handle that decrypts personal data and erases people. It works once the node runs.
    pub fn people(&self) -> People {
        People(self.running.clone())
    }

    /// Returns a handle to the import of `application`, which decrypts the personal data of that application. The
    /// handle works once the node runs.
    pub fn import(&self, application: &str) -> ImportHandle {
        ImportHandle {
            node: self.node.clone(),
            application: application.to_owned(),
            accepts_incomplete: false,
        }
    }

    /// Returns a handle to the node that is being built. It works once the node runs.
    pub fn node_handle(&self) -> NodeHandle {
        self.reach.add_node_handle();
        NodeHandle::of(self.node.clone())
    }

    /// Notes that each message of `C` needs a handler, which [`check_contracts`](Self::check_contracts) later verifies.
    pub(crate) fn refer_to<C: Contract>(&mut self) {
        let contract = RequiredContract { name: C::NAME, messages: ContractList::of::<C>() };
        self.required_contracts.push(contract);
    }

    /// As [`claim_name`](Self::claim_name), for the message `M`.
    pub(crate) fn claim_name_of<M: Message>(&mut self) {
        self.claim_name(MessageType::of::<M>());
    }

    /// Reserves the name of `message` for its Rust type. Adds a fault if another type already has that name.
    pub(crate) fn claim_name(&mut self, message: MessageType) {
        let first = *self.message_types.entry(message.name).or_insert(message);
        if first.id != message.id {
            let types = [first.rust_name, message.rust_name];
            self.faults.push(StartFault::SharedName { name: message.name, types });
        }
    }

    /// The views of all services, except the tables that are only used as deferred tables.
    pub(crate) fn all_views(&self) -> Views {
        let projections = self.projectors.iter().map(|projector| projector.folded.clone());
        let tables = self.tables.iter().filter(|table| table.demand.is_eager());
        Views::new(projections.chain(tables.map(|table| table.folded.clone())).collect())
    }

    /// Adds a fault for each message of a required contract that has no handler.
    pub(crate) fn check_contracts(&mut self, has_handler: impl Fn(TypeId) -> bool) {
        for contract in &self.required_contracts {
            for (message_type, message) in contract.messages.iter() {
                let fault = StartFault::NoHandler { message, referred_by: contract.name };
                // Skip duplicate faults, which arise if several clients have the same contract.
                if !has_handler(message_type) && !self.faults.contains(&fault) {
                    self.faults.push(fault);
                }
            }
        }
    }
}

/// The key of the table `T` in `Wiring::shared_views`. `T` itself cannot be the key, since the same type may also be a
/// projection.
struct TableOf<T>(PhantomData<T>);

catga_vocabulary::debug_struct!(
    Wiring,
    |wiring| projectors: wiring.projectors, tables: wiring.tables, faults: wiring.faults
);
