//! Starts the three nodes on this machine.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener};
use std::path::Path;

use anyhow::{Context, Result};
use catga_fleet::{Server, ServerOptions, Servers};

use crate::node::Over;

/// The name of a node, and its value of `--role`.
struct NodeSpec {
    name: &'static str,
    role: &'static str,
}

const NODES: [NodeSpec; 3] = [
    NodeSpec { name: "api1", role: "api" },
    NodeSpec { name: "api2", role: "api" },
    NodeSpec { name: "worker", role: "worker" },
];

/// Fails if a node's port is in use. Otherwise the program on that port would be mistaken for the node.
pub(crate) fn check_ports(first_port: u16) -> Result<()> {
    let advice = "choose others with --port, and for a second run also --dir";
    for port in (first_port..=u16::MAX).take(NODES.len()) {
        try_to_listen(port).with_context(|| format!("cannot listen on port {port}; {advice}"))?;
    }
    Ok(())
}

/// Listens on `port` for a moment, at the addresses that a node uses.
fn try_to_listen(port: u16) -> io::Result<()> {
    // A node also listens on ::1. The machine may not have that address, so only a port in use is an error here.
    if let Err(error) = TcpListener::bind((Ipv6Addr::LOCALHOST, port))
        && error.kind() == ErrorKind::AddrInUse
    {
        return Err(error);
    }
    TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    Ok(())
}

/// Starts the nodes on consecutive ports from `first_port`, and waits until they are ready.
///
/// Each node gets the environment `variables`. Dropping the result kills the nodes.
pub(crate) async fn start_nodes(
    over: Over,
    dir: &Path,
    first_port: u16,
    variables: &[(&'static str, String)],
) -> Result<Servers> {
    let program = std::env::current_exe()?;
    let mut nodes = Vec::new();
    for (NodeSpec { name, role }, port) in NODES.into_iter().zip(first_port..=u16::MAX) {
        let options = ServerOptions::new(&program, dir.join(name)).node(name).verbose();
        let mut options = options.arguments(["--role", role, "--over", name_of(over)]);
        options.variables.extend_from_slice(variables);
        // A Redis with its defaults may lose orders in any crash, which does no harm in this demonstration.
        if over == Over::Redis && std::env::var_os("DURABILITY_MIN").is_none() {
            options.variables.push(("DURABILITY_MIN", "nothing".to_owned()));
        }
        nodes.push(Server::standalone(options, port));
    }

    let mut nodes = Servers::from_vec(nodes);
    nodes.spawn()?;
    nodes.wait_until_ready().await?;
    Ok(nodes)
}

/// Returns the value of `--over` that selects `over`.
pub(crate) fn name_of(over: Over) -> &'static str {
    match over {
        Over::Nats => "nats",
        Over::Redis => "redis",
        Over::Postgres => "postgres",
        Over::Mongodb => "mongodb",
    }
}
