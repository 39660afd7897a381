//! Runs the nodes and their servers until Ctrl-C, and restarts killed processes.

use std::collections::HashMap;
use std::io::{Write, stdout};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use catga::host::StopSignals;
use catga_fleet::{Server, Servers};
use tokio::time::sleep;

use crate::node::Over;
use crate::processes::{check_ports, name_of, start_nodes};
use crate::servers::{MONGO, NATS, POSTGRES, PrivateServer, PrivateServers, REDIS};

/// How long a killed process stays down, so that the user can watch the other processes continue.
const RESTART_DELAY: Duration = Duration::from_secs(5);

pub(crate) async fn run(over: Over, dir: &Path, port: u16) -> Result<()> {
    check_ports(port)?;
    let config = catga::Config::load()?;
    over.check(&config)?;
    let is_set = |name: &str| config.variables().is_set(name);
    // The directory of a node belongs to one journal, so each kind of journal has its own directories.
    let (dir, _removed_at_the_end) = match over {
        Over::Nats if !is_set(NATS) => (dir.join("private"), None),
        Over::Redis if !is_set(REDIS) => temporary()?,
        Over::Postgres if !is_set(POSTGRES) => temporary()?,
        Over::Mongodb if !is_set(MONGO) => temporary()?,
        _ => (dir.join(name_of(over)), None),
    };
    let mut signals = StopSignals::listen()?;
    writeln!(stdout(), "Starting; the data and the logs are in {}.\n", dir.display())?;
    let mut servers = PrivateServers::start(over, &dir, is_set)?;
    servers.all().into_iter().try_for_each(describe_server)?;
    let variables = servers.variables();
    // Check again, since the servers may have taken seconds to start.
    check_ports(port)?;
    let mut nodes = tokio::select! {
        nodes = start_nodes(over, &dir, port, &variables) => nodes?,
        never = report_slow_start(&dir) => return never,
        () = signals.next() => return Ok(()),
    };
    nodes.all().iter().try_for_each(describe_node)?;
    writeln!(stdout(), "\nEach node has its API at /swagger-ui. Try `kill -9`; Ctrl-C stops all.")?;
    tokio::select! {
        failed = supervise(&mut nodes, &mut servers) => failed?,
        () = signals.next() => {}
    }
    writeln!(stdout(), "Draining; a second signal kills the processes.")?;
    tokio::select! {
        stopped = nodes.stop() => Ok(stopped?),
        () = signals.next() => bail!("the processes were killed before they had drained"),
    }
}

/// Creates a temporary directory, since the nodes' data must not outlive a private database.
fn temporary() -> Result<(PathBuf, Option<tempfile::TempDir>)> {
    let dir = tempfile::Builder::new().prefix("distributed-cluster-").tempdir()?;
    writeln!(stdout(), "The database is a temporary one: its orders are removed at the end.")?;
    Ok((dir.path().to_owned(), Some(dir)))
}

/// Prints the startup warnings of `api1`, since a node waits a minute for its servers before it fails.
async fn report_slow_start(dir: &Path) -> Result<()> {
    let mut shown = String::new();
    loop {
        sleep(Duration::from_secs(2)).await;
        let log = std::fs::read_to_string(dir.join("api1.log")).unwrap_or_default();
        if let Some(last) =
            log.lines().last().filter(|last| last.contains("WARN") && *last != shown)
        {
            writeln!(stdout(), "api1 is starting: {last}")?;
            last.clone_into(&mut shown);
        }
    }
}

/// Restarts killed processes, until a node exits on its own.
async fn supervise(nodes: &mut Servers, servers: &mut PrivateServers) -> Result<()> {
    let mut down_since = HashMap::new();
    let mut is_due = |name: &str| -> Result<bool> {
        let Some(since) = down_since.get(name).map(Instant::elapsed) else {
            down_since.insert(name.to_owned(), Instant::now());
            writeln!(stdout(), "{name} was killed, and restarts in {RESTART_DELAY:?}.")?;
            return Ok(false);
        };
        Ok(since >= RESTART_DELAY && down_since.remove(name).is_some())
    };
    loop {
        for node in nodes.all_mut() {
            // A failed rotation only lets the log grow, so it is ignored.
            let _ = node.rotate_log();
            match node.check_running() {
                // Reaps the process, so that a shutdown in the meantime does not report it.
                Err(exit) if exit.killed().is_some() => node.kill()?,
                checked => checked?,
            }
            if node.pid().is_none() && is_due(&node.options().node)? {
                node.spawn()?;
                describe_node(node)?;
            }
        }
        for server in servers.all() {
            if server.pid().is_none() && is_due(server.name())? {
                server.restart()?;
                describe_server(server)?;
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
}

fn describe_node(node: &Server) -> Result<()> {
    describe(&node.options().node, node.pid(), &format!("http://{}", node.address()))
}

fn describe_server(server: &mut dyn PrivateServer) -> Result<()> {
    let pid = server.pid();
    describe(server.name(), pid, &server.url())
}

fn describe(name: &str, pid: Option<u32>, url: &str) -> Result<()> {
    Ok(writeln!(stdout(), "  {name:<9} process {:<8} {url}", pid.unwrap_or_default())?)
}
