//! A start with all jobs held, so that an operator can reach a node whose jobs keep it from running.

use catga_host::Environment;

use crate::{Finding, FindingCode, StartFault};

/// Every program reads this variable, also one without a configuration: the remedy must not need a release.
const VARIABLE: &str = "CATGA_HOLD_JOBS";

/// True if `variables` ask for the hold.
pub(crate) fn is_hold_requested(variables: &Environment) -> Result<bool, StartFault> {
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

pub(super) fn finding() -> Finding {
    let message = format!(
        "this node runs no subscriber, bridge, send, schedule or saga step: start it without {VARIABLE} after the repair"
    );
    FindingCode::JobsHeld.finding(message)
}
