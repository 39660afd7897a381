//! Reports a `Forbidden` rejection that no caller gets.

use crate::FindingCode;
use crate::base::context::NodeContext;

/// Reports that a send or a broker message of `command` is dropped. Its sender may have had the grant.
pub(crate) fn report_forbidden(node: &NodeContext, command: &str) {
    let message = format!(
        "a send or an inbox message of `{command}` was rejected as `Forbidden`, and is dropped. Neither has grants: \
         check the grant where it is sent"
    );
    node.findings.warn(FindingCode::SendForbidden.finding(message).with("command", command));
}
