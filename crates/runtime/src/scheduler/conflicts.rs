use catga_core::{Fault, FaultCode, Outcome};

/// A worker pauses between its attempts, so only a crowd of writers wins this often in a row.
const CONFLICTS_MAX: u32 = 16;

/// Counts the conflicts of an operator's request that loads, decides and writes under conditions.
#[derive(Default)]
pub(crate) struct Conflicts(u32);

impl Conflicts {
    /// True if the request must load and decide again after this `result`.
    pub(crate) fn must_repeat(&mut self, result: Result<(), Fault>) -> Result<bool, Fault> {
        let Err(fault) = result else { return Ok(false) };
        self.0 += 1;
        match (fault.code(), fault.outcome()) {
            (FaultCode::Contention, Outcome::NotExecuted) if self.0 <= CONFLICTS_MAX => Ok(true),
            _ => Err(fault),
        }
    }
}
