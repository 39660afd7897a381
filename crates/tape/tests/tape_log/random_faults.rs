//! Three nodes with clients, under random faults of the server and of the nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use catga_host::Host;
use catga_journal::conformance::Recorder;
use catga_journal::{AppendError, Delivered, Log, LogIndex};
use catga_tape::TapeLog;
use catga_tape::simulated::Faults;
use catga_virtual_host::run;
use catga_vocabulary::Fault;
use futures_util::FutureExt;
use tokio::sync::oneshot;

use crate::cluster::{Cluster, ms, name, spawn, without_syncs};

const NODES: usize = 3;
const CLIENTS: usize = 3;
const STEPS: usize = 25;

/// The number of seeds to run: `TAPE_SEEDS`, else `default`.
pub(crate) fn seeds(default: u64) -> u64 {
    std::env::var("TAPE_SEEDS").map_or(default, |seeds| seeds.parse().expect("a number"))
}

/// What the clients were told.
#[derive(Default)]
struct Answers {
    /// None while the append runs.
    appends: BTreeMap<Bytes, Option<Result<LogIndex, AppendError>>>,
    highest: LogIndex,
    stale_reads: Vec<String>,
    is_over: bool,
}

struct Run {
    cluster: Cluster,
    answers: Arc<Mutex<Answers>>,
    starting: BTreeMap<usize, oneshot::Receiver<Result<TapeLog, Fault>>>,
    /// What the processes had applied when they crashed.
    crashed: Vec<Vec<Delivered>>,
}

async fn client(log: Arc<TapeLog>, host: Arc<dyn Host>, answers: Arc<Mutex<Answers>>) {
    while !answers.lock().expect("a lock").is_over {
        let mut pause = host.random() % 20;
        if host.random().is_multiple_of(8) {
            let highest = answers.lock().expect("a lock").highest;
            if let Some(index) = log.read_index().await.ok().filter(|index| *index < highest) {
                answers
                    .lock()
                    .expect("a lock")
                    .stale_reads
                    .push(format!("{index:?} after {highest:?}"));
            }
        } else {
            let mut entry = host.random().to_le_bytes().to_vec();
            // One in eight has several parts.
            entry.resize(if host.random().is_multiple_of(8) { 2500 } else { 8 }, 7);
            let entry = Bytes::from(entry);
            answers.lock().expect("a lock").appends.insert(entry.clone(), None);
            let answer = log.append(entry.clone()).await;
            let mut answers = answers.lock().expect("a lock");
            match &answer {
                Ok(index) => answers.highest = answers.highest.max(*index),
                Err(_) => pause += 50,
            }
            answers.appends.insert(entry, Some(answer));
        }
        host.sleep(ms(pause)).await;
    }
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut cluster = Cluster::new(NODES, seed);
        cluster.configure = |options| options.retained_bytes = 32 << 10;
        cluster.server.set_faults(Faults::ALL);
        cluster.server.set_properties(|tape| {
            tape.record_bytes_max = 1024;
            tape.writes_in_flight_max = [4, 4, 1][seed as usize % 3];
        });
        if seed % 2 == 1 {
            cluster.server.confirm_ends();
            cluster.server.keep_registrations();
        }
        Self { cluster, answers: Arc::default(), starting: BTreeMap::new(), crashed: Vec::new() }
    }

    fn random(&self, below: usize) -> usize {
        self.cluster.host.random() as usize % below
    }

    fn launch(&mut self, node: usize) {
        if self.cluster.logs[node].is_none() && !self.starting.contains_key(&node) {
            self.starting.insert(node, self.cluster.launch(node, name(node)));
        }
    }

    /// Gives clients to the nodes that have started.
    fn collect_started(&mut self) {
        self.starting.retain(|node, start| {
            let Ok(log) = start.try_recv() else { return true };
            let (log, machine) = (Arc::new(log.expect("a start")), &self.cluster.machines[*node]);
            for _ in 0..CLIENTS {
                drop(spawn(machine, client(log.clone(), machine.clone(), self.answers.clone())));
            }
            self.cluster.logs[*node] = Some(log);
            false
        });
    }

    async fn start_all(&mut self) {
        (0..NODES).for_each(|node| self.launch(node));
        while !self.starting.is_empty() {
            self.cluster.host.advance(ms(10)).await;
            self.collect_started();
        }
    }

    fn heal(&self) {
        self.cluster.server.heal();
        self.cluster.machines.iter().for_each(|machine| machine.resume());
    }

    /// Half of the faults hit a leader.
    fn victim(&self) -> usize {
        let leader = (0..NODES).find(|node| self.cluster.leads(*node));
        leader.filter(|_| self.random(2) == 0).unwrap_or_else(|| self.random(NODES))
    }

    /// Injects or removes a fault that ends no process.
    fn disturb(&self) {
        let (node, server) = (self.victim(), &self.cluster.server);
        match self.random(9) {
            0 => self.cluster.machines[node].pause(),
            1 => server.isolate(&name(node)),
            2 => server.isolate_from_peers(&name(node)),
            3 => server.isolate_from_store(&name(node)),
            4 => server.stall_reads(&name(node)),
            5 => {
                let Some(log) = &self.cluster.logs[node] else { return };
                let transfer = log.peers().transfer_leadership(&name(self.random(NODES)));
                drop(spawn(&self.cluster.machines[node], transfer));
            }
            _ => self.heal(),
        }
    }

    async fn crash(&mut self) {
        let node = self.victim();
        if self.random(2) == 0 {
            self.cluster.recorder.checkpoint(node);
        }
        self.cluster.crash(node).await;
        self.starting.remove(&node);
        self.crashed.push(self.cluster.recorder.delivered(node));
    }

    /// Ends all faults and clients. Returns the entries of the nodes that have not stopped, which
    /// must all have the same.
    async fn settle(&mut self) -> Option<Vec<Delivered>> {
        self.heal();
        self.cluster.server.set_faults(Faults::default());
        self.start_all().await;
        self.answers.lock().expect("a lock").is_over = true;
        self.cluster.host.advance(ms(15_000)).await;
        let mut running: Vec<_> = (0..NODES).collect();
        running.retain(|node| self.cluster.log(*node).failed().now_or_never().is_none());
        for node in &running {
            self.cluster.log(*node).read_index().await.expect("the nodes recover");
        }
        let recorder: &Recorder = &self.cluster.recorder;
        let entries = recorder.delivered(*running.first()?);
        assert!(running.iter().all(|node| recorder.delivered(*node) == entries), "nodes differ");
        Some(entries)
    }

    /// Compares `entries` with the answers. Those in `lost` may be missing.
    fn judge(&self, entries: &[Delivered], lost: &BTreeSet<Bytes>) {
        let answers = self.answers.lock().expect("a lock");
        let mut counted = BTreeMap::new();
        for Delivered { index, entry } in entries {
            assert!(answers.appends.contains_key(entry), "{index:?} was never appended");
            assert!(counted.insert(entry, *index).is_none(), "{index:?} counts twice");
        }
        for (entry, answer) in &answers.appends {
            match (answer, counted.get(entry)) {
                (Some(Ok(_)), _) if lost.contains(entry) => {}
                (Some(Ok(index)), found) => assert_eq!(found, Some(index), "an entry is lost"),
                (Some(Err(AppendError::Refused(why))), Some(index)) => {
                    panic!("a refused entry counts at {index:?}: {why:?}")
                }
                _ => {}
            }
        }
    }
}

