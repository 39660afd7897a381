use std::sync::Arc;
use std::time::Duration;

use super::Loaded;
use crate::{Aggregate, Boundary, Fault, Folds, StreamEvent, StreamName};

/// An event of a transaction that ends its stream or begins it again.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StagedBoundary {
    /// The stream.
    pub stream: StreamName,
    /// Whether the event ends the stream or begins it again.
    pub boundary: Boundary,
    /// The version of the event.
    pub version: u64,
    /// See [`Aggregate::FORGET_AFTER`].
    pub forget_after: Option<Duration>,
}

impl<A: Aggregate> Loaded<A> {
    /// Records `event` as the last one of this stream, and folds it into the state.
    ///
    /// Commands that load the stream or record an event in it then fail with
    /// [`StreamEnded`](crate::FaultCode::StreamEnded). With `#[aggregate(…, ended = "30d")]`, the events before this
    /// one are forgotten after that time.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Event, Serialize, Deserialize)]
    /// # #[event(name = "cart.expired", stream = Cart, key = cart)]
    /// # struct Expired { cart: u64 }
    /// # #[derive(Clone, Default)]
    /// # struct Cart;
    /// #[aggregate(name = "cart", ended = "30d")]
    /// impl Cart {
    ///     fn expired(&mut self, _event: &Expired) {}
    /// }
    ///
    /// async fn expire(cart: u64, tx: &mut Tx) -> Answer<()> {
    ///     if let Some(mut loaded) = tx.load::<Cart>(&cart).await? {
    ///         loaded.end(Expired { cart });
    ///     }
    ///     Ok(())
    /// }
    /// ```
    ///
    /// Read models and subscribers get this event like any other, and `RecordedEvent::boundary` recognizes it.
    pub fn end<E: StreamEvent<Stream = A>>(&mut self, event: E)
    where
        A: Folds<E>,
    {
        let ended = self.take_state();
        let ended = ended.and_then(|state| self.push_boundary(Boundary::End, Some(state), &event));
        if let Err(fault) = ended {
            self.shared.staged().fail(fault);
        }
    }

    /// Records `event`, which carries the whole state over. From now on the state is folded from this event on.
    ///
    /// The command fails unless the event, folded alone, gives the current state. With
    /// `#[aggregate(…, ended = "30d")]`, the events before it are forgotten after that time. Version numbers continue.
    ///
    /// ```
    /// # use catga::prelude::*;
    /// # #[derive(Event, Serialize, Deserialize)]
    /// # #[event(name = "account.carried", stream = Account, key = account)]
    /// # struct Carried { account: u64, balance: i64 }
    /// #[derive(Clone, PartialEq)]
    /// struct Account { balance: i64 }
    ///
    /// #[aggregate(name = "account", ended = "3650d")]
    /// impl Account {
    ///     fn carried(event: &Carried) -> Self {
    ///         Self { balance: event.balance }
    ///     }
    /// }
    ///
    /// async fn close_books(account: u64, tx: &mut Tx) -> Answer<()> {
    ///     if let Some(mut loaded) = tx.load::<Account>(&account).await? {
    ///         loaded.begin_again(Carried { account, balance: loaded.balance });
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn begin_again<E: StreamEvent<Stream = A>>(&mut self, event: E)
    where
        A: Folds<E> + PartialEq,
    {
        let before = Arc::clone(&self.state);
        let stream = self.stream.clone();
        let refused = |why: &str| {
            Fault::internal(format!(
                "event `{}` cannot begin stream {stream} again: {why}",
                E::NAME
            ))
        };
        let fault = if self.shared.staged().version_of(&self.stream) != self.version {
            refused("the transaction has recorded events that this aggregate lacks; load it again")
        } else {
            match self.push_boundary(Boundary::BeginAgain, None, &event) {
                Ok(()) if self.state == before => return self.stage_state(),
                Ok(()) => refused("folded alone, it gives another state; carry every field over"),
                Err(fault) => fault,
            }
        };
        self.shared.staged().fail(fault);
    }

    fn push_boundary<E: StreamEvent<Stream = A>>(
        &mut self,
        boundary: Boundary,
        state: Option<A>,
        event: &E,
    ) -> Result<(), Fault>
    where
        A: Folds<E>,
    {
        let version = self.version + 1;
        let (state, bytes) =
            self.shared.append_to(&self.stream, state, version, self.shared.new_event(event)?)?;
        self.state = Arc::new(state);
        self.version = version;
        self.bytes = bytes;
        let mut staged = self.shared.staged();
        let known = staged.streams.entry(&self.stream);
        known.has_ended = boundary == Boundary::End;
        let last = known.last_run.end - 1;
        staged.events[last].tags.push(boundary.tag());
        let stream = self.stream.clone();
        let forget_after = A::FORGET_AFTER;
        staged.boundaries.push(StagedBoundary { stream, boundary, version, forget_after });
        Ok(())
    }
}
