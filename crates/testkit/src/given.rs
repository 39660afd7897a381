//! [`Given`]: the events, the time and the caller of a test, and the methods that run a handler or a fold on them.

use std::sync::Arc;
use std::time::Duration;

use catga_runtime::{IncidentOutcome, IncidentRun};
use catga_virtual_host::START;
use catga_vocabulary::secret_fields::with_passwords;
use catga_vocabulary::{
    Aggregate, Answer, Boundary, CallSite, Context, CurrentCall, Delivery, DomainError, Durable,
    Event, Failure, Fault, FaultCode, Format, Handle, Message, MessageId, NewEvent, Plain,
    Projection, RecordedEvent, Request, Scope, SessionId, Staged, StagedSend, Stream, StreamEvent,
    StreamKey, StreamName, Timestamp, Tx, View, ViewCell, Wire, check, check_tenant_name,
    derive_uuid,
};
use uuid::Uuid;

use crate::block_on;
use crate::encoded_event::{EncodedEvent, PayloadDecoders, reader};
use crate::events::IntoEvents;
use crate::past::{INCARNATION, PastEvents};
use crate::then::Then;

/// Begins a test, without any events.
pub fn given() -> Given {
    Given {
        past: PastEvents::default(),
        now: START,
        context: Context::default(),
        readers: PayloadDecoders::default(),
        run: None,
        outcome: None,
    }
}

/// The situation before the command under test: events, the time, and the caller.
///
/// Events are recorded as in a journal: in their format, with the next position, the next version of their
/// stream, and the [time](Self::at) at which they are added. Several commands can be tested from one
/// `Given`.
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
/// let past = catga_testkit::given().event(Deposited { account: 7, cents: 100 }).principal("ann");
///
/// assert_eq!(past.state::<Account>(&7).map(|account| account.cents), Some(100));
/// past.when(&Bank, Deposit { account: 7, cents: 30 }).then_reply(130);
/// ```
#[derive(Clone, Debug)]
pub struct Given {
    pub(crate) past: PastEvents,
    now: Timestamp,
    pub(crate) context: Context,
    pub(crate) readers: PayloadDecoders,
    /// The saga of an incident.
    pub(crate) run: Option<Arc<IncidentRun>>,
    /// What the command of an incident has recorded.
    pub(crate) outcome: Option<Arc<IncidentOutcome>>,
}

impl Given {
    /// Adds an event.
    ///
    /// # Panics
    /// If the event cannot be encoded.
    #[must_use]
    #[track_caller]
    pub fn event<E: StreamEvent>(mut self, event: E) -> Self {
        self.record(EncodedEvent::of(event));
        self
    }

    /// Adds several events: [`events!`](crate::events!), or an array or a vector of one type.
    ///
    /// # Panics
    /// If an event cannot be encoded.
    #[must_use]
    #[track_caller]
    pub fn events(mut self, events: impl IntoEvents) -> Self {
        for written in events.into_events().0 {
            self.record(written);
        }
        self
    }

    /// Adds an event that ends its stream, as [`Loaded::end`](catga_vocabulary::Loaded::end) does.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Event, Serialize, Deserialize)]
    /// # #[event(name = "cart.expired", stream = Cart, key = cart)]
    /// # struct Expired { cart: u64 }
    /// # #[derive(Clone, Default)]
    /// # struct Cart;
    /// # #[aggregate(name = "cart")]
    /// # impl Cart { fn expired(&mut self, _event: &Expired) {} }
    /// catga_testkit::given()
    ///     .end(Expired { cart: 7 })
    ///     .when_calling(async |tx| Answer::<bool>::Ok(tx.load::<Cart>(&7).await?.is_some()))
    ///     .then_fault(catga::FaultCode::StreamEnded);
    /// ```
    ///
    /// # Panics
    /// If the event cannot be encoded.
    #[must_use]
    #[track_caller]
    pub fn end<E: StreamEvent>(self, event: E) -> Self {
        self.boundary(Boundary::End, event)
    }

