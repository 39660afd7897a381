//! Reports a saga that a send has begun and that fails, since no caller gets its answer.

use catga_core::{Fault, FaultCode, Offset};

use super::event::{ResultKind, SagaChange, SagaEvent};
use super::id::SagaId;
use super::run_history::RunHistory;
use crate::Finding;
use crate::base::context::NodeContext;
use crate::command::catalog::Catalog;
use crate::command::sends::report_forbidden;
use crate::command::stored::decode;

/// A failure of a saga. A cancel and any other rejection are decisions of an operator or the program.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Failed {
    ByFault,
    Forbidden,
}

impl Failed {
    pub(super) fn of(history: &RunHistory, catalog: &Catalog) -> Option<Self> {
        let answer = history.answer()?;
        match answer.kind() {
            ResultKind::Fault => {
                (answer.whole_fault().code() != FaultCode::SagaCancelled).then_some(Self::ByFault)
            }
            ResultKind::Rejection => {
                let entry = catalog.get(&history.began.input.name).ok()?;
                (entry.is_forbidden)(&answer.payload).then_some(Self::Forbidden)
            }
            _ => None,
        }
    }
}

/// Reports the `failed` saga `id` if a send has begun it.
pub(super) async fn report(node: &NodeContext, id: &SagaId, failed: Failed) -> Result<(), Fault> {
    let page = node.journal.stream_page(id.stream(), Offset::ZERO, 1).await?;
    // Only a send records `events_from` in the first event. Every loaded saga and every later run has it.
    if let Some(first) = page.events.first()
        && let Some(SagaChange::Began(began)) =
            decode::<SagaEvent>(id.stream(), &first.payload)?.change
        && began.events_from.is_some()
    {
        if failed == Failed::Forbidden {
            report_forbidden(node, &began.input.name);
            return Ok(());
        }
        let message =
            format!("saga {id}, which a send has begun, has failed by a fault; see `sagas status`");
        // The finding names only the last saga of each command.
        tracing::warn!("{message}");
        let finding = Finding::new("sent-saga-failed", message).with("command", &began.input.name);
        node.incidents.report(finding, node.host.now());
    }
    Ok(())
}
