//! Supervises one call of a subscriber: waits for the views that it reads, limits its time, makes the text of its error
//! safe to log, and exports its span.
//!
//! It also applies the rules of [`retry`](crate::retry) to the subscriber. Without the option `retry`, failing events
//! of many streams are an [outage](crate::subscribers::dead_letters::queue), during which none of them gives up.

use std::time::Duration;

use catga_telemetry::SpanKind;
use catga_vocabulary::{Fault, FaultCode, Offset, RecordedEvent};

use super::run::Rerun;
use super::target::DeliveryError;
use crate::base::attempt_failure::FailureKind;
use crate::base::context::NodeContext;
use crate::base::error_texts::without_middle;
use crate::base::retry_hints::RetryHints;
use crate::base::retry_hints::text::TIMED_OUT;
use crate::base::stored_texts;
use crate::base::supervisor::{Interrupted, Work};
use crate::base::telemetry::work_span;
use crate::base::work_error::WorkError;
use crate::command::Commands;
use crate::retry::{Next, Policy, Tally, WorkClass, decide};
use crate::subscribers::Subscription;

/// An error text is cut to this many characters before it is logged or reported, since it may quote a whole response.
const ERROR_CHARS_MAX: usize = 4000;

/// Outlasts the check of a database that does not answer, after which the work goes on.
const DATABASE_WAIT: Duration = Duration::from_secs(6);

impl Subscription {
    /// Awaits `delivery`, which calls the subscriber with `event`, within the time limit of an attempt.
    ///
    /// The text of a returned error is safe to log and to store. If the span of the attempt is sampled, it is exported
    /// in the trace of the event.
    pub(crate) async fn attempt(
        &self,
        commands: &Commands,
        work: &Work,
        event: &RecordedEvent,
        attempt: u32,
        delivery: impl Future<Output = Result<(), DeliveryError>>,
    ) -> Result<(), DeliveryError> {
        // Wait until the views that the subscriber reads have folded this event.
        let offset = event.meta.position.offset;
        if !self.views.are_at(offset) {
            Box::pin(self.catch_up(&commands.node, work, offset, &Rerun::default())).await?;
        }

        let is_unchecked = !has_checked_databases(commands).await;
        // The check of the journal's server may impose a hold. Its wait is limited, so that the node can drain.
        if commands.pauses.may_be_held() {
            let checked = commands.pauses.server_checked();
            let _ = Box::pin(catga_host::timeout(
                &*commands.node.host,
                Duration::from_secs(1),
                checked,
            ))
            .await;
        }
        if is_unchecked || commands.pauses.may_be_held() || self.is_paused_by_operator(commands) {
            // The length of this wait does not matter: the pause interrupts the subscriber, which ends the wait.
            let error = WorkError::plain("it is paused, or the journal may be held");
            let wait = Duration::from_secs(1);
            return Err(DeliveryError::Postponed { error, wait, has_called: false });
        }

        let tracer = commands.node.tracer.as_deref().filter(|tracer| tracer.is_exporting());
        let started = tracer.map_or(Duration::ZERO, |tracer| tracer.host().now());
        // This pair identifies the event to the supervisor, which uses it to recognize an event that crashes the
        // process.
        let item = (event.meta.position.offset.0, event.meta.index);
        let time_limit = self.attempt_timeout.unwrap_or(commands.node.limits.attempt_timeout);
        let watch = commands.node.error_texts.watch();
        let attempted = work.attempt(item, time_limit, work.timed(delivery)).await;
        let mut delivered = match attempted {
            Ok(returned) => returned.map_err(|error| self.count_postponed(&commands.node, error)),
            Err(why) => Err(self.interruption_error(why)),
        };

        // An error may quote personal data, so it is cleaned before a log, a record or a span gets it.
        let mut error_text = None;
        if let Err(failure) = &mut delivered {
            let error = failure.error_mut();
            let cleaned = commands.node.error_texts.clean(watch, &error.text);
            error.text =
                stored_texts::keeping_wait(&cleaned, |text| without_middle(text, ERROR_CHARS_MAX));
            error_text = Some(error.text.as_str());
        }

        if let Some(tracer) = tracer
            && let Some(mut span) =
                work_span(tracer, self.name, event.meta.trace, started, error_text)
        {
            span.kind = SpanKind::Consumer;
            span.set_text("catga.position", event.meta.position);
            span.set_number("catga.attempt", attempt);
            tracer.export(vec![span]);
        }
        delivered
    }

