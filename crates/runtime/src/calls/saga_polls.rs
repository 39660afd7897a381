//! Sends a direct command that may begin a slow saga, without letting such calls take all permits of a link.
//!
//! For example, a thousand callers wait for sagas of `payments` while the bank is down. Once half of the permits are held
//! by such calls, each further request is brief: the callee says after a moment that the saga still runs. The caller then
//! frees its permit, and asks again later under the same key.

use std::time::Duration;

use catga_calls::{CallRequest, header};
use catga_core::{FaultCode, Outcome};

use super::answer::{CallAnswer, Said};
use super::{Calls, Link, Repeat};

/// How long the callee waits for the saga of a brief request.
pub(crate) const BRIEF_WAIT: Duration = Duration::from_millis(100);

/// A call pauses for as long as it has lasted so far, within these bounds. The lower bound is also the time that is kept
/// for the last request.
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
        // Even `false` has a meaning: this caller can ask again, so a busy callee may be brief by itself.
        request.headers.set(header::BRIEF, waiting.is_err());
        let answer = link.call(calls, request.clone(), Repeat::Command, left()).await;
        drop(waiting);
        if answer.recorded_at.is_none() {
            // If an earlier request has said that the saga runs, no later failure may report it as not executed.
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
