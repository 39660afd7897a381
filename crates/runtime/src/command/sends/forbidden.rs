//! Reports a send or an inbox message that was rejected as `Forbidden` or `Unauthenticated`, since no caller would
//! see that rejection.

use crate::FindingCode;
use crate::base::context::NodeContext;

/// Reports that a send or an inbox message of `command` is dropped.
///
/// This is probably a mistake in the program. The handler requires a grant (a permission of the caller). The code that
/// sent the command may have had that grant, but neither a send nor a message carries grants.
pub(crate) fn report_forbidden(node: &NodeContext, command: &str) {
    let message = format!(
        "a send or an inbox message of `{command}` was rejected as `Forbidden` or `Unauthenticated`, and is \
         dropped. Neither has grants or a credential: check the caller where it is sent"
    );
    node.findings.warn(FindingCode::SendForbidden.finding(message).with("command", command));
}
