//! Tells background work from the calls of its principal, by what else its effect has recorded.

use catga_runtime::{Actor, JobSender, Node, Trail, Trails, saga_of_stream};
use catga_vocabulary::Offset;
use serde::Serialize;

use super::cause_tree::NamedSaga;

/// Background work that has recorded an effect on behalf of its principal.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaEffectJob))]
pub struct EffectJob {
    /// `timer`, `send`, `schedule`, `subscriber`, `step`, `compensation`, `saga` or `follow-up`.
    kind: &'static str,
    /// The name of the send or the subscriber, or the command of the saga.
    name: Option<String>,
    /// The application or shard that has the send or the saga, if that is another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    application: Option<String>,
    /// The saga in that application.
    #[serde(skip_serializing_if = "Option::is_none")]
    saga: Option<NamedSaga>,
}

impl EffectJob {
    /// The job of the effect at `offset`; none for a call, or if the journal cannot tell.
    pub async fn at(node: &Node, offset: Offset) -> Option<Self> {
        Self::of(&super::walk::effect_at(Trails(node), offset).await.ok()?)
    }

    pub(super) fn of(Trail { effect, actor, sender, .. }: &Trail) -> Option<Self> {
        if let Some(sender) = sender {
            return Some(Self::of_sender(sender.clone()));
        }
        let has_cause = effect.metadata.causation.is_some();
        let has = |name: &str| effect.events.iter().any(|event| *event.name == *name);
        let saga = effect.events.iter().find_map(|it| saga_of_stream(it.meta.stream.as_str()));
        let saga = saga.map(|saga| saga.command);
        let mut deleted = effect.records.iter().filter(|record| record.is_deleted);
        let was_ready = deleted.any(|it| it.key.as_str().starts_with("catga.agenda/send/ready/"));
        let (kind, name) = match actor {
            Actor::Send { .. } if !has_cause => ("schedule", None),
            Actor::Send { name, .. } => {
                (if was_ready { "send" } else { "timer" }, Some(name.clone()))
            }
            Actor::Subscriber(name) => ("subscriber", Some(name.clone())),
            _ if has("catga.saga.step-compensated") => ("compensation", saga),
            _ if has("catga.saga.step-completed") => ("step", saga),
            Actor::Command(_) if has_cause && saga.is_some() => ("saga", saga),
            Actor::Command(_) if has_cause => ("follow-up", None),
            Actor::Call { application: None, .. } => ("follow-up", None),
            _ => return None,
        };
        Some(Self { kind, name, application: None, saga: None })
    }

    fn of_sender(JobSender { application, name, saga, is_compensation }: JobSender) -> Self {
        let (kind, name) = match &saga {
            None => ("send", name),
            Some(saga) if is_compensation => ("compensation", saga.command.clone()),
            Some(saga) => ("step", saga.command.clone()),
        };
        Self { kind, name: Some(name), application: Some(application), saga: saga.map(Into::into) }
    }
}
