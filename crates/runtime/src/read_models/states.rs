//! [`States`], with which a service reads one aggregate by its key, and lists aggregates by an index.
//!
//! One aggregate comes from the store of the [indexes](super::indexes) if that has its current state. Otherwise its
//! stream is folded as by `Tx::load`, from a cached state or a snapshot. [`list`] has the lists.

mod list;

use std::any::TypeId;
use std::marker::PhantomData;
use std::sync::Arc;

use catga_vocabulary::{
    Aggregate, Fault, FaultCode, Index, StreamKey, StreamName, TxLink, ViewId, read_state,
};

pub use self::list::List;
use super::indexes::reader::Caller;
use super::indexes::{AnyState, Indexer};
use crate::base::context::NodeContext;
use crate::base::late::Late;
use crate::base::tenant_rules::TenantScope;
use crate::command::Running;
use crate::command::read_models::note_stream;

/// Reads the current states of the aggregate `A`: one by its key, or a [`List`] by an index.
///
/// A service gets it from [`Wiring::states`](crate::Wiring::states), and other code from
/// [`Node::states`](crate::Node::states). In a query, each read has the level of that query. In a handler with a `Tx`, it
/// sees all that this node has applied. Anywhere else, as in an authenticator, it sees each acknowledged write.
///
/// ```
/// # use catga::prelude::*;
/// use catga::{Page, Paged, States};
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "order.placed", stream = Order, key = id)]
/// # struct Placed { id: u64, customer: String }
///
/// #[derive(Clone, Debug, Serialize, Deserialize)]
/// struct Order { id: u64, customer: String }
///
/// #[aggregate(name = "order")]
/// impl Order {
///     fn placed(event: &Placed) -> Self {
///         Self { id: event.id, customer: event.customer.clone() }
///     }
///
///     #[index]
///     fn customer(&self) -> &str {
///         &self.customer
///     }
/// }
///
/// async fn example(orders: States<Order>, page: &Page) -> Result<(), Fault> {
///     let order: Option<Order> = orders.get(&7).await?;
///     let newest: Paged<Order> = orders.by(Order::CUSTOMER).is("ann").rev().page(page).await?;
///     Ok(())
/// }
/// ```
///
/// A handler does not see the events of its own `Tx` here, so its transaction fails if it reads what it has changed.
/// `get` never waits for the indexes: if they lack the current state, it folds the stream. A list fails with `internal`
/// unless a service has these states, or the builder declares the aggregate.
///
/// # Shards and copied streams
/// A list has the aggregates of one shard, which the program declares with `Shards::list`. Another shard refuses its
/// cursors, so keep a cursor for each shard. Reads fail for streams that are copied from another application, since a
/// copy may lack events. Use a projection or a table for those.
///
/// # States that are not stored
/// The indexes store a state only if it is read back unchanged, and has at most 16 MiB. Derive `Debug` for it, by which
/// the node checks that; it also uses `PartialEq` if there is one. For any other state, the node logs one warning, and
/// folds the whole stream for each change and each list that has the state. The results stay right, but are slower.
///
/// In the files of the indexes, personal fields stay encrypted. The plain fields of former and ended states stay
/// readable until the node merges the files. To remove them at once, stop the node and delete `views/indexes`.
pub struct States<A> {
    source: StateSource,
    aggregate: PhantomData<fn() -> A>,
}

/// The part of [`States`] that does not depend on the type of the aggregate.
#[derive(Clone)]
struct StateSource {
    node: Late<dyn Running>,
    declared: DeclaredStates,
    /// `None` if each read is made for the tenant of the current call.
    scope: Option<TenantScope>,
    is_unguarded: bool,
    accepts_incomplete: bool,
    link: TxLink,
}

/// What all [`States`] of one aggregate share on a node.
#[derive(Clone, Debug)]
pub(crate) struct DeclaredStates {
    pub(crate) aggregate: TypeId,
    /// The view by which a transaction is guarded that reads a list. `None` if there is no `indexer`.
    pub(crate) view: Option<ViewId>,
    /// `None` if the aggregate has no indexes, or the node does not keep them.
    pub(crate) indexer: Option<Arc<Indexer>>,
}

impl DeclaredStates {
    pub(crate) fn without_indexes<A: Aggregate>() -> Self {
        Self { aggregate: TypeId::of::<A>(), view: None, indexer: None }
    }

    pub(crate) fn find<A: Aggregate>(all: &[Self]) -> Option<&Self> {
        all.iter().find(|declared| declared.aggregate == TypeId::of::<A>())
    }
}

impl<A: Aggregate> States<A> {
    pub(crate) fn new(node: Late<dyn Running>, declared: DeclaredStates, link: TxLink) -> Self {
        let source = StateSource {
            node,
            declared,
            scope: None,
            is_unguarded: false,
            accepts_incomplete: false,
            link,
        };
        Self { source, aggregate: PhantomData }
    }

    /// States without a node, for a test of a service's other handlers. Each read fails with `starting`.
    pub fn detached() -> Self {
        Self::new(Late::unset(), DeclaredStates::without_indexes::<A>(), TxLink::NONE)
    }

