//! The health warnings of a balanced cluster, whose nodes may have different services. There are two:
//!
//! - The node that runs all sagas of the cluster lacks a saga of this node.
//! - No running node has a handler for a command that this node declares with `Builder::remote`.

use crate::{Finding, FindingCode, Node};

pub(crate) fn add_findings(node: &Node, found: &mut Vec<Finding>) {
    let context = &node.0.context;
    let Some(balance) = &node.0.commands.balancer.balance else { return };
    let Some(leader) = context.journal.leadership().leader else { return };
    let directory = &balance.directory;

    if let Some(why) = directory.saga_warning(&context.name, &leader) {
        found.push(FindingCode::SagaMissing.finding(why));
    }

    // Report no missing handlers until the leader has announced its handlers, since a missing one may be among them.
    if leader != context.name && !directory.knows(&leader) {
        return;
    }
    for command in &node.0.program.remote_commands {
        if !directory.has_handler(command) {
            let message = format!(
                "no running node has a handler for `{command}`: start a node with its service"
            );
            found.push(FindingCode::HandlerMissing.finding(message).with("command", command));
        }
    }
}
