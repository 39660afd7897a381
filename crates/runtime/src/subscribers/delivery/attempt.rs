//! One attempt to deliver an event: its supervision and its span.

use std::time::Duration;

use catga_core::{Fault, FaultCode, Offset, RecordedEvent};
use catga_telemetry::SpanKind;

use super::target::DeliveryError;
use crate::base::error_marks;
use crate::base::error_texts::without_middle;
use crate::base::supervisor::{Interrupted, Work};
use crate::base::telemetry::job_span;
use crate::command::Commands;
use crate::subscribers::Subscription;

/// The most characters of an error that are logged and reported. An error may quote a whole response.
const ERROR_CHARS_MAX: usize = 4000;

impl Subscription {
    /// Awaits one attempt to deliver `event`, within its time limit. If its span is sampled, exports it in the trace of the event.
    pub(crate) async fn attempt(
        &self,
        (commands, work): (&Commands, &Work),
        (event, attempt): (&RecordedEvent, u32),
        delivery: impl Future<Output = Result<(), DeliveryError>>,
    ) -> Result<(), DeliveryError> {
        let offset = event.meta.position.offset;
        if !self.views.are_at(offset) {
            Box::pin(self.catch_up((commands, work), offset, false)).await?;
        }
        if self.is_paused_by_operator(commands) {
            // The interruption ends this wait.
            let error = "an operator has paused it".to_owned();
            let wait = Duration::from_secs(1);
            return Err(DeliveryError::Postponed { error, wait, has_called: false });
        }
        let tracer = commands.node.tracer.as_deref().filter(|tracer| tracer.is_exporting());
        let started = tracer.map_or(Duration::ZERO, |tracer| tracer.host().now());
        let item = (event.meta.position.offset.0, event.meta.index);
        let time_limit = self.attempt_timeout.unwrap_or(commands.node.limits.attempt_timeout);
        let watch = commands.node.error_texts.watch();
        let attempted = work.attempt(item, time_limit, work.timed(delivery)).await;
        let mut delivered = attempted.unwrap_or_else(|why| Err(self.interrupted(&why)));
        let error = delivered.as_mut().err().map(DeliveryError::reason_mut).map(|error| {
            let text = commands.node.error_texts.clean(watch, &error);
            *error = error_marks::keeping_wait(&text, |text| without_middle(text, ERROR_CHARS_MAX));
            error.as_str()
        });
        let Some(tracer) = tracer else { return delivered };
        if let Some(mut span) = job_span(tracer, self.name, (event.meta.trace, started), error) {
            span.kind = SpanKind::Consumer;
            span.set_text("catga.position", event.meta.position);
            span.set_number("catga.attempt", attempt);
            tracer.export(vec![span]);
        }
        delivered
    }

    /// Waits a bounded time until the views of the subscriber's service have folded `wanted`. After a conflict of a
    /// delivery that `has_tags`, it waits for all views that their conditions cover.
    pub(super) async fn catch_up(
        &self,
        (commands, work): (&Commands, &Work),
        wanted: Offset,
        has_tags: bool,
    ) -> Result<(), DeliveryError> {
        let reached = async {
            commands.node.journal.applied().reach(wanted).await;
            self.views.reach(wanted).await;
            if has_tags {
                self.views.guarded.reach(wanted).await;
            }
        };
        let until = commands.node.host.now().saturating_add(commands.node.limits.visible_wait);
        commands.node.deadlines.by(until, reached).await.map_err(|_| {
            let message = format!("the views of its service did not reach offset {wanted} in time");
            let fault = Fault::new(FaultCode::PositionNotReached, message);
            let error = fault.to_string();
            // Every other event would wait for the views of the service too, but not for those of a guard.
            match has_tags {
                true => DeliveryError::Failed(error),
                false => {
                    DeliveryError::Postponed { wait: work.failed(&fault), error, has_called: false }
                }
            }
        })
    }

    fn interrupted(&self, why: &Interrupted) -> DeliveryError {
        match why {
            Interrupted::Crashed(_) => DeliveryError::Permanent(why.to_string()),
            Interrupted::TimedOut(limit) if self.attempt_timeout.is_some() => {
                DeliveryError::Failed(format!(
                    "the attempt timed out after {limit:?} (the subscriber's `attempt_timeout`)"
                ))
            }
            _ => DeliveryError::Failed(why.to_string()),
        }
    }
}