/// Returns the entries that counted.
fn run_on_a_store_that_syncs(seed: u64) -> Vec<Delivered> {
    run(seed, async |_| {
        let mut run = Run::new(seed);
        run.start_all().await;
        for _ in 0..STEPS {
            match run.random(8) {
                0 => run.crash().await,
                1 | 2 => (0..NODES).for_each(|node| run.launch(node)),
                3 => run.cluster.server.edit(|records| records.push("foreign".into())),
                _ => run.disturb(),
            }
            run.cluster.host.advance(ms(run.random(800) as u64)).await;
            run.collect_started();
        }
        let entries = run.settle().await.expect("nodes run");
        assert!((0..NODES).all(|node| run.cluster.log(node).failed().now_or_never().is_none()));
        assert!(run.crashed.iter().all(|had| entries.starts_with(had)), "a process differed");
        assert_eq!(run.answers.lock().expect("a lock").stale_reads, [""; 0]);
        run.judge(&entries, &BTreeSet::new());
        entries
    })
}

#[test]
fn nodes_agree_and_keep_their_answers_under_crashes_pauses_and_partitions() {
    let counted: usize = (0..seeds(8)).map(|seed| run_on_a_store_that_syncs(seed).len()).sum();
    assert!(counted > 1000, "only {counted} entries counted");
}

#[test]
fn run_follows_from_its_seed() {
    assert!(run_on_a_store_that_syncs(1) == run_on_a_store_that_syncs(1));
}

#[test]
fn nodes_repair_a_store_that_loses_its_tail_or_stop_and_name_what_is_lost() {
    let mut repaired = 0;
    for seed in 0..seeds(8) {
        run(seed, async |_| {
            let mut run = Run::new(seed);
            without_syncs(&run.cluster.server);
            run.start_all().await;
            for _ in 0..STEPS {
                match run.random(5) {
                    0 if run.cluster.end() > 30 => run.cluster.server.lose_tail(run.random(8)),
                    _ => run.disturb(),
                }
                run.cluster.host.advance(ms(run.random(800) as u64)).await;
            }
            let Some(entries) = run.settle().await else { return };
            let lost = (0..NODES).flat_map(|node| run.cluster.log(node).lost_entries());
            let lost: BTreeSet<_> = lost.map(|delivered| delivered.entry).collect();
            run.judge(&entries, &lost);
            repaired += usize::from(lost.is_empty());
        });
    }
    assert!(repaired > 0, "each run lost entries");
}
