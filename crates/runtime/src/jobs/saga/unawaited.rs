//! Reports a saga that a send has begun and that fails by a fault, since no caller gets its answer.

use catga_core::{Fault, FaultCode, Offset};

use super::event::{ResultKind, SagaChange, SagaEvent, StoredResult};
use super::id::SagaId;
use crate::Finding;
use crate::base::context::NodeContext;
use crate::command::stored::decode;

/// True if the function has returned a fault. A rejection and a cancel are decisions of the program or an operator.
pub(super) fn is_failure(answer: &StoredResult) -> bool {
    answer.kind() == ResultKind::Fault && answer.whole_fault().code() != FaultCode::SagaCancelled
}

/// Reports the failed saga `id` if a send has begun it.
pub(super) async fn report(node: &NodeContext, id: &SagaId) -> Result<(), Fault> {
    let page = node.journal.stream_page(id.stream(), Offset::ZERO, 1).await?;
    // Only a send records `events_from` in the first event. Every loaded saga and every later run has it.
    if let Some(first) = page.events.first()
        && let Some(SagaChange::Began(began)) =
            decode::<SagaEvent>(id.stream(), &first.payload)?.change
        && began.events_from.is_some()
    {
        let message =
            format!("saga {id}, which a send has begun, has failed by a fault; see `sagas status`");
        // The finding names only the last saga of each command.
        tracing::warn!("{message}");
        let finding = Finding::new("sent-saga-failed", message).with("command", &began.input.name);
        node.incidents.report(finding, node.host.now());
    }
    Ok(())
}
