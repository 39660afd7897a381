use std::time::Duration;

use catga_core::RecordedEvent;
use catga_telemetry::SpanKind;

use super::Subscription;
use super::delivery_target::DeliveryError;
use crate::commit::Committer;
use crate::telemetry::job_span;

impl Subscription {
    /// Awaits one attempt to deliver `event`. If its span is sampled, exports it in the trace of the event.
    pub(super) async fn traced(
        &self,
        committer: &Committer,
        (event, attempt): (&RecordedEvent, u32),
        delivery: impl Future<Output = Result<(), DeliveryError>>,
    ) -> Result<(), DeliveryError> {
        let tracer = committer.tracer.as_deref().filter(|tracer| tracer.is_exporting());
        let started = tracer.map_or(Duration::ZERO, |tracer| tracer.host().now());
        let delivered = delivery.await;
        let Some(tracer) = tracer else { return delivered };
        let error = delivered.as_ref().err().map(|error| match error {
            DeliveryError::Failed(error) | DeliveryError::Postponed(error, _) => error.reason(),
            DeliveryError::Unreadable(error) => error,
        });
        if let Some(mut span) = job_span(tracer, self.name, (event.meta.trace, started), error) {
            span.kind = SpanKind::Consumer;
            span.set_text("catga.position", event.meta.position);
            span.set_number("catga.attempt", attempt);
            tracer.export(vec![span]);
        }
        delivered
    }
}
