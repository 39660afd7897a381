//! The steps and the errors of the start that concern only balanced nodes and their remote commands.
//!
//! With *balanced* nodes, any node runs handlers, and not just the leader. A command is *remote* if the program
//! declares that other nodes have its handler.

use crate::{Node, StartError, StartFault};

/// Fetches each peer's announcement, which lists the work that the peer can run, and then announces this node. Does
/// nothing unless the node is balanced.
///
/// # Errors
/// When this node and a peer both have sagas, but none in common. One node must be able to run all sagas.
pub(super) async fn join_peers(node: &Node) -> Result<(), StartError> {
    let commands = &node.0.commands;
    let Some(balance) = &commands.balancer.balance else { return Ok(()) };
    commands.balancer.exchange_announcements().await;
    if let Some(peer) = balance.directory.peer_with_other_sagas() {
        let sagas: Vec<_> = node.0.scheduling.scheduler.catalog.sagas().collect();
        return Err(StartError::new(vec![StartFault::BadOption {
            option: "sagas",
            value: sagas.join(", "),
            why: format!(
                "{peer} has other sagas, and one node runs all sagas of a cluster: give the nodes that have \
                 sagas the same ones"
            ),
        }]));
    }

    let is_outdated = commands.releases.outdated().is_some();
    commands.balancer.announce(is_outdated).await;
    Ok(())
}

/// The error of a program that declares `command` as remote, on a backend without peers.
pub(super) fn without_peers(command: &str) -> StartError {
    StartError::new(vec![StartFault::BadOption {
        option: "remote",
        value: command.to_owned(),
        why: "this node has no peers that could handle it: add its service, or a backend with several nodes"
            .to_owned(),
    }])
}
