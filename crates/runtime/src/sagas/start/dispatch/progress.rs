//! Reads how far a call's saga has progressed, and checks that the saga began with the same input as the call.
//!
//! For example, a retry of `PlaceOrder` with the key `o-17` finds its saga open or answered. A call with that key and
//! another order fails with `payload-mismatch`.

use catga_vocabulary::{Fault, FaultCode, Outcome};

use super::caller::Caller;
use crate::command::payload_order::tuples_differ;
use crate::command::stored::read;
use crate::sagas::records::instance::Instance;
use crate::sagas::start::local_start::AnswerWithOffset;
use crate::sagas::{SagaId, SagaRecord};

/// The input of a call, in the form in which it is compared with the input of an existing saga.
#[derive(Clone, Copy)]
pub(super) struct Input<'a> {
    pub(super) payload: &'a [u8],
    /// A hash of the payload that ignores the order of elements.
    pub(super) digest: u64,
    /// A [hash of the order](crate::command::payload_order::list_order) within the tuples and lists of the payload.
    pub(super) order: u64,
}

/// A saga as its caller sees it.
pub(super) enum Progress {
    /// This node knows no such saga.
    Absent,
    /// The saga has begun and has not answered.
    Open,
    /// The saga has answered. It may still be compensating.
    Answered(AnswerWithOffset),
}

impl Caller<'_> {
    /// Reads the progress of the saga `id`.
    ///
    /// # Errors
    /// `payload-mismatch` if the saga has begun with another `input`. If the saga cannot be read or compared, the
    /// outcome of the fault is unknown, since the saga may have run.
    pub(super) async fn progress(&self, id: &SagaId, input: Input<'_>) -> Result<Progress, Fault> {
        let journal = self.sagas.scheduler.journal();
        let unknown = |fault: Fault| fault.with_outcome(Outcome::Unknown);

        // Fast path: the record alone can show that the saga has the same input and no answer yet. Otherwise load its
        // history.
        let record = read::<SagaRecord>(journal, id.stream()).await.map_err(unknown)?;
        let is_open = record.is_some_and(|(_, record)| {
            !record.is_compensating && self.has_hashes(input, record.digest, record.tuple_order)
        });
        if is_open {
            return Ok(Progress::Open);
        }
        let Some(saga) = Instance::load(journal, id).await.map_err(unknown)? else {
            return Ok(Progress::Absent);
        };

        // Different hashes do not prove different inputs, since a release may have changed the shape of the command.
        // So the recorded input is upcast, and then compared.
        let began = &saga.history.began;
        let is_same_request = began.request != 0 && began.request == self.context.request.digest;
        if !is_same_request && !self.has_hashes(input, began.digest, began.tuple_order) {
            if saga.history.is_forgotten {
                // Not `payload-mismatch`: that advises a new key, which would begin the saga twice if this is a retry.
                let message = format!(
                    "cannot compare this call with saga {id}: it has ended, its input is forgotten, and it had another \
                     payload or another shape of its command; read its answer by its status"
                );
                return Err(unknown(Fault::new(FaultCode::Unreadable, message)));
            }

            let first_input = saga.first_input(journal).await.map_err(unknown)?;
            let compared = self.schemas.is_same(&first_input, input.payload, |order| order.lists);
            let is_same = compared.map_err(|why| {
                let message = format!("cannot compare this call with saga {id}: {why}");
                unknown(Fault::new(FaultCode::Unreadable, message))
            })?;
            if !is_same {
                let message = format!(
                    "saga {id} has begun with another payload; use a new key for a new saga"
                );
                let fault = Fault::new(FaultCode::PayloadMismatch, message);
                // If this release cannot read the stored input as its own command, the call may be a retry.
                let stored = self.schemas.payload_of(&first_input);
                let is_readable =
                    stored.is_ok_and(|stored| (self.schemas.order)(&stored).is_some());
                return Err(if is_readable { fault } else { unknown(fault) });
            }
        }

        Ok(match saga.history.answer() {
            Some(answer) => Progress::Answered(AnswerWithOffset {
                answer: answer.clone(),
                offset: saga.loaded_upto,
            }),
            None => Progress::Open,
        })
    }

    /// True if `input` matches the two hashes that a saga has recorded for its own input, `digest` and `order`.
    fn has_hashes(&self, input: Input<'_>, digest: u64, order: u64) -> bool {
        // A stored order hash may also cover only tuples, not lists.
        let has_order_of_tuples =
            || (self.schemas.order)(input.payload).is_some_and(|hashes| hashes.tuples == order);
        digest == input.digest && (!tuples_differ(order, input.order) || has_order_of_tuples())
    }
}
