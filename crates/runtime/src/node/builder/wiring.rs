use std::any::TypeId;
use std::marker::PhantomData;
use std::sync::Arc;

use catga_core::sorted::VecMap;
use catga_core::{
    Aggregate, Contract, ContractList, IndexName, Message, Offset, Projection, Table, TableBackend,
    TableProjection, TypeMap, View, ViewCell, ViewSet,
};
use catga_journal::Watermark;

use crate::base::late::Late;
use crate::base::message_type::MessageType;
use crate::command::Running;
use crate::command::releases::{EventSchemas, NameCollisions};
use crate::command::streams::tenants::TenantRules;
use crate::command::views::{DeclaredTags, ViewReach, Views};
use crate::node::NodeInner;
use crate::node::inventory::Inventory;
use crate::outside::Dependencies;
use crate::views::projections::Projector;
use crate::views::tables::{DeferredReader, TableState};
use crate::{Client, ImportHandle, NodeHandle, Outside, People, StartFault};

/// Gives a service its dependencies while it is built: views of projections, tables, and clients of other
/// services.
///
/// The node folds each projection once, for all services that read it.
pub struct Wiring {
    cells: TypeMap,
    pub(crate) projectors: Vec<Projector>,
    pub(crate) tables: Vec<Arc<TableState>>,
    /// Stores the tables; none if the program has chosen no database.
    pub(crate) table_backend: Option<Arc<dyn TableBackend>>,
    pub(crate) dependencies: Dependencies,
    /// The event types that the node reads.
    pub(crate) schemas: EventSchemas,
    pub(crate) name_collisions: NameCollisions,
    pub(crate) inventory: Inventory,
    pub(crate) indexes: Vec<IndexName>,
    pub(crate) tenants: TenantRules,
    /// The Rust type of each message name.
    names: VecMap<&'static str, MessageType>,
    /// The contracts of all clients.
    contracts: Vec<(&'static str, ContractList)>,
    pub(crate) views: ViewReach,
    pub(crate) node: Late<NodeInner>,
    /// The same node, for the layers that do not know its type.
    pub(crate) running: Late<dyn Running>,
    pub(crate) faults: Vec<StartFault>,
}

#[doc(hidden)]
impl Default for Wiring {
    fn default() -> Self {
        Self {
            cells: TypeMap::default(),
            projectors: Vec::new(),
            tables: Vec::new(),
            table_backend: None,
            dependencies: Dependencies::default(),
            schemas: EventSchemas::default(),
            name_collisions: NameCollisions::default(),
            inventory: Inventory::default(),
            indexes: Vec::new(),
            tenants: TenantRules::default(),
            names: VecMap::new(),
            contracts: Vec::new(),
            views: ViewReach::default(),
            node: Late::unset(),
            running: Late::unset(),
            faults: Vec::new(),
        }
    }
}

impl Wiring {
    /// Returns a view of the projection `P`.
    ///
    /// The service's commands run once the view holds everything that was committed before, and are
    /// answered once it holds their own events.
    pub fn projection<P: Projection>(&mut self) -> View<P> {
        if let Some((cell, folded)) = self.cells.get::<P, (Arc<ViewCell<P>>, Arc<Watermark>)>() {
            return View::over(cell.clone()).noted_as(self.views.add_view(folded));
        }
        if self.has_projection(P::NAME) {
            self.faults.push(StartFault::TwoProjections { name: P::NAME });
        }
        P::visit_events(&mut self.schemas);
        P::visit_events(&mut self.name_collisions);
        P::visit_events(&mut self.inventory.reader("projection", P::NAME));
        let cell = Arc::new(ViewCell::new(P::default()));
        let projector = Projector::new(cell.clone());
        let folded = projector.folded.clone();
        let lacks = projector.provenance.lacks.clone();
        self.projectors.push(projector);
        self.cells.insert::<P, _>((cell.clone(), folded.clone()));
        let set = self.views.add_view(&folded);
        self.views.add_lacks(set, lacks);
        self.views.add_tags(Some(set), DeclaredTags::of(P::visit_events));
        View::over(cell).noted_as(set)
    }

    /// Returns the table `T`: a projection into SQL.
    ///
    /// As with a [`projection`](Self::projection), the service's commands run once the table holds everything
    /// that was committed before, and are answered once it holds their own events.
    pub fn table<T: TableProjection>(&mut self) -> Table<T> {
        let table = self.table_state::<T>();
        table.demand.make_eager();
        let set = self.add_table::<T>(&table, &table.folded);
        Table::over(table).noted_as(set)
    }

    /// Returns the table `T`, for which queries wait instead of commands. Use it for a table that is written much more
    /// often than it is read.
    ///
    /// The table gathers events for up to half a second, and writes them together, unless a service also has it from
    /// [`table`](Self::table). Each SQL query first waits until the rows have all that this node has applied. It fails
    /// with `position-not-reached` if they cannot be written.
    pub fn deferred_table<T: TableProjection>(&mut self) -> Table<T> {
        let table = self.table_state::<T>();
        // Each read catches up by itself, so the table is never behind for commands and their guards.
        let set = self.add_table::<T>(&table, &Arc::new(Watermark::new(Offset(u64::MAX))));
        self.views.add_deferred_table();
        Table::over(Arc::new(DeferredReader { table, node: self.running.clone() })).noted_as(set)
    }

