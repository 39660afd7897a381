//! One attempt to deliver an event: its supervision and its span.

use std::time::Duration;

use catga_core::{RecordedEvent, SubscriberError};
use catga_telemetry::SpanKind;

use super::Subscription;
use super::delivery_target::DeliveryError;
use crate::base::retry_after;
use crate::base::supervisor::{Interrupted, Work};
use crate::base::telemetry::job_span;
use crate::command::Commands;

/// The most characters of an error that are logged and reported. An error may quote a whole response.
const ERROR_CHARS_MAX: usize = 4000;

impl Subscription {
    /// Awaits one attempt to deliver `event`, within its time limit. If its span is sampled, exports it in the trace of the event.
    pub(super) async fn attempt(
        &self,
        (commands, work): (&Commands, &Work),
        (event, attempt): (&RecordedEvent, u32),
        delivery: impl Future<Output = Result<(), DeliveryError>>,
    ) -> Result<(), DeliveryError> {
        let tracer = commands.node.tracer.as_deref().filter(|tracer| tracer.is_exporting());
        let started = tracer.map_or(Duration::ZERO, |tracer| tracer.host().now());
        let item = (event.meta.position.offset.0, event.meta.index);
        let time_limit = self.attempt_timeout.unwrap_or(commands.node.limits.attempt_timeout);
        let watch = commands.node.error_texts.watch();
        let attempted = work.attempt(item, time_limit, delivery).await;
        let delivered = attempted.unwrap_or_else(|why| Err(self.interrupted(&why)));
        let clean = |text: &str| {
            let text = commands.node.error_texts.clean(watch, text);
            retry_after::keeping(&text, |text| text.chars().take(ERROR_CHARS_MAX).collect())
        };
        let delivered = delivered.map_err(|error| error.map_text(clean));
        let Some(tracer) = tracer else { return delivered };
        let error = delivered.as_ref().err().map(DeliveryError::reason);
        if let Some(mut span) = job_span(tracer, self.name, (event.meta.trace, started), error) {
            span.kind = SpanKind::Consumer;
            span.set_text("catga.position", event.meta.position);
            span.set_number("catga.attempt", attempt);
            tracer.export(vec![span]);
        }
        delivered
    }

    fn interrupted(&self, why: &Interrupted) -> DeliveryError {
        match why {
            Interrupted::Crashed(_) => DeliveryError::Permanent(SubscriberError::new(why)),
            Interrupted::TimedOut(limit) if self.attempt_timeout.is_some() => {
                DeliveryError::Failed(SubscriberError::new(format_args!(
                    "the attempt timed out after {limit:?} (the subscriber's `attempt_timeout`)"
                )))
            }
            _ => DeliveryError::Failed(SubscriberError::new(why)),
        }
    }
}
