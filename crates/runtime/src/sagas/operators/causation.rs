//! What the tree of causes needs of a saga besides its decoded events.

use catga_core::{Fault, Offset, RecordedEvent, StreamName};
use catga_journal::Journal;

use super::status::code_of;
use crate::command::catalog::Catalog;
use crate::command::stored::read;
use crate::sagas::records::event::{SagaChange, SagaEvent};
use crate::sagas::{SagaRecord, SagaState};

/// An open saga.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenSaga {
    /// Its state.
    pub state: SagaState,
    /// Why it is blocked. The text may be encrypted.
    pub reason: Option<String>,
    /// The step that blocks it.
    pub blocked_step: Option<u32>,
}

impl OpenSaga {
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

/// If `event` has a result of `command`, the offset of the awaited event, or the code of the rejection or the fault.
pub(crate) fn result_in(
    event: &RecordedEvent,
    command: Option<&str>,
    catalog: &Catalog,
) -> Option<(Option<Offset>, Option<&'static str>)> {
    match SagaEvent::of(event).ok()?.change? {
        SagaChange::Completed(it) | SagaChange::Deferred(it) | SagaChange::Answered(it) => {
            Some((it.event.map(|event| Offset(event.offset)), code_of(catalog, command, &it)))
        }
        _ => None,
    }
}
