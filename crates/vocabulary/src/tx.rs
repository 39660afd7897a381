//! The transaction of a handler. It owns what the handler has loaded and staged. Streams come in from a source;
//! events, jobs and their conditions go out, and the runtime makes one effect of them.

mod calendar;
mod due;
mod ending;
mod folded;
mod index;
mod index_check;
mod loaded;
mod opened;
mod send;
mod send_policy;
mod small_map;
mod source;
mod staged;

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use uuid::Uuid;

pub use self::calendar::{Calendar, CalendarRule, Missed};
pub use self::due::Due;
pub use self::ending::StagedBoundary;
use self::folded::Folded;
pub use self::index::IndexName;
pub use self::index_check::IndexCheck;
pub use self::loaded::Loaded;
pub use self::opened::Opened;
pub use self::send::{ScheduleOptions, SendOptions, StagedSchedule, StagedSend};
pub use self::send_policy::SendPolicy;
use self::source::RecordedAggregate;
pub use self::source::{
    AggregateSlice, AggregateState, AggregateType, Source, StreamSlice, read_state,
};
use self::staged::ExpectedStream;
pub use self::staged::{Staged, StagedPerson};
use crate::id::{delivery_id, uuid_at};
use crate::stream::{check_ids, check_key};
use crate::{
    Aggregate, AlikeVariants, Condition, Context, CurrentCall, Event, EventMeta, EventShape, Fault,
    FaultCode, FoldError, Folds, HashKey, IdCheck, MessageId, NewEvent, Offset, Person, Position,
    RecordedEvent, Stream, StreamEvent, StreamKey, StreamName, Tag, Timestamp, blind_index_id,
    check_tenant_name, derive_uuid, is_of_blind_index, needs_owner, person_id, person_record,
    read_back,
};

/// The transaction of one command or delivery: the events that it records, and their conditions.
///
/// A handler may run several times for one command, but only one attempt commits. Every attempt gets the
/// same [`new_id`](Self::new_id) and the same [`now`](Self::now). External I/O belongs in subscribers.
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
/// struct Bank;
///
/// #[service]
/// impl Bank {
///     async fn deposit(&self, cmd: Deposit, tx: &mut Tx) -> Answer<u64> {
///         let account = tx.open::<Account>(&cmd.account).await?;
///         Ok(account.emit(Deposited { account: cmd.account, cents: cmd.cents })?.cents)
///     }
/// }
/// ```
pub struct Tx {
    shared: Arc<TxState>,
    /// Counts the generated ids. Atomic, so that `new_id` can be called in the arguments of another method.
    ids: AtomicU64,
    /// None in the tests of handlers, and for an event that is older than the secret of its journal.
    id_key: Option<HashKey>,
    /// None unless the application is a shard.
    id_check: Option<Arc<IdCheck>>,
}

/// Keep it below 1 KiB: glibc takes several times as long for larger allocations.
struct TxState {
    message_id: MessageId,
    incarnation: u64,
    now: Timestamp,
    /// The offset of the slowest view that the handler's service can reach, when the handler started.
    views: Offset,
    context: Context,
    /// The context with the tenant of [`Tx::for_tenant`].
    acting: OnceLock<Box<Context>>,
    source: Arc<dyn Source>,
    /// Shared with the loaded aggregates of this attempt.
    staged: Mutex<Staged>,
}

impl Tx {
    /// A transaction for one attempt at `message_id`.
    #[inline]
    pub fn new(
        message_id: MessageId,
        incarnation: u64,
        now: Timestamp,
        views: Offset,
        context: Context,
        source: Arc<dyn Source>,
    ) -> Self {
        let acting = OnceLock::new();
        let staged = Mutex::default();
        let shared =
            TxState { message_id, incarnation, now, views, context, acting, source, staged };
        Self { shared: Arc::new(shared), ids: AtomicU64::new(0), id_key: None, id_check: None }
    }

