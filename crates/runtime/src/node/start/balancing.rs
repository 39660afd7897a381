//! The steps and the errors of the start that concern only balanced nodes and their remote commands.

use crate::{Node, StartError, StartFault};

/// Fetches the announcements of the peers of a balanced node, and then announces the node.
///
/// # Errors
/// When no single node could run all sagas.
pub(super) async fn join_peers(node: &Node) -> Result<(), StartError> {
    let commands = &node.0.commands;
    let Some(balance) = &commands.balancer.balance else { return Ok(()) };
    commands.balancer.exchange_announcements().await;
    if let Some(peer) = balance.directory.peer_with_other_sagas() {
        let sagas: Vec<_> = node.0.jobs.scheduler.catalog.sagas().collect();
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
