use std::sync::Arc;

use catga_vocabulary::secret_fields::with_passwords;
use catga_vocabulary::{
    Answer, CallSite, CurrentCall, DomainError, Durable, Failure, Fault, FaultCode, Format, Handle,
    Message, Plain, Request, Scope, Staged, StagedSend, Tx, Wire, check,
};

use super::Given;
use crate::block_on;
use crate::encoded_event::reader;
use crate::past::INCARNATION;
use crate::then::Then;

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
        Then { name: name.to_owned(), given: self.clone(), answer, staged, tenant }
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
