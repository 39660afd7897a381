//! Decides whether an operator's request is repeated after a conflict.
//!
//! A request such as `sends retry` reads a record, decides, and writes on condition that the record is unchanged. If a
//! worker has changed the record in between, the request begins again with the read, a limited number of times.

use catga_vocabulary::{Fault, FaultCode, Outcome};

/// The most repetitions of one request. A worker pauses between its attempts, so a request has this many conflicts in a
/// row only if many writers compete with it.
const CONFLICTS_MAX: u32 = 16;

/// Counts the conflicts of one request.
#[derive(Default)]
pub(crate) struct Conflicts {
    count: u32,
}

impl Conflicts {
    /// Takes the `result` of the request's write. Returns true if the request must read and decide again, and false if
    /// it has succeeded.
    ///
    /// # Errors
    /// The fault of `result`, if it is no conflict or if there were too many conflicts.
    pub(crate) fn must_repeat(&mut self, result: Result<(), Fault>) -> Result<bool, Fault> {
        let Err(fault) = result else { return Ok(false) };
        self.count += 1;
        let is_conflict =
            fault.code() == FaultCode::Contention && fault.outcome() == Outcome::NotExecuted;
        if is_conflict && self.count <= CONFLICTS_MAX { Ok(true) } else { Err(fault) }
    }
}
