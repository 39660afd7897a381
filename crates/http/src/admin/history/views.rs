//! Describes recorded events for operators.

use catga_monitor::job_at;
use catga_operator_api::history::{EffectJob, Event};
use catga_runtime::{Node, payload_json_in};
use catga_vocabulary::{Offset, RecordedEvent, TraceContext};

/// Describes events. It keeps the offset and the job of the last effect, which may have many events.
#[derive(Default)]
pub(super) struct EventViews {
    offset: Offset,
    job: Option<EffectJob>,
}

impl EventViews {
    pub(super) async fn of(&mut self, node: &Node, event: &RecordedEvent) -> Event {
        let offset = event.meta.position.offset;
        if self.offset != offset {
            *self = Self { offset, job: job_at(node, offset).await };
        }
        let data = match node.sagas().decode(event) {
            Some(of_saga) => of_saga.json,
            None => payload_json_in(None, &event.payload),
        };
        let meta = &event.meta;
        Event {
            position: meta.position.to_string(),
            index: meta.index,
            stream: meta.stream.to_string(),
            version: meta.version,
            name: event.name.to_string(),
            schema: event.schema,
            at: meta.at.to_string(),
            tags: event.tags.iter().map(ToString::to_string).collect(),
            data,
            message_id: meta.message_id.to_string(),
            correlation: meta.correlation.as_deref().map(str::to_owned),
            causation: meta.causation.map(|id| id.to_string()),
            principal: meta.principal.as_deref().map(str::to_owned),
            job: self.job.clone(),
            tenant: meta.tenant.as_deref().map(str::to_owned),
            traceparent: meta.trace.map(TraceContext::to_traceparent),
        }
    }
}
