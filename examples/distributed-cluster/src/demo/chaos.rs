//! Injects random faults. In each round, a server fault overlaps with a node fault.

use std::io::{Write, stdout};
use std::time::{Duration, Instant};

use anyhow::Result;
use catga_fleet::Servers;
use catga_servers::NatsCluster;
use fastrand::Rng;
use tokio::time::sleep;

use super::load::Load;
use super::stream_leader;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Nothing,
    Kill,
    Pause,
    KillAll,
    /// Restarts a server with an older copy of its directory.
    RollBack,
}

use Fault::{Kill, KillAll, Nothing, Pause, RollBack};

const OF_SERVERS: [Fault; 5] = [Nothing, Kill, Pause, KillAll, RollBack];
const OF_NODES: [Fault; 4] = [Nothing, Kill, Pause, KillAll];

/// Maximum fault durations, from shorter than any timeout to longer than a node or JetStream election.
const DURATIONS_MS: [u64; 3] = [300, 3_000, 12_000];

pub(super) async fn run(
    nats: &mut NatsCluster,
    nodes: &mut Servers,
    load: &mut Load,
    duration: Duration,
    seed: u64,
) -> Result<()> {
    writeln!(stdout(), "The seed is {seed}.")?;
    let (mut rng, since, mut rounds) = (Rng::with_seed(seed), Instant::now(), Vec::new());
    while since.elapsed() < duration {
        if rounds.is_empty() {
            rounds = all_rounds();
            rng.shuffle(&mut rounds);
        }
        let (of_server, of_node) = rounds.swap_remove(0);
        // Leaders are picked more often than followers.
        let leaders = (stream_leader(nats).await?, nodes.leader().await?.0);
        let mut pick = |leader| if rng.bool() { leader } else { rng.usize(..3) };
        let (server, node) = (pick(leaders.0), pick(leaders.1));
        let hold = DURATIONS_MS[rng.usize(..DURATIONS_MS.len())];
        let hold = Duration::from_millis(rng.u64(hold / 3..hold));
        let faults = [
            describe(of_server, nats.servers[server].name(), server == leaders.0, "servers"),
            describe(of_node, &nodes.all()[node].options().node, node == leaders.1, "nodes"),
        ];
        let faults = faults.into_iter().flatten().collect::<Vec<_>>().join(", ");
        write!(
            stdout(),
            "  {:>4} s  {faults:<62} for {:>5} ms; ",
            since.elapsed().as_secs(),
            hold.as_millis()
        )?;
        stdout().flush()?;

        begin_at_server(of_server, nats, server)?;
        begin_at_node(of_node, nodes, node)?;
        sleep(hold).await;
        end_at_server(of_server, nats, server)?;
        end_at_node(of_node, nodes, node)?;

        let ended = Instant::now();
        let outage = load.next_order(nodes).await? - ended;
        writeln!(stdout(), "next order {:>5} ms later", outage.as_millis())?;
        nodes.wait_until_ready().await?;
        nats.wait_until_ready()?;
        sleep(Duration::from_millis(rng.u64(200..2_000))).await;
    }
    Ok(())
}

/// All pairs of a fault of servers and a fault of nodes.
fn all_rounds() -> Vec<(Fault, Fault)> {
    let pairs =
        OF_SERVERS.into_iter().flat_map(|of_server| OF_NODES.map(|of_node| (of_server, of_node)));
    let pairs = pairs.filter(|pair| *pair != (Nothing, Nothing));
    // Only running nodes can restore the records that a server has lost.
    pairs.map(|pair| if pair.0 == RollBack { (RollBack, Nothing) } else { pair }).collect()
}

fn describe(fault: Fault, name: &str, is_leader: bool, all: &str) -> Option<String> {
    let role = if is_leader { " (leader)" } else { "" };
    match fault {
        Nothing => None,
        Kill => Some(format!("kill {name}{role}")),
        Pause => Some(format!("pause {name}{role}")),
        KillAll => Some(format!("kill all {all}")),
        RollBack => Some(format!("roll {name}{role} back")),
    }
}

fn begin_at_server(fault: Fault, nats: &mut NatsCluster, index: usize) -> Result<()> {
    match fault {
        Nothing => Ok(()),
        Kill => nats.servers[index].kill(),
        Pause => nats.servers[index].pause(),
        KillAll => nats.kill(),
        RollBack => nats.servers[index].back_up(),
    }
}

fn end_at_server(fault: Fault, nats: &mut NatsCluster, index: usize) -> Result<()> {
    match fault {
        Nothing => Ok(()),
        Kill => nats.servers[index].restart(),
        Pause => nats.servers[index].unpause(),
        KillAll => nats.restart(),
        RollBack => nats.servers[index].roll_back(),
    }
}

fn begin_at_node(fault: Fault, nodes: &mut Servers, index: usize) -> Result<()> {
    match fault {
        Nothing | RollBack => {}
        Kill => nodes.kill(&[index])?,
        Pause => nodes.server_mut(index).pause()?,
        KillAll => nodes.kill(&[0, 1, 2])?,
    }
    Ok(())
}

fn end_at_node(fault: Fault, nodes: &mut Servers, index: usize) -> Result<()> {
    match fault {
        Nothing | RollBack => {}
        Kill => nodes.server_mut(index).spawn()?,
        Pause => nodes.server_mut(index).resume()?,
        KillAll => nodes.spawn()?,
    }
    Ok(())
}
