//! Repeats the request of one call until it gets a final answer or times out.
//!
//! Several attempts may be in flight at once, since a request without a response may have been lost. [`Attempts`]
//! remembers whether any of them may have run the command, so that the call never wrongly reports "not executed".

use std::future::poll_fn;
use std::task::{Poll, ready};
use std::time::Duration;

use catga_calls::{CallError, CallRequest, header};
use catga_host::Backoff;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Fault, FaultCode, FaultReason, Outcome};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::pace::Pace;
use super::{CallPlan, Link, NODES_TRIED, PATIENCE, Repeat};
use crate::base::context::NodeContext;
use crate::base::retry_hints::text::AT_WORK;
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::permits::CallKind;
use crate::calls::request;

/// The pauses after attempts that have failed.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

/// The callee gets a deadline up to this much earlier than the caller's, so that its timeout fault arrives in time.
const RETURN_TIME_MAX: Duration = Duration::from_millis(100);

/// What the attempts of one call have shown.
#[derive(Default)]
pub(super) struct Attempts {
    /// True if the callee may have run an attempt that has failed or was dropped.
    pub(super) is_in_doubt: bool,
    pub(super) has_response: bool,
    /// How many attempts have failed, for the backoff.
    failures: u32,
    pub(super) last_error: Option<Fault>,
}

/// How a call goes on after one attempt.
enum Next {
    /// The call ends with this answer.
    Answer(CallAnswer),
    /// The call makes no further attempt, and waits for those in flight: one of them may be running the handler
    /// already.
    Stop,
    /// The callee was too busy for this attempt. The call waits for its other attempts, which may have been admitted.
    Wait(Fault),
    /// The call makes another attempt after a pause.
    Retry(Fault),
}

impl Attempts {
    /// Makes attempts until one has a final answer, or the time is over.
    pub(super) async fn make(
        &mut self,
        link: &Link,
        node: &NodeContext,
        mut request: CallRequest,
        plan: CallPlan,
    ) -> Option<CallAnswer> {
        let CallPlan { kind, repeat, within } = plan;
        let host = &node.host;
        let mut running = FuturesUnordered::new();
        let mut pace = Pace::new(link, kind, repeat, host.now());
        let until = host.now().saturating_add(within);
        let is_command = repeat == Repeat::Command;
        let mut probing = None;
        let answer = loop {
            // Only a few work items get a permit to keep trying a callee that seems down. Any other item ends its call
            // here, and is postponed.
            let seems_down = || self.failures > NODES_TRIED || link.is_down();
            if kind == CallKind::Work && probing.is_none() && running.is_empty() && seems_down() {
                let Ok(permit) = link.probing.try_acquire() else { break None };
                probing = Some(permit);
            }

            // The call ends when its time is over, or when no attempt runs and none is planned.
            let now = host.now();
            if now >= until || (pace.next_at.is_none() && running.is_empty()) {
                break None;
            }
            let is_alone = running.is_empty();
            if let Some(ticket) = pace.admit(now, is_alone, request.body.len()) {
                if is_command && (self.is_in_doubt || !is_alone) {
                    request.headers.set(header::REPEATED, true);
                }
                let left = set_deadline(&mut request, until - now);
                let response = link.transport.call(host, &link.application, request.clone());
                running.push(response.map(move |response| (response, ticket)));
                pace.note_begun(now, is_alone, left);
            }

            // Wait until an attempt ends, or until the next one is due.
            let ended = poll_fn(|cx| {
                ready!(running.poll_next_unpin(cx)).map_or(Poll::Pending, Poll::Ready)
            });
            let wake_at = pace.next_at.map_or(until, |at| at.min(until));
            let Ok((ended, ticket)) = node.deadlines.by(wake_at, ended).await else {
                continue;
            };
            let read =
                |response| CallAnswer::read(&request.name, response).map_err(CallError::Unknown);
            let answer = ended.and_then(read);
            if answer.is_ok() {
                pace.note_response(ticket);
            }
            self.has_response |= matches!(answer, Ok(_) | Err(CallError::TooLarge(_)));
            match self.next(answer, kind, running.is_empty(), || host.now() + PATIENCE < until) {
                Next::Answer(answer) => break Some(answer),
                Next::Stop => {
                    pace.stop();
                    self.last_error = Some(callee_at_work());
                }
                Next::Wait(fault) => self.note(fault),
                Next::Retry(fault) => {
                    self.note(fault);
                    // Undo any `Next::Stop`, which assumed that an earlier attempt was running at the callee. All
                    // attempts have now ended and none of them has run, so the command may be sent again.
                    if is_command && !self.is_in_doubt && running.is_empty() {
                        pace.resume();
                    }
                    pace.repeat_at(host.now() + BACKOFF.delay(self.failures, host.random()));
                    self.failures += 1;
                }
            }
        };

        // An attempt that is dropped without a response may still run.
        self.is_in_doubt |= !running.is_empty();
        let was_not_sent =
            self.last_error.as_ref().is_some_and(|fault| fault.outcome() == Outcome::NotExecuted);
        self.is_in_doubt &= !(was_not_sent && Failpoint::NotSentHidesDoubt.is_active());
        answer
    }

