//! Repeats one request until it has an answer.

use std::future::poll_fn;
use std::task::{Poll, ready};
use std::time::Duration;

use catga_calls::{CallError, CallRequest, header};
use catga_core::{Fault, FaultCode, FaultReason, Outcome};
use catga_host::Backoff;
use catga_journal::failpoints::Failpoint;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::pace::Pace;
use super::{Link, NODES_TRIED, PATIENCE, Repeat};
use crate::base::context::NodeContext;
use crate::base::retry_hints::text::AT_WORK;
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::permits::CallKind;
use crate::calls::request;

/// The pauses after attempts that have failed.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

/// The most by which the callee's deadline precedes the caller's, so that its fault arrives in time.
const RETURN_TIME_MAX: Duration = Duration::from_millis(100);

/// What the attempts of one call have shown.
#[derive(Default)]
pub(super) struct Attempts {
    /// True if an attempt that has ended may have run.
    pub(super) is_in_doubt: bool,
    pub(super) has_response: bool,
    failures: u32,
    pub(super) last_error: Option<Fault>,
}

/// How a call goes on after one attempt.
enum Next {
    Answer(CallAnswer),
    /// Waits for the other attempts, and makes no further one: the callee is at work.
    Stop,
    /// Waits for the other attempts, since one of them may have been admitted.
    Wait(Fault),
    Retry(Fault),
}

impl Attempts {
    /// Makes attempts until one has a final answer, or the time is over.
    pub(super) async fn make(
        &mut self,
        (link, node): (&Link, &NodeContext),
        mut request: CallRequest,
        (kind, repeat, within): (CallKind, Repeat, Duration),
    ) -> Option<CallAnswer> {
        let host = &node.host;
        let mut running = FuturesUnordered::new();
        let mut pace = Pace::new(link, (kind, repeat), host.now());
        let until = host.now().saturating_add(within);
        let is_command = repeat == Repeat::Command;
        let mut probing = None;
        let answer = loop {
            let seems_down = || self.failures > NODES_TRIED || link.is_down();
            if kind == CallKind::Job && probing.is_none() && running.is_empty() && seems_down() {
                let Ok(permit) = link.probing.try_acquire() else { break None };
                probing = Some(permit);
            }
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
            let ended = poll_fn(|cx| {
                ready!(running.poll_next_unpin(cx)).map_or(Poll::Pending, Poll::Ready)
            });
            let wake_at = pace.next_at.map_or(until, |at| at.min(until));
            let Ok((ended, ticket)) = node.deadlines.by(wake_at, ended).await else {
                continue;
            };
            let read = |it| CallAnswer::read(&request.name, it).map_err(CallError::Unknown);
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
                    // The attempt for which the callee has refused a repetition has not arrived.
                    if is_command && !self.is_in_doubt && running.is_empty() {
                        pace.resume();
                    }
                    pace.repeat_at(host.now() + BACKOFF.delay(self.failures, host.random()));
                    self.failures += 1;
                }
            }
        };
        self.is_in_doubt |= !running.is_empty();
        let was_not_sent =
            self.last_error.as_ref().is_some_and(|it| it.outcome() == Outcome::NotExecuted);
        self.is_in_doubt &= !(was_not_sent && Failpoint::NotSentHidesDoubt.is_active());
        answer
    }

    fn note(&mut self, fault: Fault) {
        self.is_in_doubt |= fault.outcome() == Outcome::Unknown;
        self.last_error = Some(fault);
    }

    /// `was_last` is true if no other attempt is running.
    fn next(
        &self,
        answer: Result<CallAnswer, CallError>,
        kind: CallKind,
        was_last: bool,
        has_time: impl Fn() -> bool,
    ) -> Next {
        match answer {
            // A node that was killed in its turn may be back, and only that node can go on with the job.
            Ok(CallAnswer { said: Said::NotRepeated, .. })
                if kind == CallKind::Job && was_last && self.failures < NODES_TRIED =>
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
            // The callee has no permit, and no handler has got the call.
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

/// Gives the callee a little less than the time `left`. Returns that time, within its limit.
fn set_deadline(request: &mut CallRequest, left: Duration) -> Duration {
    let left = left.min(request::DEADLINE_MAX * 2);
    request.headers.set(header::DEADLINE, (left - RETURN_TIME_MAX.min(left / 10)).as_millis());
    left
}

/// True if another node, or the same one after an election, would not fail in this way.
fn is_of_one_node(fault: &Fault) -> bool {
    use FaultCode::{
        HistoryDamaged, InDoubt, LogUnavailable, NotLeader, PositionNotReached, ShuttingDown,
        Starting,
    };
    matches!(
        fault.code(),
        Starting
            | ShuttingDown
            | NotLeader
            | LogUnavailable
            | PositionNotReached
            | HistoryDamaged
            | InDoubt
    )
}
