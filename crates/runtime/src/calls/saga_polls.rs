//! Keeps the callers of slow sagas from taking all permits of a link, as while those sagas wait for a third application.
//!
//! Once many wait, the callee says after a moment that a saga still runs. Its caller asks again later, by the same key.

use std::time::Duration;

use catga_calls::{CallRequest, header};
use catga_core::{FaultCode, Outcome};

use super::answer::{CallAnswer, Said};
use super::{Calls, Link, Repeat};

/// How long the callee waits for the saga of a brief request.
pub(crate) const BRIEF_WAIT: Duration = Duration::from_millis(100);

/// The shortest pause, and the time that is kept for the last request. A pause is the age of the call.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Sends a direct command until it has its answer, or the time is over.
pub(crate) async fn call(
    (calls, link): (&Calls, &Link),
    mut request: CallRequest,
    within: Duration,
) -> CallAnswer {
    let host = &calls.node.host;
    let mut running = None;
    let began = host.now();
    let left = || within.saturating_sub(host.now() - began);
    loop {
        let waiting = link.waiting_callers.try_acquire();
        // With `false`, a busy callee may still be brief.
        request.headers.set(header::BRIEF, waiting.is_err());
        let answer = link.call(calls, request.clone(), Repeat::Command, left()).await;
        drop(waiting);
        if answer.recorded_at.is_none() {
            // The saga has begun, whatever has stopped a later request.
            return match (running, answer.said.clone()) {
                (None, _) => answer,
                (Some(_), Said::Fault(fault)) if !fault.is_retryable() => {
                    CallAnswer { said: Said::Fault(fault.with_outcome(Outcome::Unknown)), ..answer }
                }
                (Some(running), _) => running,
            };
        }
        if answer.fault().is_none_or(|it| it.code() != FaultCode::SagaRunning)
            || left() <= PAUSE_MIN
        {
            return answer;
        }
        running = Some(answer);
        let pause = (host.now() - began).clamp(PAUSE_MIN, PAUSE_MAX);
        host.sleep(pause.min(left().saturating_sub(PAUSE_MIN))).await;
    }
}
