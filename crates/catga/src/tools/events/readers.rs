use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use catga_core::{
    Aggregate, Boundary, Decryption, Durable, Event, EventVisitor, FoldError, Handle, Plain,
    Projection, RecordedEvent, Registrar, Request, Service, Stream, StreamEvent, StreamName,
    StreamPlace, Subscriber, TableProjection, panic_message,
};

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
    types: Vec<EventType>,
    /// Indexes into `types`, by event name.
    by_name: BTreeMap<&'static str, Vec<usize>>,
    /// The aggregates by the category of their streams.
    aggregates: BTreeMap<String, Vec<Vec<(usize, StreamPlace)>>>,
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

/// A type-erased event type.
#[derive(Clone, Copy)]
struct EventType {
    id: TypeId,
    name: &'static str,
    is: fn(&RecordedEvent) -> bool,
    has_name: fn(&RecordedEvent) -> bool,
    read: fn(&RecordedEvent) -> Result<(), FoldError>,
    people: fn(&RecordedEvent) -> BTreeSet<Arc<str>>,
}

/// Serializes the event, since only that shows whose personal data it has.
fn people<E: Event>(event: &RecordedEvent) -> BTreeSet<Arc<str>> {
    let mut decryption = Decryption::default();
    if let Ok(event) = event.decode::<E>() {
        _ = decryption.serialize(|| rmp_serde::to_vec_named(&event));
    }
    decryption.missing()
}

impl fmt::Debug for EventType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)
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
        let mut events = Events { readers: &mut self, found: Vec::new() };
        A::visit_events(&mut events);
        let found = events.found;
        if found.is_empty() {
            self.silent.push(format!("the aggregate `{}`", A::CATEGORY));
        }
        // Escaped, as in the names of streams.
        let category = StreamName::of::<A>("").category().to_owned();
        self.aggregates.entry(category).or_default().push(found);
        self
    }

    /// Adds a projection.
    #[must_use]
    pub fn projection<P: Projection>(mut self) -> Self {
        let mut events = Events { readers: &mut self, found: Vec::new() };
        P::visit_events(&mut events);
        if events.found.is_empty() {
            self.silent.push(format!("the projection `{}`", P::NAME));
        }
        self.views.push(ViewType::projection::<P>());
        self
    }

    /// Adds a table.
    #[must_use]
    pub fn table<T: TableProjection>(mut self) -> Self {
        let mut events = Events { readers: &mut self, found: Vec::new() };
        T::visit_events(&mut events);
        if events.found.is_empty() {
            self.silent.push(format!("the table `{}`", T::NAME));
        }
        self.views.push(ViewType::table::<T>());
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
        let indexes = self.by_name.get(&*event.name).into_iter().flatten();
        let types = indexes.map(|index| &self.types[*index]).filter(|ty| (ty.is)(event));
        let people_of = |ty: &EventType| catch_unwind(AssertUnwindSafe(|| (ty.people)(event)));
        types.flat_map(|ty| people_of(ty).unwrap_or_default()).collect()
    }

    /// The aggregates, projections and tables that declare no events.
    pub(super) fn silent(&self) -> &[String] {
        &self.silent
    }

    pub(super) fn views(&self) -> &[ViewType] {
        &self.views
    }

    pub(super) fn has_aggregate(&self, category: &str) -> bool {
        self.aggregates.contains_key(category)
    }

    /// Reads `event` as all its readers do, without running the methods that fold it.
    ///
    /// # Errors
    /// When a reader fails, or the event has no reader.
    pub(super) fn read(&self, event: &RecordedEvent) -> Result<(), String> {
        let indexes = self.by_name.get(&*event.name).map_or(&[][..], Vec::as_slice);
        let mut is_read = false;
        for index in indexes {
            let ty = &self.types[*index];
            if (ty.is)(event) {
                read(ty, event)?;
                is_read = true;
            }
        }
        match self.aggregates.get(event.meta.stream.category()) {
            Some(aggregates) => {
                aggregates.iter().try_for_each(|steps| self.check_place(steps, event))
            }
            None if is_read => Ok(()),
            None => Err("no type reads this event, and its stream has no aggregate".to_owned()),
        }
    }

    /// Checks that the aggregate with these steps accepts `event` at its place in the stream.
    fn check_place(
        &self,
        steps: &[(usize, StreamPlace)],
        event: &RecordedEvent,
    ) -> Result<(), String> {
        let (name, meta) = (&event.name, &event.meta);
        let begins_again = event.boundary() == Some(Boundary::BeginAgain);
        let (mut has_state, mut is_folded) = (meta.version > 1 && !begins_again, false);
        for (index, place) in steps {
            let ty = &self.types[*index];
            if !(ty.has_name)(event) {
                continue;
            }
            if !(ty.is)(event) {
                read(ty, event)?;
            }
            let misplaced = match place {
                StreamPlace::First if has_state => Some(FoldError::not_again(name, meta)),
                StreamPlace::Later if !has_state => Some(FoldError::not_first(name, meta)),
                _ => None,
            };
            if let Some(error) = misplaced {
                return Err(error.reason().to_owned());
            }
            (has_state, is_folded) = (true, true);
        }
        if is_folded { Ok(()) } else { Err(FoldError::unknown(event).reason().to_owned()) }
    }

    /// Registers the type `E` if it is new, and returns its index.
    fn add<E: Event>(&mut self) -> usize {
        let id = TypeId::of::<E>();
        if let Some(index) = self.types.iter().position(|known| known.id == id) {
            return index;
        }
        let read = |event: &RecordedEvent| event.decode::<E>().map(drop);
        let (is, has_name) = (RecordedEvent::is::<E>, RecordedEvent::has_name_of::<E>);
        self.types.push(EventType { id, name: E::NAME, is, has_name, read, people: people::<E> });
        let index = self.types.len() - 1;
        for name in E::NAMES {
            let indexes = self.by_name.entry(name).or_default();
            // Past schemas may share a name.
            if indexes.last() != Some(&index) {
                indexes.push(index);
            }
        }
        index
    }
}

/// Decodes the event. The program's code that upcasts it may panic.
fn read(ty: &EventType, event: &RecordedEvent) -> Result<(), String> {
    match catch_unwind(AssertUnwindSafe(|| (ty.read)(event))) {
        Ok(read) => read.map_err(|error| error.reason().to_owned()),
        Err(panic) => Err(format!("reading it panics: {}", panic_message(&*panic))),
    }
}

/// Collects the events of one aggregate or projection.
struct Events<'a> {
    readers: &'a mut EventReaders,
    found: Vec<(usize, StreamPlace)>,
}

impl EventVisitor for Events<'_> {
    fn visit<E: StreamEvent>(&mut self, place: StreamPlace) {
        self.found.push((self.readers.add::<E>(), place));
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
            self.readers.add::<H::Event>();
        }
    }
}