    /// Waits until the views of the subscriber's service have folded the effects up to `wanted`. Fails after
    /// `limits.visible_wait`.
    ///
    /// After a conflict, the wait also includes the views of other services that the previous run may have read.
    pub(super) async fn catch_up(
        &self,
        node: &NodeContext,
        work: &Work,
        wanted: Offset,
        rerun: &Rerun,
    ) -> Result<(), DeliveryError> {
        let reached = async {
            if !self.views.reach_after(node.journal.applied(), wanted).await {
                return false;
            }
            if rerun.had_tags {
                self.views.reach_for_tags(wanted).await;
            }
            if let Some(guards) = &rerun.guards {
                guards.views.reach(wanted).await;
            }
            true
        };

        let until = node.host.now().saturating_add(node.limits.visible_wait);
        if node.deadlines.by(until, reached).await == Ok(true) {
            return Ok(());
        }
        let message = format!("the views of its service did not reach offset {wanted} in time");
        let error = WorkError::from(Fault::new(FaultCode::PositionNotReached, message));
        Err(if rerun.had_tags || rerun.guards.is_some() {
            // Only this rerun needs those other views. Fail the event, so that it can be set aside and other events
            // can go on.
            DeliveryError::Failed(error)
        } else {
            // Postpone the attempt. Setting the event aside would gain nothing, since the next event would wait for
            // the same views.
            DeliveryError::Postponed { wait: work.failed(&error), error, has_called: false }
        })
    }

    /// The error of a call that has not returned, for example because it has panicked or timed out.
    fn interruption_error(&self, why: Interrupted) -> DeliveryError {
        match why {
            Interrupted::Crashed(_) => DeliveryError::Permanent(why.into()),
            // The error names the subscriber's own option, since that is the limit to change.
            Interrupted::TimedOut(limit) if self.attempt_timeout.is_some() => {
                let text = format!("{TIMED_OUT} {limit:?} (the subscriber's `attempt_timeout`)");
                DeliveryError::Failed(WorkError { text, ..why.into() })
            }
            _ => DeliveryError::Failed(why.into()),
        }
    }

    pub(crate) fn retry_policy(&self, node: &NodeContext) -> Policy {
        Policy::new(WorkClass::Subscriber, self.retry, &node.limits)
    }

    /// The number of attempts in a full set.
    pub(crate) fn attempts_max(&self, node: &NodeContext) -> u32 {
        self.retry_policy(node).attempts_max
    }

    /// Decides what follows a transient error of an event that is not set aside, and updates `failed`, the number of
    /// attempts that have counted. No period runs for such an event.
    pub(crate) fn after_failure(
        &self,
        node: &NodeContext,
        failed: &mut u32,
        hints: RetryHints,
    ) -> Next {
        let policy = self.retry_policy(node).without_period();
        let mut tally = Tally { attempts: *failed, since: None };
        let random = node.host.random();
        let next =
            decide(&policy, &mut tally, FailureKind::Transient, hints, Duration::ZERO, random);
        *failed = tally.attempts;
        next
    }

    /// Turns a postponed call into a failed one if it counts, so that the event can be set aside.
    fn count_postponed(&self, node: &NodeContext, error: DeliveryError) -> DeliveryError {
        match error {
            DeliveryError::Postponed { mut error, wait, .. }
                if self.retry_policy(node).counts_postponed(error.hints) =>
            {
                error.hints = error.hints.with_wait(wait);
                DeliveryError::Failed(error)
            }
            error => error,
        }
    }
}

/// Waits for the checks of the inboxes' databases that are due, since they may impose a hold. False if one is late.
async fn has_checked_databases(commands: &Commands) -> bool {
    let Some(watches) = commands.pauses.databases.get() else { return true };
    for watch in watches {
        if watch.is_due() {
            let checked =
                Box::pin(catga_host::timeout(&*commands.node.host, DATABASE_WAIT, watch.done()));
            if checked.await.is_err() {
                return false;
            }
        }
    }
    true
}
