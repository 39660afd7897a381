//! Sagas: async functions whose steps are recorded.
//!
//! A function asks its [`Saga`] for [`Step`]s. A [`Driver`] polls the function, passes the requests on to the runtime
//! and delivers one result at a time. This module has no I/O and no clock.

mod call;
mod driver;
mod link;
mod request;
mod result;
mod step;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use self::call::ExternalCall;
pub use self::driver::{Driver, FunctionEnd};
use self::link::Link;
pub use self::link::SagaInfo;
pub use self::request::{Action, EventMatcher, RequestId, StepRequest};
#[doc(hidden)]
pub use self::result::FailedAttempt;
pub use self::result::{AttemptError, StepResult};
pub use self::step::{NextAll, Step, Waits};
#[doc(hidden)]
pub use crate::fault::quote::QUOTE;
use crate::{
    Answer, Command, Context, DomainError, Due, Fault, Format, Shape, StreamEvent, StreamKey,
    StreamName, Timestamp, Wire,
};

/// The category of the streams of sagas.
pub const CATEGORY: &str = "catga.saga";

/// The second argument of a handler that is a saga. `F` is the format of the results of [`run`](Self::run).
///
/// After a restart or a long wait, the function runs again over the recorded results. So it must decide only from its
/// input, the results of steps, [`now`](Self::now) and [`id`](Self::id), and await nothing but steps.
///
/// Layers wrap a call of the saga, but not a saga that a job, a schedule or a parent begins. The commands of its steps
/// pass the handler layers. A caller gets the saga's rejection before its compensations have run.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "payment.refund")]
/// # struct Refund { payment: Uuid }
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "order.ship")]
/// # struct Ship { order: u64 }
/// # async fn charge(payment: Uuid) -> Answer<()> { Ok(()) }
/// async fn fulfil(order: u64, saga: &Saga) -> Answer<()> {
///     let payment = saga.id("payment");
///     saga.run("charge", || charge(payment)).compensate(Refund { payment }).await?;
///     saga.send(Ship { order }).await // a failure refunds the payment
/// }
/// ```
pub struct Saga<F> {
    link: Arc<Link>,
    format: PhantomData<F>,
}

