//! Reports the failure of a saga that a job has begun.
//!
//! No caller gets the answer of such a saga, so its failure would go unnoticed. For example, a handler sends
//! `ChargeInvoice`, whose saga answers with a fault. The worker then logs a warning and raises a finding.

use catga_vocabulary::{Fault, FaultCode, Offset};

use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::base::stored_texts::cancel_reason;
use crate::command::admission::work_keys;
use crate::command::catalog::Catalog;
use crate::command::jobs::ids::SagaParts;
use crate::sagas::records::event::{ResultKind, SagaChange, SagaEvent, StepKind};
use crate::sagas::records::id::SagaId;
use crate::sagas::records::instance::Instance;
use crate::sagas::records::run_history::RunHistory;

/// The ways in which a saga can fail.
///
/// No other cancel or rejection counts as a failure, since an operator or the program has decided on it.
pub(crate) enum Failed {
    /// The saga has answered with a fault other than `saga-cancelled`.
    ByFault,
    /// The saga has answered with a rejection of the kind `Forbidden` or `Unauthenticated`.
    Forbidden,
    /// The saga was **failing** when its deadline passed: it was retrying a step, or was paused.
    UntilDeadline,
    /// The deadline passed while the saga waited for these children. That is a failure only if one of the children was
    /// failing, which takes further reads to find out.
    IfChildren(Vec<SagaId>),
}

impl Failed {
    /// How the saga with this `history` has failed; `None` if it has not answered, or if its answer is no failure.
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

/// Reports the `failed` saga `id` if a job has begun it, whether from this application or from another.
pub(crate) async fn report(node: &NodeContext, id: &SagaId, failed: Failed) -> Result<(), Fault> {
    let page = node.journal.stream_page(id.stream(), Offset::ZERO, 1).await?;
    // A job sets `events_from` in the first event of its saga, and no other start does. Read that stored event
    // directly. A loaded saga would not help, since loading fills the field in, and so does each later run.
    if let Some(first) = page.events.first()
        && let Some(SagaChange::Began(began)) = SagaEvent::of(first)?.change
        && (began.events_from.is_some() || is_sent_by_application(id))
    {
        let how = match failed {
            Failed::Forbidden => "as `Forbidden` or `Unauthenticated` (a job has no grants)",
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
            format!("saga {id}, which a job has begun, has failed {how}; see `sagas show`");
        // Each failure is also logged, since the finding names only the last saga of each command.
        let correlation_id = began.context.correlation.as_deref();
        tracing::warn!(correlation_id, "{message}");
        let finding =
            FindingCode::SentSagaFailed.finding(message).with("command", &began.input.name);
        node.findings.raise(finding);
    }
    Ok(())
}

/// True if another application has begun the saga `id`, and does not wait for its end.
fn is_sent_by_application(id: &SagaId) -> bool {
    let SagaParts { key, principal: owner, .. } = id.parts();
    owner.as_deref() == Some(work_keys::OWNER) && key.contains(work_keys::SENT)
}

/// True if one of the `sagas`, or one of their descendants, was failing when it was cancelled.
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

/// True if the answer of a cancelled saga says that the saga was retrying a step, or was paused.
fn was_failing(history: &RunHistory) -> bool {
    history.answer().is_some_and(|answer| {
        answer.kind() == ResultKind::Fault
            && cancel_reason::was_failing(answer.whole_fault().message())
    })
}

/// The children for which the saga was still waiting when it answered.
fn open_children(history: &RunHistory) -> impl Iterator<Item = SagaId> {
    let steps = history.steps.iter();
    let open = steps.filter(|step| step.plan.kind() == StepKind::Child && step.is_open());
    open.map(|step| SagaId::named(&step.plan.target))
}