    fn table_state<T: TableProjection>(&mut self) -> Arc<TableState> {
        match self.cells.get::<TableOf<T>, Arc<TableState>>() {
            Some(table) => table.clone(),
            None => {
                if self.has_projection(T::NAME) {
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
                T::visit_events(&mut self.name_collisions);
                T::visit_events(&mut self.inventory.reader("table", T::NAME));
                let table = Arc::new(TableState::of::<T>());
                self.tables.push(table.clone());
                self.cells.insert::<TableOf<T>, _>(table.clone());
                table
            }
        }
    }

    /// Gives `table` to the service that is being built, whose commands wait for `folded`.
    fn add_table<T: TableProjection>(
        &mut self,
        table: &Arc<TableState>,
        folded: &Arc<Watermark>,
    ) -> ViewSet {
        let set = self.views.add_table(folded, table.clone());
        self.views.add_lacks(set, table.provenance.lacks.clone());
        self.views.add_tags(Some(set), DeclaredTags::of(T::visit_events));
        set
    }

    /// Declares that handlers load the aggregate `A`, so that its events can change in a rolling upgrade.
    ///
    /// A node does not record an event while a member with an older release cannot read it. It detects the events of
    /// its projections, tables and subscribers automatically. The events of an aggregate must be declared with this
    /// call.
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
        A::visit_events(&mut self.inventory.reader("aggregate", A::CATEGORY));
        self.views.add_tags(None, DeclaredTags::of(A::visit_events));
        self.name_collisions.add_aggregate::<A>();
    }

    /// Declares a `Unique` or a [`BlindIndex`](crate::BlindIndex); see [`Builder::index`](crate::Builder::index).
    pub fn index(&mut self, index: impl Into<IndexName>) {
        self.indexes.push(index.into());
    }

    fn has_projection(&self, name: &str) -> bool {
        self.projectors.iter().any(|projector| projector.name() == name)
            || self.tables.iter().any(|table| table.definition.name == name)
    }

    /// Returns a client of the contract `C`. It works once the node runs.
    pub fn client<C: Contract>(&mut self) -> Client<C> {
        self.refer_to::<C>();
        self.views.add_client(ContractList::of::<C>().iter().map(|(message, _)| message));
        Client::wired(NodeHandle(self.node.clone()))
    }

    /// Returns a guard for calls to an external system. `name` identifies it in errors, logs and metrics.
    pub fn outside<E>(&mut self, name: &'static str) -> Outside<E> {
        Outside::named(&mut self.dependencies, name)
    }

    /// Returns a handle that decrypts personal data and erases people. It works once the node runs.
    pub fn people(&self) -> People {
        People(self.running.clone())
    }

    /// Returns the import of `application`, which decrypts its personal data. It works once the node runs.
    pub fn import(&self, application: &str) -> ImportHandle {
        ImportHandle { node: self.node.clone(), application: application.to_owned() }
    }

    /// Returns a handle to the node that is being built. It works once the node runs.
    pub fn node_handle(&self) -> NodeHandle {
        self.views.add_node_handle();
        NodeHandle(self.node.clone())
    }

    /// The former name of [`node_handle`](Self::node_handle).
    #[deprecated(note = "renamed to `node_handle`")]
    pub fn own_node(&self) -> NodeHandle {
        self.node_handle()
    }

    pub(crate) fn refer_to<C: Contract>(&mut self) {
        self.contracts.push((C::NAME, ContractList::of::<C>()));
    }

    /// Registers the name of a message; another type with the same name is a fault.
    pub(crate) fn name<M: Message>(&mut self) {
        self.claim_name(MessageType::of::<M>());
    }

    pub(crate) fn claim_name(&mut self, this: MessageType) {
        let known = *self.names.entry(this.name).or_insert(this);
        if known.id != this.id {
            let types = [known.rust_name, this.rust_name];
            self.faults.push(StartFault::SharedName { name: this.name, types });
        }
    }

    /// The views of all services.
    pub(crate) fn all_views(&self) -> Views {
        let projections = self.projectors.iter().map(|projector| projector.folded.clone());
        let tables = self.tables.iter().filter(|table| table.demand.is_eager());
        Views::new(projections.chain(tables.map(|table| table.folded.clone())).collect())
    }

    /// Adds a fault for each message of a contract that has no handler.
    pub(crate) fn check_contracts(&mut self, handles: impl Fn(TypeId) -> bool) {
        for (referred_by, list) in &self.contracts {
            for (message_type, message) in list.iter() {
                let fault = StartFault::NoHandler { message, referred_by };
                if !handles(message_type) && !self.faults.contains(&fault) {
                    self.faults.push(fault);
                }
            }
        }
    }
}

/// The `TypeMap` key of a table. It differs from `T`, which may also be a projection.
struct TableOf<T>(PhantomData<T>);

catga_core::debug_struct!(
    Wiring,
    |it| projectors: it.projectors, tables: it.tables, faults: it.faults
);