    /// Adds an event with which its stream begins again, as [`Loaded::begin_again`](catga_vocabulary::Loaded::begin_again)
    /// does.
    ///
    /// # Panics
    /// If the event cannot be encoded.
    #[must_use]
    #[track_caller]
    pub fn begin_again<E: StreamEvent>(self, event: E) -> Self {
        self.boundary(Boundary::BeginAgain, event)
    }

    #[track_caller]
    fn boundary<E: StreamEvent>(mut self, boundary: Boundary, event: E) -> Self {
        let mut written = EncodedEvent::of(event);
        written.event.tags.push(boundary.tag());
        self.record(written);
        self
    }

    /// Sets the time for the events that are added later, and for the handler's `tx.now()`. The default is
    /// 2026-01-01T00:00:00Z.
    #[must_use]
    pub fn at(mut self, time: Timestamp) -> Self {
        self.now = time;
        self
    }

    /// Advances the time.
    #[must_use]
    pub fn later(mut self, by: Duration) -> Self {
        let by_ms = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        self.now = Timestamp::from_millis(self.now.as_millis().saturating_add(by_ms));
        self
    }

    /// Runs the command as the [occurrence](catga_vocabulary::Context::occurrence) of a schedule at `time`.
    #[must_use]
    pub fn occurrence(mut self, time: Timestamp) -> Self {
        self.context.occurrence_ms = time.as_millis();
        self
    }

    /// Sets the caller.
    #[must_use]
    pub fn principal(mut self, principal: impl Into<Arc<str>>) -> Self {
        self.context.principal = Some(principal.into());
        self
    }

    /// Sets the grants of the caller.
    #[must_use]
    pub fn grants(mut self, grants: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.context.grants = grants.into_iter().collect();
        self
    }

    /// Sets the tenant of the call and of the events that are added later. The first tenant also gets the events before
    /// it, unless [`without_tenant`](Self::without_tenant) came first.
    ///
    /// The test then separates tenants as a node with `.separate_tenants()` does.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Event, Serialize, Deserialize)]
    /// # #[event(name = "invoice.issued", stream = Invoice, key = invoice)]
    /// # struct Issued { invoice: u64 }
    /// # #[derive(Clone, Default)]
    /// # struct Invoice;
    /// # #[aggregate(name = "invoice")]
    /// # impl Invoice { fn issued(&mut self, _event: &Issued) {} }
    /// catga_testkit::given()
    ///     .tenant("acme")
    ///     .event(Issued { invoice: 7 })
    ///     .tenant("globex")
    ///     .when_calling(async |tx| Answer::<bool>::Ok(tx.load::<Invoice>(&7).await?.is_some()))
    ///     .then_fault(catga::FaultCode::Denied);
    /// ```
    ///
    /// # Panics
    /// If a node would refuse the name, such as an empty one.
    #[must_use]
    #[track_caller]
    pub fn tenant(mut self, tenant: impl Into<Arc<str>>) -> Self {
        let tenant: Arc<str> = tenant.into();
        if let Err(why) = check_tenant_name(&tenant) {
            panic!("{why}");
        }
        if !self.past.tenants.are_separate {
            self.past.assign_to(&tenant);
        }
        self.past.tenants.are_separate = true;
        self.context.tenant = Some(tenant);
        self
    }

    /// Makes the call one without a tenant in a program that has [tenants](Self::tenant), such as a webhook or the
    /// sign-up of a guest. Its handler needs [`Tx::for_tenant`](catga_vocabulary::Tx::for_tenant).
    ///
    /// The events that are added later have no tenant either.
    #[must_use]
    pub fn without_tenant(mut self) -> Self {
        self.past.tenants.are_separate = true;
        self.context.tenant = None;
        self
    }

