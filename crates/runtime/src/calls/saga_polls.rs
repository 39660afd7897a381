//! Sends a command that may begin a slow saga in another application. The command is *direct*: the calling code awaits
//! its answer. Each open call holds one of the link's permits, and such slow calls must not use them all up.
//!
//! For example, a thousand callers wait for sagas of `payments` while the bank is down. Once such calls hold half of
//! the permits, each further request is marked as *brief*: the callee waits only a moment, and then answers that the
//! saga is still running. The caller frees its permit, and asks again later with the same idempotency key.

use std::time::Duration;

use catga_calls::{CallRequest, header};
use catga_vocabulary::{FaultCode, Outcome};

use super::answer::{CallAnswer, Said};
use super::{Calls, Link, Repeat};

/// How long the callee waits for the saga of a brief request.
pub(crate) const BRIEF_WAIT: Duration = Duration::from_millis(100);

/// Between two requests, a call pauses for as long as it has lasted so far, within these bounds. A pause also ends at
/// least `PAUSE_MIN` before the call's timeout, to leave time for a last request.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Sends a direct command until it has its answer, or the time is over.
pub(crate) async fn call(
    calls: &Calls,
    link: &Link,
    mut request: CallRequest,
    within: Duration,
) -> CallAnswer {
    let host = &calls.node.host;
    let mut running = None;
    let began = host.now();
    let left = || within.saturating_sub(host.now() - began);
    loop {
        let waiting = link.waiting_callers.try_acquire();
        // Send the header even if it is `false`. Its presence says that this caller can ask again, so a busy callee may
        // treat the request as brief anyway.
        request.headers.set(header::BRIEF, waiting.is_err());
        let answer = link.call(calls, request.clone(), Repeat::Command, left()).await;
        drop(waiting);
        if answer.recorded_at.is_none() {
            // If an earlier response said that the saga is running, a later failure must not report the command as not
            // executed.
            return match (running, answer.said.clone()) {
                (None, _) => answer,
                (Some(_), Said::Fault(fault)) if !fault.is_retryable() => {
                    CallAnswer { said: Said::Fault(fault.with_outcome(Outcome::Unknown)), ..answer }
                }
                (Some(running), _) => running,
            };
        }
        if answer.fault().is_none_or(|fault| fault.code() != FaultCode::SagaRunning)
            || left() <= PAUSE_MIN
        {
            return answer;
        }
        running = Some(answer);
        let pause = (host.now() - began).clamp(PAUSE_MIN, PAUSE_MAX);
        host.sleep(pause.min(left().saturating_sub(PAUSE_MIN))).await;
    }
}
