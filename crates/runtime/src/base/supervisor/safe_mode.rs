//! *Safe mode*: with `CATGA_HOLD_JOBS=true`, a node runs no subscriber, bridge or scheduled work until its process
//! ends. An operator can then reach the node and repair work that kept it from running, as by using up its memory.

use catga_host::Environment;

use crate::{Finding, FindingCode, StartFault};

/// Every program reads this variable, even one that loads no configuration, so that an operator needs no new release.
const VARIABLE: &str = "CATGA_HOLD_JOBS";

/// True if the environment asks for safe mode.
///
/// # Errors
/// When the variable is set to a value that means neither true nor false.
pub(crate) fn is_safe_mode_requested(variables: &Environment) -> Result<bool, StartFault> {
    let invalid =
        |value, why: &str| StartFault::BadOption { option: VARIABLE, value, why: why.to_owned() };
    let value = variables.text(VARIABLE).map_err(|_| invalid(String::new(), "it is no text"))?;
    let Some(value) = value else { return Ok(false) };

    match value.to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" => Ok(true),
        "0" | "false" | "no" | "off" => Ok(false),
        _ => Err(invalid(value, "it must be `true` or `false`")),
    }
}

/// The finding that reminds operators of safe mode.
pub(super) fn finding() -> Finding {
    let message = format!(
        "this node runs no subscriber, bridge, send, schedule or saga step: start it without {VARIABLE} after the repair"
    );
    FindingCode::JobsHeld.finding(message)
}
