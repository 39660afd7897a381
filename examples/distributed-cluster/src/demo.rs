//! Kills nodes and servers under load, then counts the orders on each node.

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

/// The application name, and the name prefix of its journal's stream.
const APPLICATION: &str = "demo";
const STREAM: &str = "CATGA_demo_";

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

async fn run_in(dir: &Path, over: Over, clients: u16, plan: Plan) -> Result<()> {
    writeln!(stdout(), "{clients} clients place orders at two API nodes and a worker.\n")?;
    let mut servers = PrivateServers::start(over, dir, |_| false)?;
    // Override the environment, so that the nodes use only the private servers.
    let mut variables =
        [REDIS, POSTGRES, MONGO, "Journal__In"].map(|name| (name, String::new())).to_vec();
    variables.extend(servers.variables());
    variables.push(("Catga__App", APPLICATION.to_owned()));
    if !Environment::of_process().is_set("RUST_LOG") {
        // Logging each order would take most of the CPU time.
        variables
            .push(("RUST_LOG", format!("{},distributed_cluster=warn", catga::logging::FILTER)));
    }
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
    // A node that has exited is the cause of any other error.
    nodes.check_running()?;
    checked
}

async fn kill_leaders(nodes: &mut Servers, load: &mut Load, kills: u16) -> Result<()> {
    for _ in 0..kills {
        sleep(Duration::from_millis(500)).await;
        let (leader, _) = nodes.leader().await?;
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

async fn kill_servers(
    over: Over,
    servers: &mut PrivateServers,
    nodes: &mut Servers,
    load: &mut Load,
) -> Result<()> {
    if let (Over::Nats, Some(nats)) = (over, &mut servers.nats) {
        let leader = stream_leader(nats).await?;
        let (leader, since) = (&mut nats.servers[leader], Instant::now());
        leader.kill()?;
        report(
            &format!("the leader of the stream ({})", leader.name()),
            load.next_order(nodes).await? - since,
        )?;
        leader.restart()?;
    }
    if let Some(mongo) = &mut servers.mongo {
        let primary = mongo.elect()?;
        let (primary, since) = (&mut mongo.servers[primary], Instant::now());
        primary.kill()?;
        report(
            &format!("the primary ({})", primary.name()),
            load.next_order(nodes).await? - since,
        )?;
        primary.restart()?;
    }
    sleep(Duration::from_millis(500)).await;
    let (mut all, since) = (servers.all(), Instant::now());
    all.iter_mut().try_for_each(|server| server.kill())?;
    all.iter_mut().try_for_each(|server| server.restart())?;
    report("all servers, which restart", load.next_order(nodes).await? - since)?;
    sleep(Duration::from_millis(500)).await;
    Ok(())
}

/// Waits until a server leads the stream of the journal, and returns its index.
async fn stream_leader(nats: &NatsCluster) -> Result<usize> {
    let since = Instant::now();
    while since.elapsed() < TIMEOUT {
        if let Some(leader) = nats.stream_leader(STREAM) {
            return Ok(leader);
        }
        sleep(Duration::from_millis(100)).await;
    }
    bail!("the stream has no leader after {TIMEOUT:?}")
}

fn report(killed: &str, outage: Duration) -> Result<()> {
    let milliseconds = outage.as_millis();
    Ok(writeln!(
        stdout(),
        "  kill -9 of {killed:<33} next acknowledged order after {milliseconds:>5} ms"
    )?)
}
