use std::fmt;

use super::folded::Folded;
use super::{Loaded, TxState};
use crate::{Aggregate, Fault, Folds, StreamEvent, StreamName};
use std::sync::Arc;

/// The stream of an aggregate that a transaction has [opened](crate::Tx::open): it may not exist yet.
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
/// async fn deposit(id: u64, cents: u64, tx: &mut Tx) -> Answer<u64> {
///     let opened = tx.open::<Account>(&id).await?;
///     let bonus = if opened.state().is_none() { 500 } else { 0 };
///     Ok(opened.emit(Deposited { account: id, cents: cents + bonus })?.cents)
/// }
/// ```
pub struct Opened<A> {
    pub(super) loaded: Option<Loaded<A>>,
    pub(super) stream: StreamName,
    pub(super) shared: Arc<TxState>,
}

impl<A: Aggregate> Opened<A> {
    /// The state; none if the stream does not exist yet.
    pub fn state(&self) -> Option<&A> {
        self.loaded.as_deref()
    }

    /// Records `event` in this stream, as its first one if it does not exist yet, and returns the aggregate.
    ///
    /// # Errors
    /// When the event belongs to another stream, or is the first of its stream but cannot create the state.
    pub fn emit<E: StreamEvent<Stream = A>>(self, event: E) -> Result<Loaded<A>, Fault>
    where
        A: Folds<E>,
    {
        let loaded = match self.loaded {
            // The transaction may have begun the stream since it was opened.
            None => {
                let stream = &self.stream;
                let shared = &self.shared;
                let folded = shared.fold_staged(&shared.staged(), stream, Folded::ABSENT)?;
                folded.into_loaded(stream, shared)
            }
            loaded => loaded,
        };
        match loaded {
            Some(mut loaded) => {
                loaded.push(event)?;
                Ok(loaded)
            }
            None => {
                let event = self.shared.new_event(&event)?;
                Loaded::begin(self.shared, self.stream, event)
            }
        }
    }

    /// The aggregate; none if the stream does not exist yet.
    pub fn into_loaded(self) -> Option<Loaded<A>> {
        self.loaded
    }
}

crate::debug_struct!([A: fmt::Debug] Opened<A>, |opened| stream: opened.stream, loaded: opened.loaded);
