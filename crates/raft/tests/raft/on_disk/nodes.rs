//! Journals on the Raft logs of simulated machines.

use std::cell::RefCell;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_engine::{Directive, Effect, RecordedAnswer, Verdict};
use catga_host::Host;
use catga_journal::{
    Applier, CheckpointPace, DiskOptions, Filter, Journal, Replica, ReplicaOptions, verify_history,
};
use catga_raft::{RaftLog, Topic};
use catga_virtual_host::VirtualHost;
use catga_vocabulary::{
    AttemptId, MessageId, NewEvent, Offset, ReadLevel, RecordedEvent, SessionId, StreamName,
};
use tokio::time::Instant;

use crate::support::{Machines, member, ms, peer};

/// The chunk size of snapshot transfers.
pub(crate) const CHUNK_BYTES: usize = 512;

/// A cluster of journals on Raft logs.
pub(crate) struct Nodes {
    machines: Machines<Replica<RaftLog>>,
    sequence: RefCell<(SessionId, u64)>,
    /// The scrub interval of the history.
    scrub: Duration,
}

impl Deref for Nodes {
    type Target = Machines<Replica<RaftLog>>;

    fn deref(&self) -> &Self::Target {
        &self.machines
    }
}

impl Nodes {
    /// Starts a cluster on the first three of four machines, and waits for a leader.
    pub(crate) async fn started(test: &VirtualHost, seed: u64, scrub: Duration) -> Self {
        let machines = Machines::new(4, seed, test.trace());
        let this = Self { machines, sequence: RefCell::default(), scrub };
        for node in 0..3 {
            this.start(node).await;
        }
        let members = (0..3).map(member).collect();
        this.at(0).log().initialize(members).await.expect("it is new, and a member");
        this.wait_for("a leader", || this.leader().is_some()).await;
        let mut effect = Effect::new(MessageId::new(SessionId(0), 1), AttemptId::default());
        effect.directive = Some(Directive::OpenSession { node: "test".to_owned(), nonce: 1 });
        let opened = this.commit_at_leader(&effect).await;
        *this.sequence.borrow_mut() = (SessionId(opened.0), 0);
        this
    }

    pub(crate) async fn start(&self, node: usize) {
        let open = self.boot(node, async |mut opening| {
            opening.options.snapshot_part_bytes = CHUNK_BYTES;
            let host = Arc::clone(&opening.host);
            // Small enough that a few dozen effects cause checkpoints, new segments and a trimmed log.
            let mut pace = CheckpointPace::default();
            (pace.bytes, pace.interval, pace.log_kept_bytes) = (1500, ms(20), 1500);
            let disk = DiskOptions::new(host.files(), "/data/journal".into());
            let mut disk = disk.with_pace(pace).with_segment_bytes(3000).with_repair();
            disk.scrub_interval = self.scrub;
            let options = ReplicaOptions::new(peer(node).name).with_incarnation(7).with_disk(disk);
            let opened = Replica::open(host, options, async |applier| {
                let holds = applier.applied();
                Ok(opening.log(applier, holds).await)
            });
            opened.await.expect("it opens")
        });
        open.await;
    }

    pub(crate) async fn commit_at_leader(&self, effect: &Effect) -> Offset {
        let start = Instant::now();
        loop {
            assert!(start.elapsed() < ms(20_000), "the effect is not acknowledged");
            if let Some(leader) = self.leader() {
                let committed = self.at(leader).commit(effect.clone()).await;
                match committed.map(|committed| committed.verdict) {
                    Ok(Verdict::Counted { offset } | Verdict::Duplicate { of: offset }) => {
                        return offset;
                    }
                    Ok(other) => panic!("{other:?}"),
                    Err(_) => {}
                }
            }
            tokio::time::sleep(ms(1)).await;
        }
    }

    /// Commits `count` effects with an event each, five at a time.
    pub(crate) async fn commit(&self, count: usize) {
        let numbers: Vec<_> = (0..count).collect();
        for five in numbers.chunks(5) {
            let effects: Vec<_> = five.iter().map(|_| self.effect()).collect();
            let committed = effects.iter().map(|effect| self.commit_at_leader(effect));
            futures_util::future::join_all(committed).await;
        }
    }

    pub(crate) fn effect(&self) -> Effect {
        let (session, sequence) = {
            let mut sequence = self.sequence.borrow_mut();
            sequence.1 += 1;
            *sequence
        };
        let message = MessageId::new(session, sequence);
        let attempt = AttemptId { message, term: 1, sequence: 1 };
        let mut effect = Effect::new(message, attempt);
        effect.answer = RecordedAnswer::Reply(Bytes::from(format!("reply {sequence}")));
        // Random, so that the compressed history is still the largest part of a transfer.
        let mut random = fastrand::Rng::with_seed(sequence);
        let text: String = (0..200).map(|_| random.alphanumeric()).collect();
        effect.events.push(NewEvent {
            stream: StreamName::from_stored(format!("thing-{}", sequence % 9)),
            name: "thing.made".into(),
            schema: 1,
            tags: Vec::new(),
            payload: Bytes::from(format!("event {sequence} {text}")),
        });
        effect
    }

