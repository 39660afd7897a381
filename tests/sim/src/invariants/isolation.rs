//! I17: failures of user code are isolated. If a handler panics or never returns, or a projection
//! or subscriber panics, the node continues, runs the next command and reports the documented
//! error.
//!
//! *Source.* Armstrong, "Making reliable distributed systems in the presence of software errors"
//! (2003). *Observed:* a faulty service receives a small part of the load of every run
//! ([`FaultyServiceClient`](crate::faulty_service::FaultyServiceClient)). A handler that panics is
//! answered with `panicked` and *not executed*; one that never returns is answered at its deadline;
//! a retry of a command that panicked once succeeds. A projection that panics is quarantined while
//! others continue. An event that a subscriber cannot handle becomes a dead letter, and later
//! events are delivered. *When:* at every answer; at the end at each node, where no other fault may
//! excuse an error.

use catga::errors::Outcome;
use catga::{Answer, Failure, FaultCode};

use super::Invariant;
use crate::Violation;
use crate::faulty_service::{Mode, Trigger};
use crate::oracle::OracleState;

/// A command of the faulty service with its answer.
pub(crate) struct TriggerOutcome<'a> {
    pub(crate) trigger: &'a Trigger,
    pub(crate) answer: &'a Answer<String>,
    /// No other faults are injected.
    pub(crate) is_calm: bool,
}

/// Returns true if the answer is definite. A handler that panicked had no effect, but a node that resent the command
/// after a lost connection must report an unknown outcome.
pub(crate) fn is_definite(answer: &Answer<String>) -> bool {
    match answer {
        Err(Failure::Fault(fault)) if fault.code() == FaultCode::Panicked => {
            fault.outcome() == Outcome::NotExecuted
        }
        _ => true,
    }
}

/// Checks that the answer is documented for this failure.
pub(crate) fn check_isolated(
    known: &mut OracleState,
    outcome: &TriggerOutcome<'_>,
) -> Result<(), Violation> {
    known.coverage.evaluated.count(Invariant::Isolation);
    let TriggerOutcome { trigger, answer, is_calm } = outcome;
    let is_documented = match (trigger.mode, answer) {
        (Mode::Panic | Mode::Hang, Ok(_)) => false,
        (_, Ok(reply)) => *reply == trigger.nonce,
        (mode, Err(Failure::Fault(fault))) => {
            let panics = matches!(mode, Mode::Panic | Mode::PanicOnce);
            match fault.code() {
                FaultCode::Panicked => panics,
                FaultCode::DeadlineBeforeStart | FaultCode::DeadlineInDoubt => {
                    mode == Mode::Hang || !is_calm
                }
                _ => !is_calm,
            }
        }
        (_, Err(_)) => false,
    };
    match is_documented {
        true => Ok(()),
        false => {
            let when = if *is_calm { " without other faults" } else { "" };
            Err(Invariant::Isolation.broken(format!("{trigger:?} was answered {answer:?}{when}")))
        }
    }
}
