//! Tells background work from the calls of its principal, by what else its effect has recorded.

use catga_operator_api::history::EffectJob;
use catga_runtime::{Actor, JobSender, Node, Trail, Trails, saga_of_stream};
use catga_vocabulary::Offset;

/// The background work that has recorded the effect at `offset`; none for a call, or if the journal cannot tell.
pub async fn job_at(node: &Node, offset: Offset) -> Option<EffectJob> {
    job_of(&super::walk::effect_at(Trails(node), offset).await.ok()?)
}

pub(super) fn job_of(Trail { effect, actor, sender, .. }: &Trail) -> Option<EffectJob> {
    if let Some(sender) = sender {
        return Some(job_of_sender(sender.clone()));
    }
    let has_cause = effect.metadata.causation.is_some();
    let has = |name: &str| effect.events.iter().any(|event| *event.name == *name);
    let saga = effect.events.iter().find_map(|event| saga_of_stream(event.meta.stream.as_str()));
    let saga = saga.map(|saga| saga.command);
    let mut deleted = effect.records.iter().filter(|record| record.is_deleted);
    let was_ready =
        deleted.any(|record| record.key.as_str().starts_with("catga.agenda/send/ready/"));
    let (kind, name) = match actor {
        Actor::Send { .. } if !has_cause => ("schedule", None),
        Actor::Send { name, .. } => (if was_ready { "send" } else { "timer" }, Some(name.clone())),
        Actor::Subscriber(name) => ("subscriber", Some(name.clone())),
        _ if has("catga.saga.step-compensated") => ("compensation", saga),
        _ if has("catga.saga.step-completed") => ("step", saga),
        Actor::Command(_) if has_cause && saga.is_some() => ("saga", saga),
        Actor::Command(_) if has_cause => ("follow-up", None),
        Actor::Call { application: None, .. } => ("follow-up", None),
        _ => return None,
    };
    Some(EffectJob { kind: kind.to_owned(), name, application: None, saga: None })
}

fn job_of_sender(JobSender { application, name, saga, is_compensation }: JobSender) -> EffectJob {
    let (kind, name) = match &saga {
        None => ("send", name),
        Some(saga) if is_compensation => ("compensation", saga.command.clone()),
        Some(saga) => ("step", saga.command.clone()),
    };
    EffectJob { kind: kind.to_owned(), name: Some(name), application: Some(application), saga }
}
