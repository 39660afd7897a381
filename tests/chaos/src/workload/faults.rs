//! Injects faults in rounds. In each, a fault of some nodes overlaps with a fault of the storage.
//!
//! The nodes are struck first, or halfway through the fault of the storage. A lost tail and a full disk each have
//! a round to themselves.

use std::fs::File;
use std::io::Write;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Error, Result};
use catga::Timestamp;
use fastrand::Rng;
use futures_util::future::{try_join, try_join_all};
use tokio::time::sleep;

use super::customers::Customers;
use super::servers::Servers;
use super::slow_disks::SlowDisks;
use super::{Backend, Happened, NODES, Outcome, Workload, full_disks, lost_tails};
use crate::nodes::Nodes;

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
    LostTail,
    FullDisk,
}

const OF_NODES: [(OfNodes, &str); 4] = [
    (OfNodes::Kill, "kills"),
    (OfNodes::Stop, "stops"),
    (OfNodes::Pause, "pauses"),
    (OfNodes::PowerCut, "power cuts"),
];

const OF_STORAGE: [(OfStorage, &str); 6] = [
    (OfStorage::SlowNodes, "slow disks of nodes"),
    (OfStorage::SlowServers, "slow disks of servers"),
    (OfStorage::Failover, "failovers of servers"),
    (OfStorage::Crash, "crashes of servers"),
    (OfStorage::LostTail, "lost tails"),
    (OfStorage::FullDisk, "full disks"),
];

/// The longest durations of a fault: from shorter than an election to longer than the deadline of a call.
const DURATIONS_MS: [u64; 4] = [300, 2_000, 5_000, 12_000];

/// `strace` drops a signal that it has not passed on when it detaches. So it stays this long after a stop.
const SIGNAL_WAIT: Duration = Duration::from_secs(2);

