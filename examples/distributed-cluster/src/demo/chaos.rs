//! Injects the random faults of `--chaos`. In each round, a fault of the NATS servers overlaps with a fault of the
//! nodes.

use std::io::{Write, stdout};
use std::time::{Duration, Instant};

use anyhow::Result;
use catga_fleet::Servers;
use catga_servers::NatsCluster;
use fastrand::Rng;
use tokio::time::sleep;

use super::load::Load;
use super::stream_leader;

/// What happens to one process, or to all of a kind, for the duration of a round.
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

/// The faults of one round.
struct Round {
    of_server: Fault,
    of_node: Fault,
}

const OF_SERVERS: [Fault; 5] = [Nothing, Kill, Pause, KillAll, RollBack];
const OF_NODES: [Fault; 4] = [Nothing, Kill, Pause, KillAll];

/// The upper limits for the duration of a fault. They range from shorter than any timeout to longer than an election of
/// the nodes or of JetStream.
const DURATIONS_MS: [u64; 3] = [300, 3_000, 12_000];

/// Runs rounds of faults for `duration`. After each round, it waits until an order is acknowledged and all processes
/// are ready.
pub(super) async fn run(
    nats: &mut NatsCluster,
    nodes: &mut Servers,
    load: &mut Load,
    duration: Duration,
    seed: u64,
) -> Result<()> {
    writeln!(stdout(), "The seed is {seed}.")?;
    let mut rng = Rng::with_seed(seed);
    let since = Instant::now();
    let mut rounds = Vec::new();
    while since.elapsed() < duration {
        // Go through all rounds in a random order before any is repeated.
        if rounds.is_empty() {
            rounds = all_rounds();
            rng.shuffle(&mut rounds);
        }
        let Round { of_server, of_node } = rounds.swap_remove(0);

        // Leaders are picked more often than followers.
        let leading_server = stream_leader(nats).await?;
        let (leading_node, _term) = nodes.leader().await?;
        let mut pick = |leader| if rng.bool() { leader } else { rng.usize(..3) };
        let server = pick(leading_server);
        let node = pick(leading_node);
        let hold_ms_max = DURATIONS_MS[rng.usize(..DURATIONS_MS.len())];
        let hold = Duration::from_millis(rng.u64(hold_ms_max / 3..hold_ms_max));

        let faults = [
            describe(of_server, nats.servers[server].name(), server == leading_server, "servers"),
            describe(of_node, &nodes.all()[node].options().node, node == leading_node, "nodes"),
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

/// Combines each fault of the servers with each fault of the nodes.
fn all_rounds() -> Vec<Round> {
    let mut rounds = Vec::new();
    for of_server in OF_SERVERS {
        for of_node in OF_NODES {
            match (of_server, of_node) {
                (Nothing, Nothing) => {}
                // The nodes get no fault here, since only running nodes can restore the records that a server has lost.
                (RollBack, _) => rounds.push(Round { of_server, of_node: Nothing }),
                _ => rounds.push(Round { of_server, of_node }),
            }
        }
    }
    rounds
}

/// Describes a fault of the process `name` for the report. `all` is the word for all processes of its kind.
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