    /// Lets all [tenants](Self::tenant) use each stream of the aggregate `A`, as the builder's method of this name does.
    #[must_use]
    pub fn shared_by_tenants<A: Stream>(mut self) -> Self {
        self.past.tenants.share::<A>();
        self
    }

    /// Lets a call [without a tenant](Self::without_tenant) use people, as the builder's method of this name does.
    #[must_use]
    pub fn person_ids_are_global(mut self) -> Self {
        self.past.tenants.has_global_people = true;
        self
    }

    /// Sets the correlation id of the call.
    #[must_use]
    pub fn correlation(mut self, correlation: impl Into<Arc<str>>) -> Self {
        self.context.correlation = Some(correlation.into());
        self
    }

    /// The current time.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// The id that the `counter`-th call of `tx.new_id()` in the handler returns, from 0.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// use catga_testkit::given;
    ///
    /// let past = given();
    /// let second: Uuid = past.new_id(1);
    /// past.when_calling(async |tx| {
    ///     let _: Uuid = tx.new_id();
    ///     Answer::<Uuid>::Ok(tx.new_id())
    /// })
    /// .then_reply(second);
    /// ```
    pub fn new_id<T: From<Uuid>>(&self, counter: u64) -> T {
        derive_uuid(INCARNATION, self.message_id(), counter, self.now).into()
    }

    /// The id of the command under test, which follows the ids of the given events.
    fn message_id(&self) -> MessageId {
        MessageId::new(SessionId(1), self.past.offset().next().0)
    }

    #[track_caller]
    fn record(&mut self, written: EncodedEvent) {
        let NewEvent { name, stream, .. } = &written.event;
        assert!(self.past.end_of(stream).is_none(), "`{name}` follows the end of stream {stream}");
        self.readers.add(&written);
        self.past.record(written.event, self.now, self.context.tenant.clone());
    }
}

/// Aggregates, projections and deliveries, without a command.
impl Given {
    /// The aggregate of stream `key`, folded from its events; None if there are none.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Event, Serialize, Deserialize)]
    /// # #[event(name = "lamp.switched", stream = Lamp, key = room)]
    /// # struct Switched { room: String }
    /// # #[derive(Clone, Default)]
    /// # struct Lamp { is_on: bool }
    /// # #[aggregate(name = "lamp")]
    /// # impl Lamp {
    /// #     fn switched(&mut self, _event: &Switched) { self.is_on = !self.is_on; }
    /// # }
    /// use catga_testkit::given;
    ///
    /// let past = given().event(Switched { room: "hall".into() });
    /// assert!(past.state::<Lamp>("hall").expect("switched once").is_on);
    /// assert!(past.state::<Lamp>("attic").is_none());
    /// ```
    ///
    /// # Panics
    /// If the aggregate cannot fold an event, or `key` has the [wrong type](StreamKey).
    #[track_caller]
    pub fn state<A: Aggregate>(&self, key: &(impl StreamKey + ?Sized)) -> Option<A> {
        let stream = StreamName::of::<A>(key);
        if let Err(fault) = A::check_key(&key, &stream) {
            panic!("{fault}");
        }
        let mut state = None;
        for event in self.past.of_stream(&stream) {
            match event.fold_into(state) {
                Ok(next) => state = Some(next),
                Err(error) => panic!("{error}"),
            }
        }
        state
    }

    /// The projection, folded from all events.
    ///
    /// # Panics
    /// If the projection cannot fold an event.
    #[track_caller]
    pub fn projection<P: Projection>(&self) -> P {
        let mut projection = P::default();
        for event in self.seen_by::<P>() {
            if let Err(error) = projection.fold(&event) {
                panic!("projection `{}`: {error}", P::NAME);
            }
        }
        projection
    }

