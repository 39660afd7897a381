//! Supplies facts about a saga to `node/causation.rs`, which builds the tree of causes and consequences.
//!
//! The tree gets most of them from the saga's [decoded events](super::decoding). This file adds the current state of an
//! open saga, and the details of a step's result.

use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, RecordedEvent, StreamName};

use super::status::code_of;
use crate::command::catalog::Catalog;
use crate::command::stored::read;
use crate::sagas::records::event::{SagaChange, SagaEvent};
use crate::sagas::{SagaRecord, SagaState};

/// The current state of a saga that has not ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenSaga {
    /// The state of the saga.
    pub state: SagaState,
    /// Why the saga is paused or stuck. The text may be encrypted.
    pub reason: Option<String>,
    /// The index of the step that blocks the saga.
    pub blocked_step: Option<u32>,
}

impl OpenSaga {
    /// Reads the saga that has this `stream`; `None` if the saga has ended or does not exist.
    pub(crate) async fn read(
        journal: &dyn Journal,
        stream: &StreamName,
    ) -> Result<Option<Self>, Fault> {
        Ok(read::<SagaRecord>(journal, stream).await?.map(|(_, record)| Self {
            state: record.state(),
            blocked_step: record.block.as_ref().and_then(|block| block.step),
            reason: record.block.map(|block| block.reason),
        }))
    }
}

/// Reads the result of a step, or the answer of a saga, from `event`; `None` if the event has neither.
///
/// Returns a pair: the offset of the received event, if the step was a wait for an event; and the error code, if the
/// result is a rejection or a fault. `command` names the command that gave the result, and is needed to find a
/// rejection's code.
pub(crate) fn result_in(
    event: &RecordedEvent,
    command: Option<&str>,
    catalog: &Catalog,
) -> Option<(Option<Offset>, Option<&'static str>)> {
    match SagaEvent::of(event).ok()?.change? {
        SagaChange::Completed(result)
        | SagaChange::Deferred(result)
        | SagaChange::Answered(result) => {
            let received_at = result.event.map(|received| Offset(received.offset));
            Some((received_at, code_of(catalog, command, &result)))
        }
        _ => None,
    }
}
