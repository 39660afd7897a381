//! The transaction of a handler. It owns what the handler has loaded and staged. Streams come in from a source;
//! events, sends and their conditions go out, and the runtime makes one effect of them.

mod calendar;
mod due;
mod ending;
mod folded;
mod ids;
mod index;
mod index_check;
mod loaded;
mod opened;
mod person;
mod schedule;
mod send;
mod send_policy;
mod small_map;
mod source;
mod staged;
mod tenant;

use std::borrow::Cow;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

pub use self::calendar::{Calendar, CalendarRule, Missed};
pub use self::due::Due;
pub use self::ending::StagedBoundary;
pub use self::index::IndexName;
pub use self::index_check::IndexCheck;
pub use self::loaded::Loaded;
pub use self::opened::Opened;
pub use self::person::StagedPerson;
pub use self::schedule::{ScheduleOptions, StagedSchedule};
pub use self::send::{SendOptions, StagedSend};
pub use self::send_policy::SendPolicy;
use self::source::RecordedAggregate;
pub use self::source::{
    AggregateSlice, AggregateState, AggregateType, Source, StreamSlice, read_state,
};
pub use self::staged::Staged;
use crate::id::delivery_id;
use crate::stream::{check_ids, check_key};
use crate::{
    Aggregate, AlikeVariants, Condition, Context, Event, EventMeta, EventShape, Fault, FaultCode,
    FoldError, Folds, HashKey, IdCheck, MessageId, NewEvent, Offset, Position, RecordedEvent,
    Stream, StreamEvent, StreamKey, StreamName, Tag, Timestamp, read_back,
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
    /// record such events then run one after the other. With it, only commands for the same tag do. So tag each event
    /// that can change the decision.
    ///
    /// A tag narrows only the views that fold an event which declares it, and there not the events with other tags. It
    /// narrows a list only if the name of the index includes that of the tag, and the first `is` has the tag's value.
    /// For a projection or a table, the tag must cover all that the handler reads of it.
    ///
    /// The tag also covers the reads of a task that shares the read models, clients or node handle of the handler's
    /// service through an `Arc`. Otherwise only a task with its own clone of them is guarded.
    ///
    /// A transaction with events or sends fails if no event of the program declares the tag, as after a typing error.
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
    |it| message_id: it.shared.message_id, now: it.shared.now, staged: *it.shared.staged()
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
