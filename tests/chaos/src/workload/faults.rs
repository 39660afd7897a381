//! Injects faults in rounds. In each, a fault of some nodes overlaps with a fault of the storage.

use std::fs::File;
use std::io::Write;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Result;
use catga::Timestamp;
use fastrand::Rng;
use futures_util::future::try_join_all;
use tokio::time::sleep;

use super::customers::Customers;
use super::nodes::{NODES, Nodes};
use super::servers::Servers;
use super::slow_disks::SlowDisks;
use super::{Backend, Happened, Workload, wait_until};

#[derive(Clone, Copy, PartialEq)]
enum OfNodes {
    Kill,
    Stop,
    Pause,
    PowerCut,
}

#[derive(Clone, Copy, PartialEq)]
enum OfStorage {
    SlowNodes,
    SlowServers,
    Failover,
    Crash,
}

const OF_NODES: [(OfNodes, &str); 4] = [
    (OfNodes::Kill, "kills"),
    (OfNodes::Stop, "stops"),
    (OfNodes::Pause, "pauses"),
    (OfNodes::PowerCut, "power cuts"),
];

const OF_STORAGE: [(OfStorage, &str); 4] = [
    (OfStorage::SlowNodes, "slow disks of nodes"),
    (OfStorage::SlowServers, "slow disks of servers"),
    (OfStorage::Failover, "failovers of servers"),
    (OfStorage::Crash, "crashes of servers"),
];

/// The longest durations of a fault: from shorter than an election to longer than the deadline of a call.
const DURATIONS_MS: [u64; 4] = [300, 2_000, 5_000, 12_000];

/// Deals each fault, and a round without one, before it repeats any.
struct Deck<T> {
    all: Vec<Option<(T, &'static str)>>,
    left: Vec<Option<(T, &'static str)>>,
}

impl<T: Copy> Deck<T> {
    fn of(faults: [(T, &'static str); 4], is_possible: impl Fn(T) -> bool) -> Self {
        let possible = faults.into_iter().filter(|(fault, _)| is_possible(*fault));
        Self { all: possible.map(Some).chain([None]).collect(), left: Vec::new() }
    }

    fn names(&self) -> impl Iterator<Item = &'static str> {
        self.all.iter().flatten().map(|(_, name)| *name)
    }

    fn deal(&mut self, rng: &mut Rng) -> Option<(T, &'static str)> {
        if self.left.is_empty() {
            self.left.clone_from(&self.all);
            rng.shuffle(&mut self.left);
        }
        self.left.pop().flatten()
    }
}

/// Injects faults for the time of the plan, and lists them in `faults.txt`. After each round, orders must complete.
pub(super) async fn inject(
    plan: &Workload,
    nodes: &mut Nodes,
    servers: &mut Servers,
    customers: &mut Customers,
) -> Result<Happened> {
    let (has_servers, can_slow) = (plan.backend != Backend::Raft, SlowDisks::are_possible());
    let mut of_nodes = Deck::of(OF_NODES, |it| it != OfNodes::PowerCut || !nodes.disks.is_empty());
    let mut of_storage = Deck::of(OF_STORAGE, |fault| match fault {
        OfStorage::SlowNodes => can_slow,
        OfStorage::SlowServers => can_slow && has_servers,
        OfStorage::Failover | OfStorage::Crash => has_servers,
    });
    let names = of_nodes.names().chain(of_storage.names());
    let mut happened: Happened = names.map(|name| (name.to_owned(), 0)).collect();
    let mut count = |name: &str| *happened.entry(name.to_owned()).or_default() += 1;
    let mut list = File::create(plan.dir.join("faults.txt"))?;
    let (mut rng, began) = (Rng::with_seed(plan.seed), Instant::now());
    while began.elapsed() < plan.lasts {
        let (of_nodes, of_storage) = (of_nodes.deal(&mut rng), of_storage.deal(&mut rng));
        let (leader, _) = nodes.processes.leader().await?;
        let struck = match (rng.u8(..4), rng.usize(..NODES)) {
            _ if of_nodes.is_none() => Vec::new(),
            (0, _) => (0..NODES).collect(),
            (1, any) => vec![any],
            _ => vec![leader],
        };
        let longest = DURATIONS_MS[rng.usize(..DURATIONS_MS.len())];
        let lasts = Duration::from_millis(rng.u64(longest / 3..longest)).min(plan.lasts / 3);
        let names =
            [of_nodes.map(|it| it.1), of_storage.map(|it| it.1)].map(|it| it.unwrap_or("-"));
        let now = Timestamp::from_millis(UNIX_EPOCH.elapsed()?.as_millis().try_into()?);
        writeln!(list, "{now} leader {leader}: {names:?} of the nodes {struck:?} for {lasts:?}")?;

        if let Some((fault, name)) = of_nodes {
            begin(fault, nodes, &struck).await?;
            count(name);
        }
        let delay = lasts.div_f64(1.0 + rng.f64() * 30.0);
        let slow = async |pids: Vec<u32>| {
            let disks = SlowDisks::begin(&pids, delay, &plan.dir)?;
            sleep(lasts).await;
            disks.end()
        };
        let has_happened = match of_storage.map(|(fault, _)| fault) {
            Some(OfStorage::SlowNodes) => {
                let others = (0..NODES).filter(|number| !struck.contains(number));
                slow(others.filter_map(|it| nodes.processes.all()[it].pid()).collect()).await?
            }
            Some(OfStorage::SlowServers) => slow(servers.pids()).await?,
            Some(OfStorage::Failover) => servers.fail_over(lasts).map(|()| true)?,
            Some(OfStorage::Crash) => servers.crash(lasts).map(|()| true)?,
            None => {
                sleep(lasts).await;
                false
            }
        };
        if has_happened {
            count(names[1]);
        }
        for number in struck {
            let node = nodes.processes.server_mut(number);
            if node.pid().is_some() { node.resume()? } else { node.spawn()? }
        }

        nodes.processes.wait_until_ready().await?;
        let before = customers.completed();
        wait_until(async || {
            customers.check()?;
            nodes.processes.check_running()?;
            Ok((customers.completed() == before).then(|| "no order has completed".to_owned()))
        })
        .await?;
        sleep(Duration::from_millis(rng.u64(..2_000))).await;
    }
    Ok(happened)
}

async fn begin(fault: OfNodes, nodes: &mut Nodes, struck: &[usize]) -> Result<()> {
    // A kill would hide that a node has exited by itself.
    nodes.processes.check_running()?;
    let processes = nodes.processes.all_mut().iter_mut().enumerate();
    let mut processes = processes.filter(|(number, _)| struck.contains(number)).map(|(_, it)| it);
    match fault {
        OfNodes::Kill => nodes.processes.kill(struck)?,
        OfNodes::Stop => drop(try_join_all(processes.map(catga_fleet::Server::stop)).await?),
        OfNodes::Pause => processes.try_for_each(catga_fleet::Server::pause)?,
        OfNodes::PowerCut => {
            nodes.processes.kill(struck)?;
            for number in struck {
                nodes.disks[*number].cut_power().map_err(anyhow::Error::msg)?;
            }
        }
    }
    Ok(())
}