/// Deals each fault, and a round without one, before it repeats any.
struct Deck<T> {
    all: Vec<Option<(T, &'static str)>>,
    left: Vec<Option<(T, &'static str)>>,
}

impl<T: Copy> Deck<T> {
    fn of(faults: &[(T, &'static str)], is_possible: impl Fn(T) -> bool) -> Self {
        let possible = faults.iter().copied().filter(|(fault, _)| is_possible(*fault));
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
) -> Result<Outcome> {
    let (no_cuts, no_slow) = (nodes.disks.as_ref().err().cloned(), SlowDisks::obstacle());
    let (has_servers, can_slow) = (plan.backend != Backend::Raft, no_slow.is_none());
    let mut node_deck = Deck::of(&OF_NODES, |it| it != OfNodes::PowerCut || no_cuts.is_none());
    let mut storage_deck = Deck::of(&OF_STORAGE, |fault| match fault {
        OfStorage::SlowNodes => can_slow,
        OfStorage::SlowServers => can_slow && has_servers,
        OfStorage::Failover | OfStorage::Crash => has_servers,
        OfStorage::LostTail => plan.backend == Backend::Redis,
        OfStorage::FullDisk => no_cuts.is_none(),
    });
    let names = node_deck.names().chain(storage_deck.names());
    let mut happened: Happened = names.map(|name| (name.to_owned(), 0)).collect();
    let mut count = |name: &str| *happened.entry(name.to_owned()).or_default() += 1;
    let mut list = File::create(plan.dir.join("faults.txt"))?;
    let (mut rng, began) = (Rng::with_seed(plan.seed), Instant::now());
    while began.elapsed() < plan.lasts {
        let (mut of_nodes, of_storage) = (node_deck.deal(&mut rng), storage_deck.deal(&mut rng));
        if matches!(of_storage, Some((OfStorage::LostTail | OfStorage::FullDisk, _))) {
            // That card waits for the next round.
            node_deck.left.push(of_nodes.take());
        }
        let (leader, _) = nodes.processes.leader().await?;
        let faults = (of_nodes.map(|it| it.0), of_storage.map(|it| it.0));
        let round = Round::draw(faults, leader, plan, &mut rng);
        let names =
            [of_nodes.map(|it| it.1), of_storage.map(|it| it.1)].map(|it| it.unwrap_or("-"));
        let now = Timestamp::from_millis(UNIX_EPOCH.elapsed()?.as_millis().try_into()?);
        let Round { struck, lasts, .. } = &round;
        let when = if round.is_halfway { "halfway" } else { "first" };
        writeln!(list, "{now} leader {leader}: {names:?} for {lasts:?}, nodes {struck:?} {when}")?;

        if let (Some(OfStorage::LostTail), Servers::Redis(redis, _)) = (faults.1, &mut *servers) {
            lost_tails::inject(redis, round.lasts, nodes, customers).await?;
            count(names[1]);
        } else if faults.1 == Some(OfStorage::FullDisk) {
            full_disks::inject(leader, round.lasts, nodes, customers).await?;
            count(names[1]);
        } else if round.play(plan, nodes, servers).await? {
            count(names[1]);
        }
        if of_nodes.is_some() {
            count(names[0]);
        }
        nodes.processes.wait_until_ready().await?;
        customers.wait_for_new_order(nodes).await?;
        sleep(Duration::from_millis(rng.u64(..2_000))).await;
    }
    let obstacles =
        [("power cuts", no_cuts.clone()), ("full disks", no_cuts), ("slow disks", no_slow)];
    let left_out = obstacles.into_iter().filter_map(|(name, why)| Some((name, why?))).collect();
    Ok(Outcome { happened, left_out, ..Outcome::default() })
}

struct Round {
    of_nodes: Option<OfNodes>,
    of_storage: Option<OfStorage>,
    struck: Vec<usize>,
    /// The nodes are struck halfway through the fault of the storage, and not before it.
    is_halfway: bool,
    lasts: Duration,
    /// The delay of each sync of a slow disk.
    delay: Duration,
}

impl Round {
    fn draw(
        (of_nodes, of_storage): (Option<OfNodes>, Option<OfStorage>),
        leader: usize,
        plan: &Workload,
        rng: &mut Rng,
    ) -> Self {
        let struck = match (rng.u8(..4), rng.usize(..NODES)) {
            _ if of_nodes.is_none() => Vec::new(),
            (0, _) => (0..NODES).collect(),
            (1, any) => vec![any],
            _ => vec![leader],
        };
        let longest = DURATIONS_MS[rng.usize(..DURATIONS_MS.len())];
        let lasts = Duration::from_millis(rng.u64(longest / 3..longest)).min(plan.lasts / 3);
        let delay = lasts.div_f64(1.0 + rng.f64() * 30.0);
        // With slow disks of nodes always, so that the fault lands in a delayed sync.
        let is_halfway = of_storage.is_some_and(|it| it == OfStorage::SlowNodes || rng.bool());
        Self { of_nodes, of_storage, struck, is_halfway, lasts, delay }
    }

    /// Injects both faults, and ends them. Returns true if that of the storage has had an effect.
    async fn play(
        &self,
        plan: &Workload,
        nodes: &mut Nodes,
        servers: &mut Servers,
    ) -> Result<bool> {
        if !self.is_halfway {
            self.strike(nodes).await?;
        }
        let slow = |pids: Vec<u32>| SlowDisks::begin(&pids, self.delay, &plan.dir);
        let node_pids = nodes.processes.all().iter().filter_map(catga_fleet::Server::pid).collect();
        let (disks, recovery) = match self.of_storage {
            Some(OfStorage::SlowNodes) => (Some(slow(node_pids)?), None),
            Some(OfStorage::SlowServers) => (Some(slow(servers.pids())?), None),
            Some(OfStorage::Failover) => (None, Some(servers.fail_over()?)),
            Some(OfStorage::Crash) => (None, Some(servers.crash()?)),
            Some(OfStorage::LostTail | OfStorage::FullDisk) | None => (None, None),
        };
        sleep(self.lasts / 2).await;
        let rest = match (self.of_nodes, self.of_storage) {
            (Some(OfNodes::Stop), Some(OfStorage::SlowNodes)) => SIGNAL_WAIT.max(self.lasts / 2),
            _ => self.lasts / 2,
        };
        // At the same time, because a node that stops may wait for the storage.
        let strike = async { if self.is_halfway { self.strike(nodes).await } else { Ok(()) } };
        let end = async {
            sleep(rest).await;
            match recovery {
                Some(recover) => recover().map(|()| true),
                None => disks.map_or(Ok(false), SlowDisks::end),
            }
        };
        let ((), has_happened) = try_join(strike, end).await?;
        for number in &self.struck {
            let node = nodes.processes.server_mut(*number);
            if node.pid().is_some() { node.resume()? } else { node.spawn()? }
        }
        Ok(has_happened)
    }

    async fn strike(&self, nodes: &mut Nodes) -> Result<()> {
        let (Some(fault), struck) = (self.of_nodes, &self.struck) else { return Ok(()) };
        // A kill would hide that a node has exited by itself.
        nodes.processes.check_running()?;
        let processes = nodes.processes.all_mut().iter_mut().enumerate();
        let mut processes =
            processes.filter(|(number, _)| struck.contains(number)).map(|(_, it)| it);
        match fault {
            OfNodes::Kill => nodes.processes.kill(struck)?,
            OfNodes::Stop => drop(try_join_all(processes.map(catga_fleet::Server::stop)).await?),
            OfNodes::Pause => processes.try_for_each(catga_fleet::Server::pause)?,
            OfNodes::PowerCut => {
                nodes.processes.kill(struck)?;
                for number in struck {
                    nodes.disk(*number)?.cut_power().map_err(Error::msg)?;
                }
            }
        }
        Ok(())
    }
}
