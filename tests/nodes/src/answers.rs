use std::fmt::Debug;

use catga::prelude::*;

/// Returns the fault of an answer.
///
/// # Panics
/// If the answer is a reply or a rejection.
#[track_caller]
pub fn fault<R: Debug, E: Debug>(answer: Answer<R, E>) -> Fault {
    match answer {
        Err(Failure::Fault(fault)) => fault,
        answer => panic!("no fault: {answer:?}"),
    }
}