    /// A transaction for one attempt at delivering the event of `meta` to `subscriber`.
    ///
    /// Repeated deliveries, on any node, get the same values: [`message_id`](Self::message_id) and
    /// [`new_id`](Self::new_id) derive from the subscriber's name and the event's position, and
    /// [`now`](Self::now) is the event's time.
    pub fn for_delivery(
        subscriber: &str,
        meta: &EventMeta,
        views: Offset,
        source: Arc<dyn Source>,
    ) -> Self {
        let Position { incarnation, offset, .. } = meta.position;
        let message_id = delivery_id(subscriber, offset, meta.index);
        Self::new(message_id, incarnation, meta.at, views, meta.context(), source)
    }

    /// Makes the ids of this transaction depend on a secret. Each attempt must get the same key.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn with_id_key(mut self, key: Option<HashKey>) -> Self {
        self.id_key = key;
        self
    }

    /// Makes this transaction draw each id until `check` takes it. Each attempt must get the same check.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn with_id_check(mut self, check: Option<Arc<IdCheck>>) -> Self {
        self.id_check = check;
        self
    }

    /// The command's id, the same for every attempt. In a delivery it identifies the delivery on every node;
    /// the recorded effect has another id.
    pub fn message_id(&self) -> MessageId {
        self.shared.message_id
    }

    /// The wall time at the node that was called, the same for every attempt. In a delivery it is the time of
    /// the delivered event, and the recorded events get the time at which they are recorded.
    pub fn now(&self) -> Timestamp {
        self.shared.now
    }

    /// The context of the call: principal, tenant, correlation, trace.
    pub fn context(&self) -> &Context {
        self.shared.context()
    }

    /// Generates an id. The n-th call returns the same id in every attempt.
    ///
    /// It is a UUID of version 7: the time [`now`](Self::now), and 74 bits that no caller can predict. Make tokens in
    /// commands: the ids of a subscriber must survive a restore, so the owner of a backup can compute them.
    ///
    /// On hashed shards, the id is a key of the shard that runs the handler. That leaves fewer unpredictable bits: 72
    /// with four shards, and 64 with 1,024.
    ///
    /// All attempts of one call get the same ids, also at the next leader. In the testkit, the ids follow from the
    /// seed. For sequential numbers, keep a counter in an aggregate.
    pub fn new_id<T: From<Uuid>>(&self) -> T {
        self.accepted_uuid().into()
    }

    fn accepted_uuid(&self) -> Uuid {
        loop {
            let id = self.next_uuid();
            match self.id_check.as_ref().map_or(Ok(true), |check| check(id)) {
                Ok(true) => return id,
                Ok(false) => {}
                Err(fault) => {
                    self.shared.staged().fail(fault);
                    return id;
                }
            }
        }
    }

    fn next_uuid(&self) -> Uuid {
        let TxState { incarnation, message_id, now, .. } = *self.shared;
        let counter = self.ids.fetch_add(1, Ordering::Relaxed);
        let Some(key) = self.id_key else {
            return derive_uuid(incarnation, message_id, counter, now);
        };
        uuid_at(now, key.hash([incarnation, message_id.session.0, message_id.sequence, counter]))
    }

    /// Acts for `tenant` from here on, as in the sign-up of a guest. The streams, jobs and people of the transaction
    /// are then that tenant's, and so is [`Context::current`]. The idempotency key stays the caller's.
    ///
    /// This grants access to all data of that tenant. So if a client has chosen the tenant, check its right first, or
    /// begin a stream that an existing tenant already has.
    ///
    /// ```
    /// # fn example(tx: &mut catga::Tx) -> Result<(), catga::Fault> {
    /// let organisation: catga::prelude::Uuid = tx.new_id();
    /// tx.for_tenant(organisation.to_string())?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// `denied` if the transaction acts for another tenant, and `invalid-message` if `tenant` is blank or too long. The
    /// transaction then records nothing, even if the handler ignores the fault.
    pub fn for_tenant(&mut self, tenant: impl Into<Arc<str>>) -> Result<(), Fault> {
        let acted = self.act_for(tenant.into());
        acted.inspect_err(|fault| self.shared.staged().fail(fault.clone()))
    }

    /// Acts [for the tenant](Self::for_tenant) that owns the stream `key`, as in a webhook that knows only the id of a
    /// payment. Returns false, and changes nothing, if the stream does not exist.
    ///
    /// # Errors
    /// As [`for_tenant`](Self::for_tenant). Also when the stream cannot be read, or belongs to no tenant, and when
    /// `key` has the [wrong type](StreamKey).
    ///
    /// # Cancel safety
    /// Dropping the future leaves the transaction unchanged.
    pub async fn for_tenant_of<S: Stream>(
        &mut self,
        key: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<bool, Fault> {
        let stream = StreamName::of::<S>(key);
        S::check_key(&key, &stream)?;
        match self.shared.source.owner(&stream).await? {
            None => Ok(false),
            Some(Some(owner)) => self.for_tenant(owner).map(|()| true),
            Some(None) => Err(needs_owner(S::CATEGORY)),
        }
    }

    fn act_for(&self, tenant: Arc<str>) -> Result<(), Fault> {
        match &self.context().tenant {
            Some(own) if *own == tenant => return Ok(()),
            Some(_) => return Err(Fault::denied("the call already acts for another tenant")),
            None => check_tenant_name(&tenant).map_err(Fault::invalid)?,
        }
        CurrentCall::set_tenant(&tenant);
        let context = Context { tenant: Some(tenant), ..self.shared.context.clone() };
        self.shared.acting.get_or_init(|| Box::new(context));
        Ok(())
    }

    /// Records `event` as the first of a new stream and returns the aggregate.
    ///
    /// The effect conflicts if the stream exists. To continue an existing stream, [`load`](Self::load) or
    /// [`open`](Self::open) it and emit there.
    ///
    /// # Errors
    /// When the aggregate cannot begin with such an event. [`StreamExists`](FaultCode::StreamExists) if this
    /// transaction has loaded the stream and found it, or has recorded an event in it.
    pub fn create<E: StreamEvent>(&mut self, event: E) -> Result<Loaded<E::Stream>, Fault>
    where
        E::Stream: Aggregate + Folds<E>,
    {
        let event = self.shared.new_event(&event)?;
        let stream = event.0.stream.clone();
        self.shared.staged().check_absent(&stream, E::NAME)?;
        Loaded::begin(self.shared.clone(), stream, event)
    }

    /// Records `event` at the end of its stream, at any version. The command fails if the stream has ended.
    ///
    /// It does not load the aggregate. The command also fails if the event creates the state and the stream exists,
    /// if the event cannot create the state and the stream does not exist, or if the aggregate has a constructor and no
    /// method for the event.
    ///
    /// If the aggregate has indexes, the node reads its state to run the index methods, and adds no condition.
    pub fn append<E: StreamEvent>(&mut self, event: E) {
        self.shared.stage(&event);
    }

    /// Loads the aggregate of the stream `key`; none if the stream does not exist.
    ///
    /// The effect conflicts if another event is appended to the stream before it is applied, also if the
    /// stream does not exist yet.
    ///
    /// # Errors
    /// When the stream has [ended](Loaded::end), or cannot be read or folded. When `key` has the
    /// [wrong type](StreamKey).
    ///
    /// # Cancel safety
    /// Dropping the future leaves the transaction unchanged.
    pub async fn load<A: Aggregate>(
        &mut self,
        key: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<Option<Loaded<A>>, Fault> {
        self.open(key).await.map(Opened::into_loaded)
    }

    /// As [`load`](Self::load), but returns `None` for a stream that has [ended](Loaded::end) too. So a handler can
    /// answer "not found" for an article that was deleted, as for one that never existed.
    ///
    /// # Errors
    /// As [`load`](Self::load), except for `stream-ended`.
    ///
    /// # Cancel safety
    /// Dropping the future leaves the transaction unchanged.
    pub async fn find<A: Aggregate>(
        &mut self,
        key: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<Option<Loaded<A>>, Fault> {
        match self.load(key).await {
            // An ended stream never begins again, so the effect needs no condition on it.
            Err(fault) if fault.code() == FaultCode::StreamEnded => Ok(None),
            loaded => loaded,
        }
    }

    /// Opens the stream `key`, which may not exist yet, to record an event in it.
    ///
    /// Like [`load`](Self::load), it makes the effect conflict if another event is appended to the stream before.
    ///
    /// # Errors
    /// When the stream has [ended](Loaded::end), or cannot be read or folded. When `key` has the
    /// [wrong type](StreamKey).
    ///
    /// # Cancel safety
    /// Dropping the future leaves the transaction unchanged.
    pub async fn open<A: Aggregate>(
        &mut self,
        key: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<Opened<A>, Fault> {
        let stream = StreamName::of::<A>(key);
        check_ids::<A, _>(key, &stream)?;
        let shared = &self.shared;
        let known = shared.staged().known::<A>(&stream)?;
        let folded = match known {
            Some(folded) => folded,
            None => {
                let recorded = RecordedAggregate::<A>::read(&*shared.source, &stream).await?;
                if recorded.version > 0 && shared.source.has_tenants() {
                    shared.source.check_tenant(&stream, shared.context().tenant.as_deref()).await?;
                }
                shared.staged().fix(&stream, recorded)
            }
        };
        let mut staged = shared.staged();
        let folded = shared.fold_staged(&staged, &stream, folded)?;
        staged.keep(&stream, &folded);
        drop(staged);
        let loaded = folded.into_loaded(&stream, shared);
        if loaded.is_none() {
            check_key::<A>(&key, &stream)?;
        }
        Ok(Opened { loaded, stream, shared: Arc::clone(shared) })
    }

    /// Narrows the condition on the lists and read models that the handler reads to the events with `tag`.
    ///
    /// Without this call, the handler runs again if one of them has missed any event that it folds. Commands that
    /// record such events then run one after the other. With it, only commands for the same tag do.
    ///
    /// A tag narrows only the types of events that declare it: any other event of the view still conflicts. It narrows
    /// a list only if the name of the index includes that of the tag, and the first `is` has the tag's value.
    /// For a projection or a table, the tag must cover all that the handler reads of it.
    ///
    /// The tag also covers the reads of a task that shares the read models, clients or node handle of the handler's
    /// service through an `Arc`. Otherwise only a task with its own clone of them is guarded.
    ///
    /// A transaction with events or jobs fails if no event of the program declares the tag, as after a typing error.
    pub fn require(&mut self, tag: Tag) {
        let after = self.shared.views;
        let mut staged = self.shared.staged();
        if !std::mem::replace(staged.tags.entry(&tag), true) {
            staged.conditions.push(Condition::TagQuiet { tag, after });
        }
    }

    /// Lets the transaction commit only while the lease `name` is held with the fencing token `token`.
    ///
    /// # Errors
    /// [`LeaseLost`](FaultCode::LeaseLost) if the lease was released, has expired or has another token. The handler
    /// runs again and gets this fault if that happens before its effect is applied. The transaction then records
    /// nothing, even if the handler ignores the fault.
    ///
    /// # Cancel safety
    /// Dropping the future leaves the transaction unchanged.
    pub async fn require_lease(&mut self, name: &str, token: u64) -> Result<(), Fault> {
        let condition = self.shared.source.lease(name, token).await;
        let mut staged = self.shared.staged();
        let condition = condition.inspect_err(|fault| staged.fail(fault.clone()))?;
        push(&mut staged.conditions, condition);
        Ok(())
    }

    /// Returns the person `id`, to encrypt data that can be erased later.
    ///
    /// ```
    /// # use catga_vocabulary::{Fault, Format, Personal, Tx};
    /// # async fn demo<F: Format>(tx: &mut Tx) -> Result<(), Fault> {
    /// let customer = tx.person("customer-17").await?;
    /// let name: Personal<String, F> = customer.encrypt(&"Ann".to_owned())?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Within a tenant, ids with the same text are one person. So a number needs its kind, as in `("customer", 17)`.
    ///
    /// The id is stored unencrypted for ever, so it must reveal nothing about the person. A person's key is recorded
    /// in the same effect as the first data. The effect conflicts if the person is erased before it is applied.
    ///
    /// # Errors
    /// [`PersonErased`](crate::FaultCode::PersonErased) once the person was erased. A subscriber should handle it,
    /// since it gets the events of erased people too. Also when the id is empty or a bare number, or the node has no
    /// root keys. In a program with tenants, `denied` if the transaction acts for none.
    ///
    /// # Cancel safety
    /// Dropping the future leaves the transaction unchanged.
    pub async fn person(&mut self, id: &(impl StreamKey + Sync + ?Sized)) -> Result<Person, Fault> {
        let id = person_id(id);
        if id.parse::<i128>().is_ok() {
            return Err(Fault::invalid(format!(
                "the id `{id}` of a person has no kind, so a customer and an employee could share it; write \
                 `(\"customer\", id)`, or `tx.numbered_person(id)` if people are already stored under numbers"
            )));
        }
        self.checked_person(id).await
    }

    /// As [`person`](Self::person), where `id` may be a bare number. That is right only if all people of the program
    /// take their numbers from one sequence.
    ///
    /// # Errors
    /// As [`person`](Self::person).
    ///
    /// # Cancel safety
    /// Dropping the future leaves the transaction unchanged.
    pub async fn numbered_person(
        &mut self,
        id: &(impl StreamKey + Sync + ?Sized),
    ) -> Result<Person, Fault> {
        self.checked_person(person_id(id)).await
    }

    async fn checked_person(&mut self, id: Arc<str>) -> Result<Person, Fault> {
        if id.is_empty() {
            return Err(Fault::invalid("the id of a person is empty"));
        }
        if is_of_blind_index(&id) {
            return Err(Fault::invalid(format!("the id `{id}` of a person is reserved")));
        }
        self.staged_person(id).await
    }

    /// The key of the blind index `name`; called by the runtime.
    #[doc(hidden)]
    pub async fn blind_index_key(&mut self, name: &str) -> Result<Person, Fault> {
        self.staged_person(blind_index_id(name)).await
    }

    async fn staged_person(&mut self, id: Arc<str>) -> Result<Person, Fault> {
        let known = self.shared.staged().person_indexes.get(&id).copied();
        if let Some(index) = known {
            return Ok(self.shared.staged().people[index].person.clone());
        }
        let found = self.shared.source.person(&id, self.context().tenant.as_deref()).await?;
        let person = found.person.clone();
        let mut staged = self.shared.staged();
        let key = person_record(person.stored_id());
        staged.conditions.push(Condition::RecordAt { key, offset: found.recorded });
        *staged.person_indexes.entry(&id) = staged.people.len();
        staged.people.push(found);
        Ok(person)
    }

    /// Called by the blind index with the name `index` before it hashes `value`.
    ///
    /// # Errors
    /// When `value` belongs to another shard, or the shards do not declare the index.
    #[doc(hidden)]
    pub fn admit_hashed(&self, index: &str, value: &dyn StreamKey) -> Result<(), Fault> {
        self.shared.source.admit_hashed(index, value)
    }

    /// Called by an index before it reads or hashes a value.
    ///
    /// # Errors
    /// When `index` is not declared, or may be an earlier one under another name, or has values in another form.
    #[doc(hidden)]
    pub async fn use_index(&mut self, index: IndexName) -> Result<(), Fault> {
        if self.shared.staged().indexes.contains(&index) {
            return Ok(());
        }
        if let Some(condition) = self.shared.source.use_index(index).await? {
            let mut staged = self.shared.staged();
            staged.conditions.push(condition);
            staged.indexes.push(index);
        }
        Ok(())
    }

    /// Maps the events that the transaction records; called by the runtime.
    #[doc(hidden)]
    pub fn filter_map_events<T>(&self, map: impl FnMut(&NewEvent) -> Option<T>) -> Vec<T> {
        self.shared.staged().events.iter().filter_map(map).collect()
    }

    /// Takes the streams that must exist for the appended events; called by the runtime. No condition is needed, since
    /// a stream exists for good.
    #[doc(hidden)]
    pub fn take_continued_streams(&self) -> Vec<StreamName> {
        std::mem::take(&mut self.shared.staged().continued)
    }

    /// Gives the runtime what is staged so far.
    #[doc(hidden)]
    pub fn with_staged<T>(&self, access: impl FnOnce(&mut Staged) -> T) -> T {
        access(&mut self.shared.staged())
    }

    /// Ends the transaction; called by the runtime.
    ///
    /// # Errors
    /// The first fault of a method that returns no `Result`, such as `emit`.
    pub fn finish(self) -> Result<Staged, Fault> {
        Ok(std::mem::take(&mut *self.finish_in_place()?))
    }

    /// As [`finish`](Self::finish), but does not move the large result.
    #[doc(hidden)]
    pub fn finish_in_place(&self) -> Result<MutexGuard<'_, Staged>, Fault> {
        let mut staged = self.shared.staged();
        if let Some(fault) = staged.error.take() {
            return Err(fault);
        }
        staged.collect_states();
        Ok(staged)
    }
}

crate::debug_struct!(
    Tx,
    |tx| message_id: tx.shared.message_id, now: tx.shared.now, staged: *tx.shared.staged()
);

impl TxState {
    fn context(&self) -> &Context {
        self.acting.get().map_or(&self.context, |acting| acting)
    }

    fn staged(&self) -> MutexGuard<'_, Staged> {
        self.staged.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// As [`new_event`], if the source admits the type.
    #[inline]
    fn new_event<E: Event>(&self, event: &E) -> Result<(NewEvent, E), Fault> {
        self.source.admit_event(std::any::TypeId::of::<E>(), EventShape::of::<E>)?;
        new_event(event)
    }

    fn stage<E: StreamEvent>(&self, event: &E) {
        let encoded = self.new_event(event);
        let mut staged = self.staged();
        let place = E::Stream::place_of(E::NAME);
        let pushed = encoded.and_then(|(event, _)| {
            if let Some(check) = <E::Stream as Stream>::INDEX_CHECK {
                staged.note_indexed(&event.stream, check);
            }
            staged.push_at(place, event)
        });
        if let Err(fault) = pushed {
            staged.fail(fault);
        }
    }

    /// Converts a staged event so that it can be folded. Its position is not known yet.
    fn as_recorded(&self, event: &NewEvent, version: u64) -> RecordedEvent {
        RecordedEvent {
            name: event.name.as_ref().into(),
            schema: event.schema,
            payload: event.payload.clone(),
            tags: event.tags.as_slice().into(),
            meta: self.meta(event.stream.clone(), version),
        }
    }

    fn meta(&self, stream: StreamName, version: u64) -> EventMeta {
        let position = Position { incarnation: self.incarnation, ..Position::default() };
        EventMeta {
            may_be_unread: false,
            message_id: self.message_id,
            correlation: self.context.correlation.clone(),
            causation: self.context.causation,
            principal: self.context.principal.clone(),
            tenant: self.context().tenant.clone(),
            trace: self.context.trace,
            ..EventMeta::new(position, stream, version, self.now)
        }
    }

    /// Folds the staged events of `stream` that `folded` lacks.
    fn fold_staged<A: Aggregate>(
        &self,
        staged: &Staged,
        stream: &StreamName,
        mut folded: Folded<A>,
    ) -> Result<Folded<A>, Fault> {
        let known = staged.streams.get(stream).filter(|known| known.version() > folded.version);
        let Some(known) = known else { return Ok(folded) };
        let mut state = folded.state.map(Arc::unwrap_or_clone);
        for index in known.events_after(folded.version) {
            let event = &staged.events[index];
            folded.version += 1;
            folded.bytes += event.payload.len();
            let event = self.as_recorded(event, folded.version);
            state = Some(event.fold_into(state).map_err(unreadable)?);
        }
        Ok(Folded { state: state.map(Arc::new), ..folded })
    }

    /// Records `event` as version `version` of `stream`, which has a condition already or is absent. Returns the
    /// state after it, and the length of its payload. It folds the decoded event, as later readers do.
    fn append_to<A, E>(
        &self,
        stream: &StreamName,
        state: Option<A>,
        version: u64,
        (recorded, event): (NewEvent, E),
    ) -> Result<(A, usize), Fault>
    where
        A: Aggregate + Folds<E>,
        E: StreamEvent<Stream = A>,
    {
        if recorded.stream != *stream {
            let own = &recorded.stream;
            let message = format!("event `{}` belongs to stream {own}, not to {stream}", E::NAME);
            return Err(Fault::internal(message));
        }
        let bytes = recorded.payload.len();
        let meta = self.meta(stream.clone(), version);
        let state = A::fold_event(state, &event, &meta).map_err(unreadable)?;
        let mut staged = self.staged();
        if let Some(check) = A::INDEX_CHECK {
            staged.note_indexed(stream, check);
        }
        staged.push(recorded, ExpectedStream::Absent)?;
        Ok((state, bytes))
    }
}

impl Condition {
    /// The stream whose version the condition is about; none for another kind.
    pub fn stream(&self) -> Option<&StreamName> {
        match self {
            Self::StreamAt { stream, .. }
            | Self::StreamAbsent { stream }
            | Self::WrittenBy { stream, .. } => Some(stream),
            Self::RecordAt { .. } | Self::TagQuiet { .. } | Self::EventsQuiet { .. } => None,
        }
    }

    /// True if the condition no longer holds once `event` is recorded; called by the runtime.
    #[doc(hidden)]
    pub fn is_broken_by(&self, event: &NewEvent) -> bool {
        match self {
            Self::TagQuiet { tag, .. } => event.tags.contains(tag),
            Self::EventsQuiet { names, .. } => {
                names.is_empty() || names.iter().any(|name| **name == *event.name)
            }
            _ => self.stream() == Some(&event.stream),
        }
    }
}

/// Encodes `event` and returns it together with the decoded event.
///
/// # Errors
/// When the event is decoded as another value, if its type has variants that are written alike, or if it has no stream.
pub fn new_event<E: Event>(event: &E) -> Result<(NewEvent, E), Fault> {
    if let Some(alike) = AlikeVariants::known_of::<E>() {
        return Err(has_alike_variants(E::NAME, &alike));
    }
    let read = read_back::<E::Format, E>(event);
    let read = read.map_err(|error| error.fault(format_args!("event `{}`", E::NAME)))?;
    let mut tags = Vec::new();
    event.tags(&mut tags);
    let stream = event
        .stream()
        .ok_or_else(|| Fault::internal(format!("event `{}` has no stream", E::NAME)))?;
    if stream.category() == crate::saga::CATEGORY {
        let why = format!("the stream {stream} of event `{}` is reserved for sagas", E::NAME);
        return Err(Fault::internal(why));
    }
    let name = Cow::Borrowed(E::NAME);
    let recorded = NewEvent { stream, name, schema: E::VERSION, tags, payload: read.bytes };
    Ok((recorded, read.value))
}

/// Pushes, but reserves only one slot at first instead of four: most transactions have one event and one condition,
/// and both are large.
fn push<T>(list: &mut Vec<T>, item: T) {
    if list.is_empty() {
        list.reserve_exact(1);
    }
    list.push(item);
}

#[cold]
fn has_alike_variants(event: &str, alike: &AlikeVariants) -> Fault {
    Fault::new(FaultCode::Unreadable, format!("event `{event}` {alike}"))
}

#[cold]
fn unreadable(error: FoldError) -> Fault {
    Fault::new(FaultCode::Unreadable, error.to_string())
}