    /// Commits until the other nodes have purged entries that `node`, which is down, lacks.
    pub(crate) async fn trim_log_behind(&self, node: usize, last: Option<u64>) {
        let others = (0..3).filter(|other| *other != node);
        let others: Vec<_> = others.filter(|other| self.running(*other).is_some()).collect();
        let trimmed = |other: &usize| self.at(*other).log().progress().purged > last;
        for round in 0.. {
            assert!(round < 100, "the log is not trimmed");
            self.commit(10).await;
            // Time for a checkpoint.
            tokio::time::sleep(ms(25)).await;
            if others.iter().all(trimmed) {
                return;
            }
        }
    }

    /// Waits until `node` has everything that the leader has.
    pub(crate) async fn wait_until_caught_up(&self, node: usize) {
        let leader = self.leader().expect("one leads");
        let offset = self.at(leader).applied().get();
        let arrived = || self.running(node).is_some_and(|it| it.applied().get() >= offset);
        self.wait_for("delivery of everything", arrived).await;
    }

    /// Checks that all running nodes have the same state and no corruption.
    pub(crate) async fn check(&self) {
        let nodes: Vec<_> =
            (0..self.hosts.len()).filter(|node| self.running(*node).is_some()).collect();
        let leader = self.leader().expect("one leads");
        self.at(leader).head(ReadLevel::Linearizable).await.expect("it leads");
        for node in &nodes {
            self.wait_until_caught_up(*node).await;
        }
        let (hash, events) = (self.at(leader).rolling_hash(), self.events(leader).await);
        for node in nodes {
            let at = self.at(node);
            assert_eq!(at.rolling_hash(), hash, "node {node}");
            assert_eq!(self.events(node).await, events, "node {node}");
            for offset in [1, hash.0.0 / 3, hash.0.0 / 2, hash.0.0] {
                at.outcome(Offset(offset)).await.expect("its answer");
            }
            let files = self.hosts[node].files();
            let reports = verify_history(&files, "/data/journal".as_ref()).into_iter();
            let corruption: Vec<_> = reports.filter(|report| report.found.is_err()).collect();
            assert_eq!(corruption, [], "node {node}");
        }
    }

    pub(crate) async fn events(&self, node: usize) -> Vec<RecordedEvent> {
        let mut events = Vec::new();
        let (mut after, upto) = (Offset::ZERO, self.at(node).applied().get());
        while after < upto {
            let page = self.at(node).page(after, &Filter::default(), 20).await.expect("a page");
            events.extend(page.events);
            after = page.upto;
        }
        events
    }

    /// Stops a follower until the others have purged entries that it lacks; returns it.
    pub(crate) async fn stop_lagging_follower(&self) -> usize {
        let leader = self.leader().expect("one leads");
        let follower = (leader + 1) % 3;
        let last = self.at(follower).log().progress().last;
        self.stop(follower, false).await;
        self.trim_log_behind(follower, last).await;
        follower
    }

    /// Checks that hardly more was sent than the state that `node` has now. Indexes and checkpoints
    /// of several moments, and one chunk for each interruption, may come on top.
    pub(crate) fn check_sent_once(&self, node: usize) {
        let (sent, history) = (self.traffic.snapshot_bytes(), history_bytes(&self.hosts[node]));
        assert!(sent < history * 4 / 3, "{sent} bytes for a history of {history}");
    }

    pub(crate) async fn wait_for_requests(&self, count: usize) {
        let before = self.traffic.handled(Topic::Snapshot);
        let arrived = || self.traffic.handled(Topic::Snapshot) >= before + count;
        self.wait_for("parts of a snapshot", arrived).await;
    }
}

/// Runs `test` for some seeds, on a cluster with some committed effects.
pub(crate) fn on_nodes(test: impl AsyncFn(&Nodes)) {
    on_nodes_scrubbed(ms(30), test);
}

/// The same with another scrub interval.
pub(crate) fn on_nodes_scrubbed(scrub: Duration, test: impl AsyncFn(&Nodes)) {
    for seed in 1..=3 {
        catga_virtual_host::run(seed, async |host| {
            let nodes = Nodes::started(&host, seed, scrub).await;
            nodes.commit(20).await;
            test(&nodes).await;
            nodes.commit(5).await;
            nodes.check().await;
        });
    }
}

/// The size of a machine's history in bytes.
pub(crate) fn history_bytes(machine: &VirtualHost) -> usize {
    let disk = machine.disk();
    let paths = disk.paths().into_iter().filter(|path| path.starts_with("/data/journal/history/"));
    paths.map(|path| disk.contents(path).map_or(0, |found| found.len())).sum()
}
