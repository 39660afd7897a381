//! The types with which a program reads its recorded events.

use std::collections::BTreeSet;
use std::sync::Arc;

use catga_runtime::HistoryTypes;
use catga_vocabulary::{
    Aggregate, Durable, Event, EventShape, Handle, LinkedAggregate, Plain, Projection,
    RecordedEvent, Registrar, Request, Service, Stream, StreamName, Subscriber, TableProjection,
    key_text,
};

use super::event_types::EventTypes;
use super::view_type::ViewType;

/// The types with which a program reads its recorded events, for [`check_events`](super::check_events).
///
/// ```
/// # use catga::prelude::*;
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "account.opened", stream = Account, key = account)]
/// # struct Opened { account: u32 }
/// # #[derive(Clone, Default)]
/// # struct Account;
/// # #[aggregate(name = "account")]
/// # impl Account { fn opened(&mut self, _event: &Opened) {} }
/// # #[derive(Default, Serialize, Deserialize)]
/// # struct Total(u32);
/// # #[projection(name = "total")]
/// # impl Total { fn opened(&mut self, _event: &Opened) { self.0 += 1; } }
/// # #[derive(Query, Serialize, Deserialize)]
/// # #[query(name = "bank.total", reply = u32)]
/// # struct GetTotal {}
/// # struct Bank { total: View<Total> }
/// # #[service]
/// # impl Bank {
/// #     async fn total(&self, _query: GetTotal) -> Answer<u32> {
/// #         Ok(self.total.read(|total| total.0)?)
/// #     }
/// # }
/// use catga::tools::EventReaders;
///
/// let readers = EventReaders::new().aggregate::<Account>().projection::<Total>().service::<Bank>();
/// ```
#[derive(Clone, Debug, Default)]
pub struct EventReaders {
    /// The types that the program names. Each of them must read its events.
    named: EventTypes,
    /// All types of the executable, for the events that have no named type. One that reads an event suffices, since an
    /// executable may have the types of several programs.
    linked: EventTypes,
    /// Set if the readers are those of a builder.
    builder: Option<Arc<HistoryTypes>>,
    /// The aggregates, projections and tables that declare no events.
    silent: Vec<String>,
    views: Vec<ViewType>,
    tenants: DeclaredTenants,
}

/// What the program declares about its tenants.
#[derive(Clone, Debug, Default)]
pub(super) struct DeclaredTenants {
    pub(super) are_separate: bool,
    /// The categories that all tenants may use, escaped.
    pub(super) shared: BTreeSet<String>,
    pub(super) has_global_people: bool,
}

#[doc(hidden)]
impl From<HistoryTypes> for EventReaders {
    fn from(types: HistoryTypes) -> Self {
        let mut readers = Self::new();
        for aggregate in &types.aggregates {
            readers.named.add_aggregate(*aggregate);
        }
        for event in &types.events {
            readers.named.add_event(*event);
        }
        let (linked_events, linked_aggregates) = types.linked();
        for aggregate in linked_aggregates {
            readers.linked.add_aggregate(aggregate);
        }
        for event in linked_events {
            readers.linked.add_event(event);
        }
        readers.tenants = DeclaredTenants {
            are_separate: types.has_tenants,
            shared: types.shared_by_tenants.clone(),
            has_global_people: types.person_ids_are_global,
        };
        readers.builder = Some(Arc::new(types));
        readers
    }
}

impl EventReaders {
    /// Creates an empty set of readers.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds an aggregate. It must fold each event of its streams.
    #[must_use]
    pub fn aggregate<A: Aggregate>(mut self) -> Self {
        let aggregate = LinkedAggregate::of::<A>();
        if (aggregate.events)().is_empty() {
            self.silent.push(format!("the aggregate `{}`", A::CATEGORY));
        }
        self.named.add_aggregate(aggregate);
        self
    }

    /// Adds a projection.
    #[must_use]
    pub fn projection<P: Projection>(mut self) -> Self {
        let mut events: Vec<EventShape> = Vec::new();
        P::visit_events(&mut events);
        self.add_view(ViewType::projection::<P>(), events);
        self
    }

    /// Adds a table.
    #[must_use]
    pub fn table<T: TableProjection>(mut self) -> Self {
        let mut events: Vec<EventShape> = Vec::new();
        T::visit_events(&mut events);
        self.add_view(ViewType::table::<T>(), events);
        self
    }

    /// Adds the subscribers of a service.
    #[must_use]
    pub fn service<S: Service>(mut self) -> Self {
        S::register(&mut Subscribers { readers: &mut self });
        self
    }