    /// A view of the projection, folded from all events, for a service under test. Later events do not
    /// change it.
    ///
    /// # Panics
    /// If the projection cannot fold an event.
    #[track_caller]
    pub fn view<P: Projection>(&self) -> View<P> {
        let cell = ViewCell::new(P::default());
        if let Err((_, error)) = cell.fold(&self.seen_by::<P>(), self.past.offset()) {
            panic!("projection `{}`: {error}", P::NAME);
        }
        View::over(Arc::new(cell))
    }

    /// The last event of type `E`, and its first delivery to `subscriber`.
    ///
    /// Call the method of the subscriber with both. Set `delivery.attempt` to test a retry.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Event, Serialize, Deserialize)]
    /// # #[event(name = "lamp.switched", stream = Lamp, key = room)]
    /// # struct Switched { room: String }
    /// # #[derive(Clone, Default)]
    /// # struct Lamp;
    /// # #[aggregate(name = "lamp")]
    /// # impl Lamp { fn switched(&mut self, _event: &Switched) {} }
    /// # struct Mailer;
    /// # impl Mailer {
    /// #     async fn notify(&self, event: &Switched, delivery: &Delivery) -> Result<(), String> {
    /// #         if delivery.attempt == 1 { Err(event.room.clone()) } else { Ok(()) }
    /// #     }
    /// # }
    /// use catga_testkit::{block_on, given};
    ///
    /// let past = given().event(Switched { room: "hall".into() });
    /// let (event, mut delivery) = past.delivered::<Switched>("notify-by-mail");
    /// assert!(block_on(Mailer.notify(&event, &delivery)).is_err(), "the mail server is down");
    /// delivery.attempt = 2;
    /// assert!(block_on(Mailer.notify(&event, &delivery)).is_ok());
    /// ```
    ///
    /// # Panics
    /// If there is no such event.
    #[track_caller]
    pub fn delivered<E: Event>(&self, subscriber: &'static str) -> (E, Delivery) {
        let Some(last) = self.past.events().iter().rfind(|event| event.is::<E>()) else {
            panic!("there is no event `{}` to deliver to `{subscriber}`", E::NAME);
        };
        match last.decode() {
            Ok(event) => (event, Delivery::new(subscriber, Some(last.meta.clone()), 1)),
            Err(error) => panic!("{error}"),
        }
    }

    /// The events that the projection subscribes to.
    fn seen_by<P: Projection>(&self) -> Vec<RecordedEvent> {
        let events = self.past.events().iter();
        events.filter(|event| P::EVENTS.contains(&&*event.name)).cloned().collect()
    }
}

/// Runs the command under test.
impl Given {
    /// Lets `service` handle `message`, a command or a query.
    ///
    /// Like a node, it validates the message, runs the handler once in a transaction, and records the effect if its
    /// conditions hold. The message and the answer are encoded and decoded, as between two nodes. Timers that the
    /// handler awaits are virtual, and end at once.
    ///
    /// # Panics
    /// If the handler panics, if encoding fails, or in an asynchronous test.
    #[must_use = "nothing is checked yet: go on with `.then_…`"]
    #[track_caller]
    pub fn when<S, M>(&self, service: &S, message: M) -> Then<M::Reply, M::Error>
    where
        M: Request,
        S: Handle<M, Scope: Enter>,
    {
        block_on(self.when_async(service, message))
    }

