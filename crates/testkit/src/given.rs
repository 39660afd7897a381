//! The situation before the command under test: events, the time, and the caller.

mod reading;
mod running;

use std::sync::Arc;
use std::time::Duration;

use catga_runtime::IncidentRun;
use catga_virtual_host::START;
use catga_vocabulary::{
    Boundary, Context, MessageId, NewEvent, SessionId, Stream, StreamEvent, Timestamp,
    check_tenant_name, derive_uuid,
};
use uuid::Uuid;

use crate::encoded_event::{EncodedEvent, PayloadDecoders};
use crate::events::IntoEvents;
use crate::past::{INCARNATION, PastEvents};

pub use self::running::Enter;
pub(crate) use self::running::encoded;

/// Begins a test, without any events.
pub fn given() -> Given {
    Given {
        past: PastEvents::default(),
        now: START,
        context: Context::default(),
        readers: PayloadDecoders::default(),
        run: None,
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
