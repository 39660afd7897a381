use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use super::TxState;
use super::folded::Folded;
use super::staged::StagedState;
use crate::{Aggregate, Fault, Folds, NewEvent, StreamEvent, StreamName};

/// An aggregate that a transaction has loaded, with which it appends events to the stream.
///
/// A transaction can have several at the same time. Two of the same stream do not see each other's events until they
/// emit one themselves. So decide from the one that was loaded last.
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
/// async fn add_interest(id: u64, tx: &mut Tx) -> Answer<()> {
///     if let Some(mut account) = tx.load::<Account>(&id).await? {
///         account.emit(Deposited { account: id, cents: account.cents / 100 });
///     }
///     Ok(())
/// }
/// ```
pub struct Loaded<A> {
    pub(super) state: Arc<A>,
    /// A state before its first event. It stands in while `state` is folded, so that further events need no copy.
    pub(super) former: Option<Arc<A>>,
    pub(super) version: u64,
    /// The length of the payloads from which the state is folded.
    pub(super) bytes: usize,
    pub(super) stream: StreamName,
    pub(super) shared: Arc<TxState>,
}

impl<A: Aggregate> Loaded<A> {
    /// Records `event` in this stream and folds it into the state.
    ///
    /// The command fails if the key of the event belongs to another stream.
    pub fn emit<E: StreamEvent<Stream = A>>(&mut self, event: E)
    where
        A: Folds<E>,
    {
        if let Err(fault) = self.push(event) {
            self.shared.staged().fail(fault);
        }
    }

    /// Records `event` as the first one of the absent stream `stream`.
    pub(super) fn begin<E: StreamEvent<Stream = A>>(
        shared: Arc<TxState>,
        stream: StreamName,
        event: (NewEvent, E),
    ) -> Result<Self, Fault>
    where
        A: Folds<E>,
    {
        let (state, bytes) = shared.append_to(&stream, None, 1, event)?;
        let state = Arc::new(state);
        let loaded = Self { state, former: None, version: 1, bytes, stream, shared };
        loaded.stage_state();
        Ok(loaded)
    }

    pub(super) fn push<E: StreamEvent<Stream = A>>(&mut self, event: E) -> Result<(), Fault>
    where
        A: Folds<E>,
    {
        let state = Some(self.take_state()?);
        let version = self.version + 1;
        let (state, bytes) =
            self.shared.append_to(&self.stream, state, version, self.shared.new_event(&event)?)?;
        self.state = Arc::new(state);
        self.version = version;
        self.bytes += bytes;
        self.stage_state();
        Ok(())
    }

    /// Returns the state to fold the next event into, with all events that the transaction has for the stream.
    pub(super) fn take_state(&mut self) -> Result<A, Fault> {
        let mut staged = self.shared.staged();
        let known = staged.streams.entry(&self.stream);
        let is_behind = known.version() > self.version;
        // It would share the state. The next event replaces it.
        known.state = None;
        let former = self.former.get_or_insert_with(|| known.stand_in(&self.state));
        let mut state = Some(std::mem::replace(&mut self.state, Arc::clone(former)));
        if is_behind {
            let behind = Folded { state, version: self.version, bytes: self.bytes };
            Folded { state, version: self.version, bytes: self.bytes } =
                self.shared.fold_staged(&staged, &self.stream, behind)?;
        }
        Ok(Arc::unwrap_or_clone(state.expect("a fold keeps a state")))
    }

    /// Offers the state to the next load, to the check of indexes, and to the next transaction on the stream.
    pub(super) fn stage_state(&self) {
        let mut staged = self.shared.staged();
        let known = staged.streams.entry(&self.stream);
        if known.is_opened || known.is_indexed {
            let Self { version, bytes, .. } = *self;
            let state = self.state.clone();
            known.state = Some(StagedState { state, version, bytes });
            known.is_state_final = known.is_opened && !A::USES_META;
        }
    }

    /// The version of the last event of the stream, including those of this transaction.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The state, including the events of this transaction.
    pub fn into_state(self) -> A {
        // The staged states may share it.
        Arc::unwrap_or_clone(self.state)
    }
}

impl<A> Deref for Loaded<A> {
    type Target = A;

    fn deref(&self) -> &A {
        &self.state
    }
}

crate::debug_struct!(
    [A: fmt::Debug] Loaded<A>,
    |loaded| stream: loaded.stream, version: loaded.version, state: loaded.state
);