    /// As [`when`](Self::when), in an asynchronous test, or for a handler that needs the runtime of the
    /// test.
    ///
    /// # Panics
    /// If the handler panics, or if encoding fails.
    ///
    /// # Cancel safety
    /// Dropping the future changes nothing.
    #[must_use = "nothing is checked yet: go on with `.then_…`"]
    pub async fn when_async<S, M>(&self, service: &S, message: M) -> Then<M::Reply, M::Error>
    where
        M: Request,
        S: Handle<M, Scope: Enter>,
    {
        let name = format!("`{}`", M::NAME);
        if let Err(fault) = check(&message) {
            return self.then(&name, Err(Failure::Fault(fault)), Staged::default());
        }
        let message = with_passwords(|| round_trip::<M, M>(&message, "it"));
        let mut tx = self.tx();
        let handling = async { service.handle(message, S::Scope::enter(&mut tx)).await };
        let site = if S::Scope::RECORDS { CallSite::Transaction } else { CallSite::Other };
        let (answer, _postponed) = site.scope(self.current_call().scope(handling)).await;
        let answer = match answer {
            Ok(reply) => Ok(round_trip::<M, _>(&reply, "its reply")),
            Err(Failure::Domain(error)) => {
                Err(Failure::Domain(round_trip::<M, _>(&error, "its error")))
            }
            Err(Failure::Fault(fault)) => Err(Failure::Fault(fault)),
        };
        let mut then = self.finish(&name, answer, tx).await;
        then.given.readers.fallback = Some(reader::<M>());
        then
    }

    /// Runs a function that takes a transaction, to test a part of a handler.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Event, Serialize, Deserialize)]
    /// # #[event(name = "seat.taken", stream = Seat, key = seat)]
    /// # struct SeatTaken { seat: u32 }
    /// # #[derive(Clone)]
    /// # struct Seat;
    /// # #[aggregate(name = "seat")]
    /// # impl Seat { fn taken(_event: &SeatTaken) -> Self { Self } }
    /// use catga_testkit::given;
    ///
    /// async fn take_first_free(tx: &mut Tx, seats: &[u32]) -> Answer<Option<u32>> {
    ///     for seat in seats {
    ///         if tx.load::<Seat>(seat).await?.is_none() {
    ///             tx.create(SeatTaken { seat: *seat })?;
    ///             return Ok(Some(*seat));
    ///         }
    ///     }
    ///     Ok(None)
    /// }
    ///
    /// // An `async` closure is required, because the future borrows the transaction.
    /// given()
    ///     .event(SeatTaken { seat: 1 })
    ///     .when_calling(async |tx| take_first_free(tx, &[1, 2, 3]).await)
    ///     .then_reply(Some(2))
    ///     .then_events([SeatTaken { seat: 2 }]);
    /// ```
    ///
    /// # Panics
    /// If the function panics, or in an asynchronous test.
    #[must_use = "nothing is checked yet: go on with `.then_…`"]
    #[track_caller]
    pub fn when_calling<R, E: DomainError>(
        &self,
        function: impl AsyncFnOnce(&mut Tx) -> Answer<R, E>,
    ) -> Then<R, E> {
        block_on(self.when_calling_async(function))
    }

    /// As [`when_calling`](Self::when_calling), in an asynchronous test.
    ///
    /// # Panics
    /// If the function panics.
    ///
    /// # Cancel safety
    /// Dropping the future changes nothing.
    #[must_use = "nothing is checked yet: go on with `.then_…`"]
    pub async fn when_calling_async<R, E: DomainError>(
        &self,
        function: impl AsyncFnOnce(&mut Tx) -> Answer<R, E>,
    ) -> Then<R, E> {
        let mut tx = self.tx();
        let calling = self.current_call().scope(async { function(&mut tx).await });
        // The function may belong to a subscriber, which may call other systems although it has a `Tx`.
        let (answer, _postponed) = CallSite::Other.scope(calling).with_tx(true).await;
        self.finish("the function", answer, tx).await
    }

    /// The given context as the current one. `tx.for_tenant` can change it, even if it is empty.
    fn current_call(&self) -> CurrentCall {
        CurrentCall::of(&self.context).enter(CurrentCall::nested)
    }

    pub(crate) fn tx(&self) -> Tx {
        let id = self.message_id();
        let views = self.past.offset();
        let past = Arc::new(self.past.clone());
        Tx::new(id, INCARNATION, self.now, views, self.context.clone(), past)
    }