impl<F: Format> Saga<F> {
    /// Calls an external system at least once, and records the reply or the rejection under `name`.
    ///
    /// A fault and a transient rejection are retried. Give the system an [`id`](Self::id) as its idempotency key.
    ///
    /// A saga pauses if its recorded reply has a field that the release lacks, so keep a field until such sagas end.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # async fn charge(payment: Uuid, cents: u64) -> Answer<String> { Ok(String::new()) }
    /// # async fn example(saga: &Saga) -> Answer<String> {
    /// let payment = saga.id("payment");
    /// let receipt = saga.run("charge", || charge(payment, 500)).await?;
    /// # Ok(receipt) }
    /// ```
    pub fn run<'s, T: Wire, E: DomainError, C: Future<Output = Answer<T, E>> + Send + 's>(
        &'s self,
        name: &(impl StreamKey + ?Sized),
        mut call: impl FnMut() -> C + Send + 's,
    ) -> Step<'s, Answer<T, E>> {
        let call = ExternalCall::new(move || Box::pin(StepResult::attempt::<F, T, E>(call())));
        let mut request = StepRequest::new(Action::Call, "run", 0);
        request.unread = Some(|reply| Shape::of::<F, T>().unread::<F>(reply, &[]));
        Step::new(&self.link, Ok(request), StepResult::answer::<F, T, E>).calling(call).named(name)
    }

    /// Runs a command and records its answer.
    ///
    /// A handler with a `Tx` takes effect exactly once. A saga runs as a child, and has its result when it has ended.
    /// Any other handler runs at least once, like a [call](Self::run).
    ///
    /// Commands whose handlers take a `Tx` run one at a time, even in a `join`.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # use std::time::Duration;
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "customer.remind")]
    /// # struct Remind { order: u64 }
    /// # async fn example(saga: &Saga, order: u64) -> Answer<()> {
    /// saga.send(Remind { order }).await?;
    /// # Ok(()) }
    /// ```
    pub fn send<C: Command>(&self, command: C) -> Step<'_, Answer<C::Reply, C::Error>> {
        let request = StepRequest::with_command(&command, Action::Command);
        Step::new(&self.link, request, StepResult::answer::<C::Format, C::Reply, C::Error>)
    }

    /// Waits for `duration`, at most 100 years. Time in which no node runs counts too.
    ///
    /// ```
    /// # async fn example(saga: &catga::Saga) {
    /// saga.sleep(std::time::Duration::from_hours(14 * 24)).await;
    /// # }
    /// ```
    pub fn sleep(&self, duration: Duration) -> Step<'_, ()> {
        let request = StepRequest::timer("sleep", Due::After(duration), self.now(), Action::Timer);
        Step::new(&self.link, request, |_| Ok(()))
    }

    /// Waits until the leader's clock shows `time`.
    ///
    /// ```
    /// # async fn example(saga: &catga::Saga, sale_begins: catga::Timestamp) {
    /// saga.sleep_until(sale_begins).await;
    /// # }
    /// ```
    pub fn sleep_until(&self, time: Timestamp) -> Step<'_, ()> {
        let request = StepRequest::timer("sleep-until", Due::At(time), self.now(), Action::Timer);
        Step::new(&self.link, request, |_| Ok(()))
    }

    /// Waits for the next event `E` in the stream `key`. Each event since the saga's cause is delivered once, so an
    /// early event is not lost. The result is a fault after [`within`](Step::within), or if the stream has ended
    /// without the event: `stream-ended`, or `forgotten` if the event may have been forgotten.
    ///
    /// If an event and a timer are both ready, the earlier one completes first.
    ///
    /// If a release splits an event that a saga has received, that saga never gets the other parts. Let such sagas end
    /// before that release.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # async fn example<Paid: catga::StreamEvent>(saga: &Saga, order: u64) -> Answer<Paid> {
    /// let paid = saga.next::<Paid>(&order).await?;
    /// # Ok(paid) }
    /// ```
    pub fn next<E: StreamEvent>(
        &self,
        key: &(impl StreamKey + ?Sized),
    ) -> Step<'_, Result<E, Fault>> {
        let stream = StreamName::of::<E::Stream>(key);
        let request = crate::stream::check_event_key::<E>(&key, &stream)
            .map(|()| StepRequest::event::<E>(stream));
        Step::new(&self.link, request, StepResult::event::<E>)
    }

    /// Waits until each of `waits` has its event. `waits` is a tuple of two to six [`next`](Self::next), or a `Vec`.
    ///
    /// It takes all events or none. So if it times out or loses a `select`, a later wait still gets the events that had
    /// arrived. A `join` would drop them.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # use catga::StreamEvent;
    /// # async fn example<Paid: StreamEvent, Packed: StreamEvent>(saga: &Saga, order: u64) -> Answer<()> {
    /// let both = (saga.next::<Paid>(&order), saga.next::<Packed>(&order));
    /// let (paid, packed) = saga.next_all(both).within(std::time::Duration::from_hours(24)).await?;
    /// # Ok(()) }
    /// ```
    pub fn next_all<'s, W: Waits<'s>>(&'s self, waits: W) -> NextAll<'s, W::Events> {
        waits.into_group()
    }

    /// Declares that a release has removed the step `name`, which open sagas may have recorded. Without that, they
    /// pause before their next call or command, since it may be that step under another name.
    ///
    /// An unnamed step has the name of its command or event. The first parts of a name are enough: `"label"` also
    /// covers `("label", 2)`. The recorded step keeps its compensation.
    ///
    /// ```
    /// # fn example(saga: &catga::Saga) {
    /// saga.removed("fax"); // where the step was
    /// # }
    /// ```
    pub fn removed(&self, name: &(impl StreamKey + ?Sized)) {
        // A pause shows the stored name, such as `label/2`. That text counts too, although storing would escape it.
        let mut parts = Vec::new();
        name.parts(&mut |part| parts.push(part.to_owned()));
        let stored = crate::stream::checked_name(name);

        let mut state = self.link.lock();
        match stored {
            Ok(stored) => state.removed.extend([stored, parts.join("/")]),
            Err(why) => state.violate(format!("invalid `saga.removed`, since {why}")),
        }
    }

    /// Ends this run and begins another one of the same saga with the input `command`. The future never completes.
    ///
    /// Completed steps are kept, and [`next`](Self::next) continues after the events that this run has received.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # use std::time::Duration;
    /// # #[derive(Command, Serialize, Deserialize)]
    /// # #[command(name = "customer.remind")]
    /// # struct Remind { order: u64 }
    /// async fn remind(cmd: Remind, saga: &Saga) -> Answer<()> {
    ///     saga.sleep(Duration::from_hours(24)).await;
    ///     saga.again(cmd).await
    /// }
    /// ```
    pub async fn again<C: Command>(&self, command: C) -> Answer<C::Reply, C::Error> {
        let request = StepRequest::with_command(&command, Action::Again);
        Step::new(&self.link, request, StepResult::answer::<C::Format, C::Reply, C::Error>).await
    }

    /// Adds a compensation without a step. It runs if the saga fails or is cancelled.
    ///
    /// ```
    /// # fn example(saga: &catga::Saga, apologize: impl catga::Command) {
    /// saga.compensate(apologize);
    /// # }
    /// ```
    pub fn compensate<C: Command>(&self, command: C) {
        self.link.lock().mark(StepRequest::with_command(&command, Action::Compensation));
    }

    /// Marks the pivot: the steps that have succeeded so far are never compensated.
    ///
    /// ```
    /// # async fn example(saga: &catga::Saga, ship: impl catga::Command) {
    /// if saga.send(ship).await.is_ok() {
    ///     saga.keep();
    /// }
    /// # }
    /// ```
    pub fn keep(&self) {
        self.link.lock().keep();
    }

    /// Cancels the saga if this run has not answered within `duration` from now. Of several deadlines the earliest
    /// counts.
    ///
    /// ```
    /// # fn example(saga: &catga::Saga) {
    /// saga.deadline(std::time::Duration::from_hours(1));
    /// # }
    /// ```
    pub fn deadline(&self, duration: Duration) {
        let request =
            StepRequest::timer("deadline", Due::After(duration), self.now(), Action::Deadline);
        self.link.lock().mark(request);
    }

    /// An id derived from the saga's key, the number of its run, `name`, and the secret of the journal. It is the same
    /// in every attempt, on every node and in every release.
    ///
    /// No caller can compute it, unless the journal is in memory or `journal.saga_id_salt` is set. The owner of a
    /// backup can.
    ///
    /// On hashed shards, the id is a key of the saga's shard, unless that shard's journal was founded without such ids.
    ///
    /// Installations that share an external system need different salts if they are in memory, or are copies of one
    /// backup. The journal does not record that setting. So keep it on all nodes, and make a backup after a change, or
    /// a restored saga could begin again with other ids.
    ///
    /// ```
    /// # fn example(saga: &catga::Saga, line: u32) {
    /// let label: catga::Uuid = saga.id(&("label", line));
    /// # }
    /// ```
    pub fn id<T: From<Uuid>>(&self, name: &(impl StreamKey + ?Sized)) -> T {
        derive_id(&self.link, StreamName::new(self.link.info.stream.as_str(), name)).into()
    }

    /// The wall time of the latest result, or of the start of the run.
    pub fn now(&self) -> Timestamp {
        self.link.lock().now
    }

    /// The wall time at which this run began.
    pub fn began(&self) -> Timestamp {
        self.link.info.began
    }

    /// The context of the call that began the saga: principal, tenant, correlation, trace.
    pub fn context(&self) -> &Context {
        &self.link.info.context
    }
}

