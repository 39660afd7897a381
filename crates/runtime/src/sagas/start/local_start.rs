//! Passes a new saga from its caller to its worker, and the answer back, if both are on one node.
//!
//! This only saves work: without it, the worker loads the saga and the caller watches its record.

use std::collections::BTreeMap;

use catga_core::{Fault, MessageId, Offset};
use catga_journal::Journal;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::sagas::SagaId;
use crate::sagas::machine::Machine;
use crate::sagas::records::event::StoredResult;

/// The answer of a saga, and the offset of its effect.
pub(crate) type AnswerWithOffset = (StoredResult, Offset);

/// The new sagas that wait for their workers. None unless this node owns the sagas.
#[derive(Default)]
pub(crate) struct LocalStarts(Mutex<Option<OfferTable>>);

struct OfferTable {
    by_job: BTreeMap<String, LocalStart>,
    limit: usize,
}

/// A saga in its state after the first effect.
pub(crate) struct LocalStart {
    /// The id of that effect.
    call: MessageId,
    pub(crate) machine: Box<Machine>,
    pub(crate) answer: oneshot::Sender<AnswerWithOffset>,
}

/// The caller's end of a local start. Dropping it withdraws the saga, unless a worker has taken it.
pub(super) struct Offer<'a> {
    starts: &'a LocalStarts,
    id: &'a SagaId,
    call: MessageId,
    answer: oneshot::Receiver<AnswerWithOffset>,
}

impl LocalStarts {
    /// Accepts up to `limit` offers at a time.
    pub(crate) fn open(&self, limit: usize) {
        *self.0.lock() = Some(OfferTable { by_job: BTreeMap::new(), limit });
    }

    /// Accepts no more offers, and drops those that wait. Their callers then watch the records of their sagas.
    pub(crate) fn close(&self) {
        // The functions of the sagas are dropped outside of the lock.
        let offered = self.0.lock().take();
        drop(offered);
    }

    /// Offers a saga before the effect `call` begins it. That effect must have a ready pointer, which starts a worker.
    pub(super) fn offer<'a>(
        &'a self,
        id: &'a SagaId,
        call: MessageId,
        machine: Box<Machine>,
    ) -> Option<Offer<'a>> {
        let (sender, answer) = oneshot::channel();
        let start = LocalStart { call, machine, answer: sender };
        let mut offered = self.0.lock();
        let OfferTable { by_job, limit } = offered.as_mut()?;
        if by_job.len() >= *limit || by_job.contains_key(id.job()) {
            return None;
        }
        by_job.insert(id.job().to_owned(), start);
        Some(Offer { starts: self, id, call, answer })
    }

    /// Takes the offer of a saga. Returns it only if its effect is the saga's latest committed effect.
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

    /// Removes the offer of any call, or only that of `call`. The caller drops its function outside of the lock.
    fn remove(&self, id: &SagaId, call: Option<MessageId>) -> Option<LocalStart> {
        let mut offered = self.0.lock();
        let by_job = &mut offered.as_mut()?.by_job;
        let found = by_job.get(id.job())?.call;
        call.is_none_or(|call| call == found).then(|| by_job.remove(id.job()))?
    }
}

impl Offer<'_> {
    /// Waits for the answer; none if the worker has stopped first or the offer was dropped.
    pub(crate) async fn answer(&mut self) -> Option<AnswerWithOffset> {
        (&mut self.answer).await.ok()
    }
}

impl Drop for Offer<'_> {
    fn drop(&mut self) {
        self.starts.remove(self.id, Some(self.call));
    }
}