    pub(crate) fn then<R, E>(
        &self,
        name: &str,
        answer: Answer<R, E>,
        staged: Staged,
    ) -> Then<R, E> {
        let tenant = self.context.tenant.clone();
        Then { name: name.to_owned(), given: self.clone(), answer, staged, tenant, has_tx: true }
    }

    async fn finish<R, E: DomainError>(
        &self,
        name: &str,
        answer: Answer<R, E>,
        tx: Tx,
    ) -> Then<R, E> {
        if answer.is_ok()
            && let Err(fault) = tx.check_indexes(&self.past).await
        {
            tx.with_staged(|staged| staged.fail(fault));
        }
        let tenant = tx.context().tenant.clone();
        let (answer, staged) = self.settle(name, answer, tx);
        Then { tenant, ..self.then(name, answer, staged) }
    }

    /// Returns the answer and the effect that a node would record for the result of a handler.
    fn settle<R, E: DomainError>(
        &self,
        name: &str,
        answer: Answer<R, E>,
        tx: Tx,
    ) -> (Answer<R, E>, Staged) {
        let is_recorded = match &answer {
            Ok(_) => true,
            Err(Failure::Domain(error)) => !error.is_transient(),
            Err(Failure::Fault(_)) => false,
        };
        if !is_recorded {
            return (answer, Staged::default());
        }
        let tenant = tx.context().tenant.clone();
        let mut staged = match tx.finish() {
            Ok(staged) => staged,
            Err(fault) => return (Err(Failure::Fault(fault)), Staged::default()),
        };
        if answer.is_err() {
            // A rejection records no events and no sends, but its conditions must still hold.
            staged.events.clear();
            staged.sends.clear();
            staged.boundaries.clear();
        }
        for send in &staged.sends {
            if let StagedSend::Send { command, schedule: Some(schedule), .. } = send
                && let Err(fault) = catga_runtime::check_schedule(&command.name, schedule)
            {
                return (Err(Failure::Fault(fault)), Staged::default());
            }
        }
        if let Err(fault) = self.past.admit_events(&staged, tenant.as_deref()) {
            return (Err(Failure::Fault(fault)), Staged::default());
        }
        if let Some(end) = staged.events.iter().find_map(|event| self.past.end_of(&event.stream)) {
            return (Err(Fault::stream_ended(&end.meta.stream).into()), Staged::default());
        }
        // Loaded and required state cannot have changed, so only an `emit` without `load` can conflict.
        let conflict = staged.conditions.iter().find_map(|on| self.past.conflict(on));
        if let Some(event) = conflict {
            let message = format!(
                "{name} emits to the existing stream {} without loading it: load it first, or record \
                 an event that continues it",
                event.meta.stream
            );
            let fault = Fault::new(FaultCode::StreamExists, message);
            return (Err(Failure::Fault(fault)), Staged::default());
        }
        (answer, staged)
    }
}

/// Creates the second argument of a handler for a test: its transaction, or nothing.
pub trait Enter: Scope {
    /// The second argument of the handler.
    fn enter(tx: &mut Tx) -> Self::Argument<'_>;
}

impl Enter for Durable {
    fn enter(tx: &mut Tx) -> &mut Tx {
        tx
    }
}

impl Enter for Plain {
    fn enter(_: &mut Tx) {}
}

/// Encodes `value` in the format of `M`.
pub(crate) fn encoded<M: Message, T: Wire>(value: &T, what: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Err(error) = M::Format::encode(value, &mut bytes) {
        panic!("`{}`: {what} cannot be encoded: {error}", M::NAME);
    }
    bytes
}

/// Encodes and decodes `value`, as between two nodes.
fn round_trip<M: Message, T: Wire>(value: &T, what: &str) -> T {
    match M::Format::decode_stored(&encoded::<M, T>(value, what)) {
        Ok(value) => value,
        Err(error) => panic!("`{}`: {what} cannot be decoded: {error}", M::NAME),
    }
}
