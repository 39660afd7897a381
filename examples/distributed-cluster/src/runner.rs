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

/// Starts the private servers and the nodes. At a stop signal, it lets the nodes finish their work and stop.
pub(crate) async fn run(over: Over, dir: &Path, port: u16) -> Result<()> {
    check_ports(port)?;
    let config = catga::Config::load()?;
    over.check(&config)?;
    let is_set = |name: &str| config.variables().is_set(name);

    // The directory of a node belongs to one journal, so each kind of journal gets directories of its own.
    let (dir, _removed_at_the_end) = match over {
        Over::Nats if !is_set(NATS) => (dir.join("private"), None),
        Over::Redis if !is_set(REDIS) => temporary_dir()?,
        Over::Postgres if !is_set(POSTGRES) => temporary_dir()?,
        Over::Mongodb if !is_set(MONGO) => temporary_dir()?,
        _ => (dir.join(name_of(over)), None),
    };

    let mut signals = StopSignals::listen()?;
    writeln!(stdout(), "Starting; the data and the logs are in {}.\n", dir.display())?;
    let mut servers = PrivateServers::start(over, &dir, is_set)?;
    servers.all().into_iter().try_for_each(describe_server)?;
    let variables = servers.variables();
    // Check the ports again, since the servers may have taken seconds to start.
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

/// Creates a temporary directory, since the nodes' data must not outlive a private database. Returns its path, and the
/// guard that removes it when dropped.
fn temporary_dir() -> Result<(PathBuf, Option<tempfile::TempDir>)> {
    let dir = tempfile::Builder::new().prefix("distributed-cluster-").tempdir()?;
    writeln!(stdout(), "The database is a temporary one: its orders are removed at the end.")?;
    Ok((dir.path().to_owned(), Some(dir)))
}

/// Prints the warnings that `api1` logs while it starts, and returns only with an error.
///
/// A node waits a minute for its servers before it fails. Without these warnings, the user would see nothing meanwhile.
async fn report_slow_start(dir: &Path) -> Result<()> {
    let mut shown = String::new();
    loop {
        sleep(Duration::from_secs(2)).await;
        let log = std::fs::read_to_string(dir.join("api1.log")).unwrap_or_default();
        if let Some(last) = log.lines().last()
            && last.contains("WARN")
            && last != shown
        {
            writeln!(stdout(), "api1 is starting: {last}")?;
            last.clone_into(&mut shown);
        }
    }
}

/// Restarts each node or server that was killed. Returns an error once a node exits on its own.
async fn supervise(nodes: &mut Servers, servers: &mut PrivateServers) -> Result<()> {
    let mut restarts = Restarts::default();
    loop {
        for node in nodes.all_mut() {
            // A failed rotation only lets the log grow, so it is ignored.
            let _ = node.rotate_log();
            match node.check_running() {
                // Reaps the process, so that a shutdown in the meantime does not report it.
                Err(exit) if exit.killed().is_some() => node.kill()?,
                checked => checked?,
            }
            if node.pid().is_none() && restarts.is_due(&node.options().node)? {
                node.spawn()?;
                describe_node(node)?;
            }
        }
        for server in servers.all() {
            if server.pid().is_none() && restarts.is_due(server.name())? {
                server.restart()?;
                describe_server(server)?;
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Decides when a killed process restarts.
#[derive(Default)]
struct Restarts {
    /// When each process was first found dead, by its name.
    down_since: HashMap<String, Instant>,
}

impl Restarts {
    /// Returns true once the process `name` has been down for [`RESTART_DELAY`]. The first call after a kill announces
    /// the restart.
    fn is_due(&mut self, name: &str) -> Result<bool> {
        let Some(down_for) = self.down_since.get(name).map(Instant::elapsed) else {
            self.down_since.insert(name.to_owned(), Instant::now());
            writeln!(stdout(), "{name} was killed, and restarts in {RESTART_DELAY:?}.")?;
            return Ok(false);
        };
        if down_for < RESTART_DELAY {
            return Ok(false);
        }
        self.down_since.remove(name);
        Ok(true)
    }
}

fn describe_node(node: &Server) -> Result<()> {
    describe(&node.options().node, node.pid(), &format!("http://{}", node.address()))
}

fn describe_server(server: &mut dyn PrivateServer) -> Result<()> {
    let pid = server.pid();
    describe(server.name(), pid, &server.url())
}

/// Prints one line of the list of processes.
fn describe(name: &str, pid: Option<u32>, url: &str) -> Result<()> {
    Ok(writeln!(stdout(), "  {name:<9} process {:<8} {url}", pid.unwrap_or_default())?)
}