    /// Reads the aggregate of the stream `key`; none if the stream does not exist or has ended.
    ///
    /// In a handler with a `Tx`, this adds the condition of [`Tx::load`](catga_vocabulary::Tx::load). Prefer that method for
    /// a stream that the handler changes, since its commands then share the syncs of the disk.
    ///
    /// # Errors
    /// When the stream cannot be read or folded, or belongs to [another tenant](crate::Builder::separate_tenants) or
    /// another shard. When `key` has the [wrong type](StreamKey).
    pub async fn get(&self, key: &(impl StreamKey + Sync + ?Sized)) -> Result<Option<A>, Fault> {
        let stream = StreamName::of::<A>(key);
        catga_vocabulary::check_ids::<A, _>(key, &stream)?;
        let node = self.source.node.get()?;
        let commands = node.commands();
        let caller = self.source.begin_read(&commands.node).await?;
        commands.node.copied.check_own(&stream)?;
        if caller.needs_guard {
            self.source.link.scope(Box::pin(note_stream(commands, &stream))).await?;
        }

        // The first condition is constant, so that a program without indexes does not contain their code.
        if const { A::INDEXING.is_some() }
            && let Some(indexer) = &self.source.declared.indexer
            && let Some(state) = indexer.stored_state(&commands.node, &stream, &caller.scope).await
        {
            return Ok(Some(typed(state)));
        }

        let state = Box::pin(read_state::<A>(&*commands.streams, &stream)).await;
        // The tenant is checked after the read, since another tenant may begin the stream meanwhile. An error of the
        // fold may quote the stream's events, so it comes last too.
        commands.streams.tenants.admit_read(&stream, &caller.scope).await?;
        let is_unreadable =
            state.as_ref().is_err_and(|fault| fault.code() == FaultCode::Unreadable);
        if is_unreadable {
            // If a newer release has written the stream, another node can answer.
            Box::pin(commands.releases.read_registrations(&*commands.node.journal)).await?;
            if let Some(fault) = commands.releases.outdated() {
                return Err(fault.clone());
            }
        }
        if matches!(state, Ok(None)) {
            catga_vocabulary::check_key::<A>(&key, &stream)?;
        }
        state
    }

    /// Lists all aggregates that have an entry in `index`, in the order of its values. Narrow the list with
    /// [`is`](List::is), [`range`](List::range) or [`prefix`](List::prefix).
    pub fn by<Parts>(&self, index: Index<A, Parts>) -> List<A, Parts> {
        List::new(self.source.clone(), Some(index.name()))
    }

    /// Lists all aggregates in the order of their creation. Narrow the list with [`filter`](List::filter) and
    /// [`search`](List::search), which are fastest in this order.
    ///
    /// The program does not build unless the aggregate has an index, since the node stores no other states.
    pub fn all(&self) -> List<A, ()> {
        const {
            assert!(A::INDEXING.is_some(), "a list needs an aggregate with an `#[index]` method");
        }
        List::new(self.source.clone(), None)
    }

    /// Returns states that also read the streams of [other tenants](crate::Builder::separate_tenants).
    #[must_use]
    pub fn all_tenants(&self) -> Self {
        self.within(TenantScope::All)
    }

    /// Returns states that read for `tenant`, in place of the tenant of the current call.
    #[must_use]
    pub fn of_tenant(&self, tenant: impl Into<Arc<str>>) -> Self {
        self.within(TenantScope::Of(Some(tenant.into())))
    }

    /// Returns states whose lists leave out the streams that cannot be folded or indexed, and do not fail for them. Use
    /// them for queries where a partial result is better than none.
    #[must_use]
    pub fn even_if_incomplete(&self) -> Self {
        let source = StateSource { accepts_incomplete: true, ..self.source.clone() };
        Self { source, aggregate: PhantomData }
    }

    fn within(&self, scope: TenantScope) -> Self {
        let source = StateSource { scope: Some(scope), ..self.source.clone() };
        Self { source, aggregate: PhantomData }
    }

    /// Returns states for a handler with a `Tx` whose decision stays right if the aggregates change meanwhile. Their
    /// reads add no condition to the transaction.
    #[must_use]
    pub fn unguarded(&self) -> Self {
        let source = StateSource { is_unguarded: true, ..self.source.clone() };
        Self { source, aggregate: PhantomData }
    }
}

impl StateSource {
    /// Returns who reads. Outside of a query and of a transaction, nothing has waited for the acknowledged writes yet,
    /// so it does.
    async fn begin_read(&self, node: &NodeContext) -> Result<Caller, Fault> {
        let scope = self.scope.clone().unwrap_or_else(TenantScope::current);
        node.check_tenant(scope.tenant())?;

        node.before_read().await?;
        Ok(Caller {
            scope,
            needs_guard: !self.is_unguarded && self.link.is_guarding(),
            accepts_incomplete: self.accepts_incomplete,
        })
    }
}

fn typed<A: Aggregate>(state: AnyState) -> A {
    let state = state.downcast().expect("an indexer has the states of its own aggregate");
    Arc::unwrap_or_clone(state)
}

impl<A> Clone for States<A> {
    fn clone(&self) -> Self {
        Self { source: self.source.clone(), aggregate: PhantomData }
    }
}

catga_vocabulary::debug_struct!([A] States<A>, |_states| aggregate: std::any::type_name::<A>());
