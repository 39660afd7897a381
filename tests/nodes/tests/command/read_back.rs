//! Everything that is acknowledged can be decoded by views, later commands and retries.

mod answers;
mod commands;
mod events;
mod past;
mod reruns;
mod variants;
mod views;

use std::fmt::Debug;

use catga::errors::Outcome;
use catga::{Answer, Failure, Fault, FaultCode};

/// Returns the fault of a command whose effect cannot be read back.
#[track_caller]
fn unreadable<R: Debug, E: Debug>(answer: Answer<R, E>) -> Fault {
    match answer {
        Err(Failure::Fault(fault)) if fault.code() == FaultCode::Unreadable => {
            assert_eq!(fault.outcome(), Outcome::NotExecuted, "{fault}");
            fault
        }
        answer => panic!("{answer:?}"),
    }
}
