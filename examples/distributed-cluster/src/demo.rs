//! The demos of `--demo` and `--chaos`: they kill nodes and servers while clients order, and then count the orders on
//! each node.
//!
//! [`load`] has the clients, [`chaos`] has the random faults of `--chaos`, and [`audit`] counts the orders.

mod audit;
mod chaos;
mod load;

use std::io::{Write, stdout};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use catga::Environment;
use catga::host::StopSignals;
use catga_fleet::{Servers, free_port};
use catga_servers::NatsCluster;
use tokio::time::sleep;

use self::load::Load;
use crate::node::Over;
use crate::processes::start_nodes;
use crate::servers::{MONGO, POSTGRES, PrivateServers, REDIS};

/// The longest wait for an answer, an election or the last invoice.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The name of the application on its servers.
const APPLICATION: &str = "demo";
/// The name of the JetStream stream that has the application's journal begins with this prefix.
const STREAM_PREFIX: &str = "CATGA_demo_";

/// The faults of a run.
pub(crate) enum Plan {
    /// Kills the leading node `kills` times, then the server that writes the journal, then all servers.
    Demo { kills: u16 },
    /// Injects random faults.
    Chaos { duration: Duration, seed: u64 },
}

/// Runs on private servers and free ports, in a temporary directory that is kept if it fails.
pub(crate) async fn run(over: Over, clients: u16, plan: Plan) -> Result<()> {
    let mut signals = StopSignals::listen()?;
    let dir = tempfile::Builder::new().prefix("distributed-cluster-").tempdir()?;
    let result = tokio::select! {
        result = Box::pin(run_in(dir.path(), over, clients, plan)) => result,
        () = signals.next() => bail!("the run was interrupted"),
    };
    result.with_context(|| format!("the run failed; data and logs are in {}", dir.keep().display()))
}

/// Starts the servers and the nodes in `dir`, injects the faults of `plan` while the clients order, and runs the audit.
async fn run_in(dir: &Path, over: Over, clients: u16, plan: Plan) -> Result<()> {
    writeln!(stdout(), "{clients} clients place orders at two API nodes and a worker.\n")?;
    // The demo uses only private servers, whichever variables are set.
    let mut servers = PrivateServers::start(over, dir, |_variable| false)?;
    let variables = node_variables(&servers);
    let mut nodes = start_nodes(over, dir, free_port(3), &variables).await?;
    let mut load = Load::start(&nodes.addresses(), clients);

    let checked = async {
        load.next_order(&mut nodes).await?;
        match plan {
            Plan::Demo { kills } => {
                kill_leaders(&mut nodes, &mut load, kills).await?;
                kill_servers(over, &mut servers, &mut nodes, &mut load).await?;
            }
            Plan::Chaos { duration, seed } => {
                let nats = servers.nats.as_mut().context("NATS does not run")?;
                chaos::run(nats, &mut nodes, &mut load, duration, seed).await?;
            }
        }
        audit::run(&nodes, &load.finish().await?).await
    };
    let checked = checked.await;
    // If a node has exited, report that first, since it is the cause of any other error.
    nodes.check_running()?;
    checked
}

/// Returns the environment of the nodes.
fn node_variables(servers: &PrivateServers) -> Vec<(&'static str, String)> {
    // Empty values override the user's environment, so that the nodes use only the private servers.
    let mut variables =
        [REDIS, POSTGRES, MONGO, "Journal__In"].map(|name| (name, String::new())).to_vec();
    variables.extend(servers.variables());
    variables.push(("Catga__App", APPLICATION.to_owned()));
    if !Environment::of_process().is_set("RUST_LOG") {
        // Logging each order would take most of the CPU time.
        let filter = format!("{},distributed_cluster=warn", catga::logging::FILTER);
        variables.push(("RUST_LOG", filter));
    }
    variables
}

/// Kills the leading node `kills` times, and reports each outage.
async fn kill_leaders(nodes: &mut Servers, load: &mut Load, kills: u16) -> Result<()> {
    for _ in 0..kills {
        sleep(Duration::from_millis(500)).await;
        let (leader, _term) = nodes.leader().await?;
        let since = Instant::now();
        nodes.kill(&[leader])?;
        // The killed leader stays down, so that another node must take over.
        let acknowledged = load.next_order(nodes).await?;
        let leader = nodes.server_mut(leader);
        report(&format!("the leading node ({})", leader.options().node), acknowledged - since)?;
        leader.spawn()?;
        leader.wait_until_ready().await?;
    }
    Ok(())
}

/// Kills the server that writes the journal, if another one can take over, and then all servers at once. Reports each
/// outage.
async fn kill_servers(
    over: Over,
    servers: &mut PrivateServers,
    nodes: &mut Servers,
    load: &mut Load,
) -> Result<()> {
    if let (Over::Nats, Some(nats)) = (over, &mut servers.nats) {
        let index = stream_leader(nats).await?;
        let leader = &mut nats.servers[index];
        let since = Instant::now();
        leader.kill()?;
        let outage = load.next_order(nodes).await? - since;
        report(&format!("the leader of the stream ({})", leader.name()), outage)?;
        leader.restart()?;
    }
    if let Some(mongo) = &mut servers.mongo {
        let index = mongo.elect()?;
        let primary = &mut mongo.servers[index];
        let since = Instant::now();
        primary.kill()?;
        let outage = load.next_order(nodes).await? - since;
        report(&format!("the primary ({})", primary.name()), outage)?;
        primary.restart()?;
    }

    sleep(Duration::from_millis(500)).await;
    let mut all = servers.all();
    let since = Instant::now();
    all.iter_mut().try_for_each(|server| server.kill())?;
    all.iter_mut().try_for_each(|server| server.restart())?;
    let outage = load.next_order(nodes).await? - since;
    report("all servers, which restart", outage)?;
    sleep(Duration::from_millis(500)).await;
    Ok(())
}

/// Waits until a server leads the stream of the journal, and returns its index.
async fn stream_leader(nats: &NatsCluster) -> Result<usize> {
    let since = Instant::now();
    while since.elapsed() < TIMEOUT {
        if let Some(leader) = nats.stream_leader(STREAM_PREFIX) {
            return Ok(leader);
        }
        sleep(Duration::from_millis(100)).await;
    }
    bail!("the stream has no leader after {TIMEOUT:?}")
}

/// Prints how long no order was acknowledged after a kill.
fn report(killed: &str, outage: Duration) -> Result<()> {
    let milliseconds = outage.as_millis();
    Ok(writeln!(
        stdout(),
        "  kill -9 of {killed:<33} next acknowledged order after {milliseconds:>5} ms"
    )?)
}
