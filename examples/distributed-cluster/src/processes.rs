//! Starts the three nodes on this machine.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener};
use std::path::Path;

use anyhow::{Context, Result};
use catga_fleet::{Server, ServerOptions, Servers};

use crate::node::Over;

/// The name and the role of each node.
const NODES: [(&str, &str); 3] = [("api1", "api"), ("api2", "api"), ("worker", "worker")];

/// Fails if a node's port is in use. Otherwise the program on that port would be mistaken for the node.
pub(crate) fn check_ports(first: u16) -> Result<()> {
    let advice = "choose others with --port, and for a second run also --dir";
    for port in (first..=u16::MAX).take(NODES.len()) {
        // A node also listens on ::1, if the machine has that address.
        let in_use = TcpListener::bind((Ipv6Addr::LOCALHOST, port))
            .err()
            .filter(|error| error.kind() == ErrorKind::AddrInUse);
        in_use
            .map_or_else(|| TcpListener::bind((Ipv4Addr::LOCALHOST, port)), Err)
            .with_context(|| format!("cannot listen on port {port}; {advice}"))?;
    }
    Ok(())
}

/// Starts the nodes on consecutive ports from `first`, and waits until they are ready. They are killed on drop.
pub(crate) async fn start_nodes(
    over: Over,
    dir: &Path,
    first: u16,
    variables: &[(&'static str, String)],
) -> Result<Servers> {
    let program = std::env::current_exe()?;
    let mut nodes = Vec::new();
    for ((name, role), port) in NODES.into_iter().zip(first..=u16::MAX) {
        let options = ServerOptions::new(&program, dir.join(name)).node(name).verbose();
        let mut options = options.arguments(["--role", role, "--over", name_of(over)]);
        options.variables.extend_from_slice(variables);
        nodes.push(Server::standalone(options, port));
    }
    let mut nodes = Servers::from_vec(nodes);
    nodes.spawn()?;
    nodes.wait_until_ready().await?;
    Ok(nodes)
}

/// The value of `--over`.
pub(crate) fn name_of(over: Over) -> &'static str {
    match over {
        Over::Nats => "nats",
        Over::Redis => "redis",
        Over::Postgres => "postgres",
        Over::Mongodb => "mongodb",
    }
}
