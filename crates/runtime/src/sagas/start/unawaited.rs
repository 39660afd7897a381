//! Reports a saga that a send has begun and that fails, since no caller gets its answer.

use catga_core::{Fault, FaultCode, Offset};

use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::base::stored_texts::cancel_reason;
use crate::command::admission::job_keys;
use crate::command::catalog::Catalog;
use crate::command::sends::report_forbidden;
use crate::sagas::records::event::{ResultKind, SagaChange, SagaEvent, StepKind};
use crate::sagas::records::id::SagaId;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_history::RunHistory;

const LOG_TARGET: &str = "catga_runtime::jobs::saga::unawaited";

/// A failure of a saga. Other cancels and rejections are decisions of an operator or the program.
pub(crate) enum Failed {
    ByFault,
    Forbidden,
    /// It was failing when its deadline passed.
    UntilDeadline,
    /// Its deadline has cancelled these children. That is a failure only if one of them was failing.
    IfChildren(Vec<SagaId>),
}

impl Failed {
    pub(crate) fn of(history: &RunHistory, catalog: &Catalog) -> Option<Self> {
        let answer = history.answer()?;
        match answer.kind() {
            ResultKind::Fault => {
                let fault = answer.whole_fault();
                if fault.code() != FaultCode::SagaCancelled {
                    Some(Self::ByFault)
                } else if cancel_reason::is_only_late(fault.message()) {
                    let children: Vec<_> = open_children(history).collect();
                    (!children.is_empty()).then_some(Self::IfChildren(children))
                } else {
                    was_failing(history).then_some(Self::UntilDeadline)
                }
            }
            ResultKind::Rejection => {
                let entry = catalog.get(&history.began.input.name).ok()?;
                (entry.is_forbidden)(&answer.rejection()).then_some(Self::Forbidden)
            }
            _ => None,
        }
    }
}

/// Reports the `failed` saga `id` if a send has begun it.
pub(crate) async fn report(node: &NodeContext, id: &SagaId, failed: Failed) -> Result<(), Fault> {
    let page = node.journal.stream_page(id.stream(), Offset::ZERO, 1).await?;
    // Only a send records `events_from` in the first event. Every loaded saga and every later run has it.
    if let Some(first) = page.events.first()
        && let Some(SagaChange::Began(began)) = SagaEvent::of(first)?.change
        && (began.events_from.is_some() || is_sent_by_application(id))
    {
        let how = match failed {
            Failed::Forbidden => {
                report_forbidden(node, &began.input.name);
                return Ok(());
            }
            Failed::ByFault => "by a fault",
            Failed::UntilDeadline => "until its deadline",
            Failed::IfChildren(children) => {
                if !was_any_failing(node, children).await? {
                    return Ok(());
                }
                "in a child until its deadline"
            }
        };
        let message =
            format!("saga {id}, which a send has begun, has failed {how}; see `sagas show`");
        // The finding names only the last saga of each command.
        let correlation_id = began.context.correlation.as_deref();
        tracing::warn!(target: LOG_TARGET, correlation_id, "{message}");
        let finding =
            FindingCode::SentSagaFailed.finding(message).with("command", &began.input.name);
        node.findings.raise(finding);
    }
    Ok(())
}

fn is_sent_by_application(id: &SagaId) -> bool {
    let (_, key, owner) = id.parts();
    owner.as_deref() == Some(job_keys::OWNER) && key.contains(job_keys::SENT)
}

/// True if one of the `sagas` or of their descendants was failing when it was cancelled.
async fn was_any_failing(node: &NodeContext, mut sagas: Vec<SagaId>) -> Result<bool, Fault> {
    while let Some(id) = sagas.pop() {
        if let Some(saga) = Instance::load(&*node.journal, &id).await? {
            if was_failing(&saga.history) {
                return Ok(true);
            }
            sagas.extend(open_children(&saga.history));
        }
    }
    Ok(false)
}

fn was_failing(history: &RunHistory) -> bool {
    let fault = history.answer().filter(|it| it.kind() == ResultKind::Fault);
    fault.is_some_and(|it| cancel_reason::was_failing(it.whole_fault().message()))
}

fn open_children(history: &RunHistory) -> impl Iterator<Item = SagaId> {
    let steps = history.steps.iter().filter(|it| it.plan.kind() == StepKind::Child && it.is_open());
    steps.map(|it| SagaId::of_job(&it.plan.target))
}