    fn note(&mut self, fault: Fault) {
        self.is_in_doubt |= fault.outcome() == Outcome::Unknown;
        self.last_error = Some(fault);
    }

    /// Decides what follows the `answer` of one attempt. `was_last` is true if no other attempt is running.
    fn next(
        &self,
        answer: Result<CallAnswer, CallError>,
        kind: CallKind,
        was_last: bool,
        has_time: impl Fn() -> bool,
    ) -> Next {
        match answer {
            // `NotRepeated` means that an earlier attempt at a handler without a `Tx` may still run. Try a work item a
            // few more times, since that attempt may be just ending.
            Ok(CallAnswer { said: Said::NotRepeated, .. })
                if kind == CallKind::Work && was_last && self.failures < NODES_TRIED =>
            {
                Next::Retry(callee_at_work().with_outcome(Outcome::NotExecuted))
            }
            Ok(CallAnswer { said: Said::NotRepeated, .. }) => Next::Stop,
            Ok(CallAnswer { said: Said::Fault(fault), recorded_at: None, .. })
                if fault.code() == FaultCode::Overloaded && !was_last =>
            {
                Next::Wait(fault)
            }
            Ok(CallAnswer {
                said: Said::Fault(fault),
                recorded_at: None,
                is_external: false,
                ..
            }) if is_of_one_node(&fault) => Next::Retry(fault),
            // The callee was overloaded, and refused the call before any handler ran. A direct call may safely try
            // again.
            Ok(CallAnswer {
                said: Said::Fault(fault), recorded_at: None, postponed: None, ..
            }) if fault.code() == FaultCode::Overloaded
                && kind == CallKind::Direct
                && has_time() =>
            {
                Next::Retry(fault)
            }
            Ok(answer) => Next::Answer(answer),
            Err(CallError::TooLarge(why)) => {
                Next::Answer(Fault::new(FaultCode::CommandTooLarge, why).into())
            }
            Err(CallError::NotSent(why)) => {
                Next::Retry(Fault::new(FaultCode::DependencyUnavailable, why))
            }
            Err(error) => Next::Retry(Fault::new(FaultCode::InDoubt, error.to_string())),
        }
    }
}

fn callee_at_work() -> Fault {
    Fault::new(FaultCode::InDoubt, AT_WORK).with_reason(FaultReason::CalleeAtWork)
}

/// Sets the deadline header to a little less than the time that is `left`. Returns `left`, capped at twice the longest
/// deadline that a callee grants.
fn set_deadline(request: &mut CallRequest, left: Duration) -> Duration {
    let left = left.min(request::DEADLINE_MAX * 2);
    request.headers.set(header::DEADLINE, (left - RETURN_TIME_MAX.min(left / 10)).as_millis());
    left
}

/// True if `fault` is specific to one node, so that another node, or the same one after an election, may succeed.
fn is_of_one_node(fault: &Fault) -> bool {
    use FaultCode::{
        HistoryDamaged, InDoubt, LogUnavailable, NotLeader, PositionNotReached, ShuttingDown,
        Starting, StorageFailed,
    };
    matches!(
        fault.code(),
        Starting
            | ShuttingDown
            | NotLeader
            | LogUnavailable
            | PositionNotReached
            | HistoryDamaged
            | StorageFailed
            | InDoubt
    )
}
