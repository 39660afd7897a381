//! Passes a new saga from its caller to its worker in memory, and the answer back, if both are on one node.
//!
//! The caller has already run the saga function to plan the first steps. Before it commits the first effect, it
//! **offers** that in-memory state by putting it in a table. The effect starts a worker, which takes the offer from the
//! table. This is only an optimization: without an offer, the worker loads and replays the saga, and the caller watches
//! the saga's record.

use std::collections::BTreeMap;

use catga_journal::Journal;
use catga_vocabulary::{Fault, MessageId, Offset};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::sagas::SagaId;
use crate::sagas::machine::Machine;
use crate::sagas::records::event::StoredResult;

/// The answer of a saga, and an offset at which the journal has that answer.
pub(crate) struct AnswerWithOffset {
    pub(crate) answer: StoredResult,
    pub(crate) offset: Offset,
}

/// The offered sagas that no worker has taken yet. The table exists only while this node is the one that runs the
/// sagas.
#[derive(Default)]
pub(crate) struct LocalStarts(Mutex<Option<OfferTable>>);

struct OfferTable {
    /// The offers, by the name of the saga.
    by_name: BTreeMap<String, LocalStart>,
    /// How many offers the table may hold.
    limit: usize,
}

/// The worker's end of an offer.
pub(crate) struct LocalStart {
    /// The id of the effect that begins the saga.
    call: MessageId,
    /// The saga in its state after that effect.
    pub(crate) machine: Box<Machine>,
    /// Passes the answer to the caller.
    pub(crate) answer: oneshot::Sender<AnswerWithOffset>,
}

/// The caller's end of an offer. Dropping it removes the offer, unless a worker has taken it. The saga runs either way.
pub(super) struct Offer<'a> {
    starts: &'a LocalStarts,
    id: &'a SagaId,
    /// Distinguishes this offer from one that a later call makes for the same saga.
    call: MessageId,
    answer: oneshot::Receiver<AnswerWithOffset>,
}

impl LocalStarts {
    /// Accepts up to `limit` offers at a time.
    pub(crate) fn open(&self, limit: usize) {
        *self.0.lock() = Some(OfferTable { by_name: BTreeMap::new(), limit });
    }

    /// Accepts no more offers, and drops the untaken ones. Their callers then watch the records of their sagas.
    pub(crate) fn close(&self) {
        // Dropping a saga's function runs the program's code, so it happens outside of the lock.
        let offered = self.0.lock().take();
        drop(offered);
    }

    /// Offers a saga that the effect `call` is about to begin. That effect must make the saga due at once, so that a
    /// worker starts and takes the offer.
    ///
    /// Returns `None` if this node does not run the sagas, if the table is full, or if the saga is already offered.
    pub(super) fn offer<'a>(
        &'a self,
        id: &'a SagaId,
        call: MessageId,
        machine: Box<Machine>,
    ) -> Option<Offer<'a>> {
        let (sender, answer) = oneshot::channel();
        let start = LocalStart { call, machine, answer: sender };

        let mut offered = self.0.lock();
        let OfferTable { by_name, limit } = offered.as_mut()?;
        if by_name.len() >= *limit || by_name.contains_key(id.name()) {
            return None;
        }
        by_name.insert(id.name().to_owned(), start);
        Some(Offer { starts: self, id, call, answer })
    }

    /// Takes the offer of a saga, for the saga's worker.
    ///
    /// The offered state is valid only if the offer's effect is the latest committed effect of the saga. Otherwise, as
    /// when another call has begun the saga first, the offer is dropped and this returns `None`.
    pub(crate) async fn take(
        &self,
        id: &SagaId,
        journal: &dyn Journal,
    ) -> Result<Option<LocalStart>, Fault> {
        let Some(mut start) = self.remove(id, None) else { return Ok(None) };
        let Some(record) = journal.record(id.stream()).await? else { return Ok(None) };
        if journal.message_id(record.offset).await? != start.call {
            return Ok(None);
        }
        start.machine.run.saga.begun(record.offset);
        Ok(Some(start))
    }

    /// Removes the offer of the saga `id`. With `only_of_call`, an offer of another call is left in place.
    ///
    /// The offer is returned, so that the saga's function is dropped outside of the lock.
    fn remove(&self, id: &SagaId, only_of_call: Option<MessageId>) -> Option<LocalStart> {
        let mut offered = self.0.lock();
        let by_name = &mut offered.as_mut()?.by_name;
        let offering_call = by_name.get(id.name())?.call;
        if only_of_call.is_some_and(|call| call != offering_call) {
            return None;
        }
        by_name.remove(id.name())
    }
}

impl Offer<'_> {
    /// Waits for the answer; `None` if the worker has stopped first or the offer was dropped.
    pub(crate) async fn answer(&mut self) -> Option<AnswerWithOffset> {
        (&mut self.answer).await.ok()
    }
}

impl Drop for Offer<'_> {
    fn drop(&mut self) {
        self.starts.remove(self.id, Some(self.call));
    }
}