    /// Says that the program has [tenants](crate::Builder::separate_tenants), so that the check reports the streams
    /// without an owner also if no event has a tenant yet.
    #[must_use]
    pub fn separate_tenants(mut self) -> Self {
        self.tenants.are_separate = true;
        self
    }

    /// Leaves out of the [survey of tenants](super::TenantSurvey) an aggregate that the builder
    /// [shares](crate::Builder::shared_by_tenants).
    #[must_use]
    pub fn shared_by_tenants<S: Stream>(mut self) -> Self {
        self.tenants.shared.insert(StreamName::of::<S>("").category().to_owned());
        self
    }

    /// Leaves people out of that survey, since their [ids are global](crate::Builder::person_ids_are_global).
    #[must_use]
    pub fn person_ids_are_global(mut self) -> Self {
        self.tenants.has_global_people = true;
        self
    }

    pub(super) fn tenants(&self) -> &DeclaredTenants {
        &self.tenants
    }

    /// The stored ids of the people whose data is in `event`; none if it is unreadable.
    pub(super) fn people_in(&self, event: &RecordedEvent) -> BTreeSet<Arc<str>> {
        let mut people = self.named.people_in(event);
        people.extend(self.linked.people_in(event));
        people
    }

    /// The aggregates, projections and tables that declare no events.
    pub(super) fn silent(&self) -> &[String] {
        &self.silent
    }

    pub(super) fn views(&self) -> &[ViewType] {
        &self.views
    }

    pub(super) fn has_aggregate(&self, category: &str) -> bool {
        self.named.has_aggregate(category) || self.linked.has_aggregate(category)
    }

    /// True if the program has neither a type for the events called `name` nor the aggregate `category`.
    pub(in crate::tools) fn is_unaware_of(&self, name: &str, category: &str) -> bool {
        !(self.named.has_event(name) || self.linked.has_event(name) || self.has_aggregate(category))
    }

    /// Reads `event` as all its readers do, without running the methods that fold it.
    ///
    /// # Errors
    /// When a reader fails, or the event has no reader.
    pub(super) fn read(&self, event: &RecordedEvent) -> Result<(), String> {
        let category = event.meta.stream.category();
        let mut is_imported = false;
        if let Some(builder) = &self.builder {
            if builder.is_retired(event) {
                return Ok(());
            }
            is_imported = builder.imported.contains(category);
        }
        // A program declares only those events and fields of another application that it needs, and loads no copy.
        if is_imported {
            return self.named.read(event, false).into_iter().collect();
        }

        let is_read = self.verdict(|types| types.read(event, true))?;
        let is_folded = self.verdict(|types| types.fold(event))?;
        if is_read || is_folded {
            return Ok(());
        }
        Err(format!(
            "no type reads this event, and its stream has no aggregate; if it was renamed, declare a past schema with \
             this name. If its aggregate was removed, add `.retired_aggregate(\"{}\")` to the builder, and otherwise \
             `.retired_event(\"{}\")`",
            key_text(category),
            event.name
        ))
    }

    /// Fails if a named type fails in `attempt`, or if there is none and all linked types fail. Returns false if no
    /// type has taken part.
    fn verdict(
        &self,
        attempt: impl Fn(&EventTypes) -> Vec<Result<(), String>>,
    ) -> Result<bool, String> {
        let of_named = attempt(&self.named);
        if !of_named.is_empty() {
            return of_named.into_iter().collect::<Result<(), _>>().map(|()| true);
        }
        let of_linked = attempt(&self.linked).into_iter().reduce(Result::or);
        of_linked.transpose().map(|read| read.is_some())
    }

    fn add_view(&mut self, view: ViewType, events: Vec<EventShape>) {
        if events.is_empty() {
            self.silent.push(format!("the {} `{}`", view.kind, view.name));
        }
        for event in events {
            self.named.add_event(event);
        }
        self.views.push(view);
    }
}

/// Collects the events of subscribers.
struct Subscribers<'a> {
    readers: &'a mut EventReaders,
}

impl<S: Service> Registrar<S> for Subscribers<'_> {
    fn durable<M>(&mut self)
    where
        M: Request,
        S: Handle<M, Scope = Durable>,
    {
    }

    fn plain<M>(&mut self)
    where
        M: Request,
        S: Handle<M, Scope = Plain>,
    {
    }

    fn subscriber<H: Subscriber>(&mut self, _make: fn(Arc<S>) -> H) {
        // Ephemeral events are never recorded.
        if !H::Event::EPHEMERAL {
            self.readers.named.add_event(EventShape::of::<H::Event>());
        }
    }
}