/// The id with the full `name`. External systems store these ids, so the derivation must never change.
fn derive_id(link: &Link, name: StreamName) -> Uuid {
    let text = name.as_str().as_bytes();
    let run = link.info.run;
    let mut state = link.lock();
    let mut hash = match state.id_key {
        Some(key) => key.hash_bytes(&[run.to_le_bytes().as_slice(), text].concat()),
        None => salted_hash(text, run, state.id_salt),
    };
    state.note_id(name);
    loop {
        let id = uuid::Builder::from_custom_bytes(hash.to_be_bytes()).into_uuid();
        match state.id_check.as_ref().map_or(Ok(true), |check| check(id)) {
            Ok(true) => return id,
            Ok(false) => hash = xxh3_128_with_seed(&hash.to_be_bytes(), 0),
            Err(fault) => {
                state.violate(fault.message().to_owned());
                return id;
            }
        }
    }
}

/// The hash behind an id of a saga that has no secret key.
fn salted_hash(name: &[u8], run: u64, salt: u64) -> u128 {
    let hash = xxh3_128_with_seed(name, run);
    if salt == 0 { hash } else { xxh3_128_with_seed(&hash.to_be_bytes(), salt) }
}

impl<F> fmt::Debug for Saga<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Saga").field(&self.link.info.stream).finish()
    }
}
