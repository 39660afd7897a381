//! Journals, with or without data directories.

use std::sync::Arc;

use bytes::Bytes;
use catga_engine::{Directive, Effect, Verdict};
use catga_host::Host;
use catga_journal::{Journal, Role};
use catga_tape::simulated::Server;
use catga_tape::{Options, TapeNode};
use catga_virtual_host::VirtualHost;
use catga_vocabulary::{
    AttemptId, Fault, MessageId, NewEvent, Offset, ReadLevel, SessionId, StreamName,
};

use crate::cluster::{name, spawn, wait_until};

pub(crate) struct Nodes {
    pub(crate) host: Arc<VirtualHost>,
    pub(crate) server: Server,
    pub(crate) machines: Vec<Arc<VirtualHost>>,
    pub(crate) opened: Vec<Option<TapeNode>>,
    session: Option<SessionId>,
    sequence: u64,
}

/// The options of `node` with the directory `/data`.
pub(crate) fn on_disk(node: usize) -> Options {
    Options::new("shop", name(node)).with_data_dir("/data")
}

impl Nodes {
    pub(crate) fn new(nodes: usize) -> Self {
        let host = VirtualHost::new(0);
        Self {
            server: Server::new(host.clone(), 0),
            host,
            machines: (1..=nodes as u64).map(VirtualHost::new).collect(),
            opened: (0..nodes).map(|_| None).collect(),
            session: None,
            sequence: 0,
        }
    }

    pub(crate) fn machine(&self, node: usize) -> Arc<dyn Host> {
        self.machines[node].clone()
    }

    pub(crate) async fn try_start(&mut self, node: usize, options: Options) -> Result<(), Fault> {
        let host = self.machine(node);
        let (store, courier) = self.server.connect(&host, options.replica.node.clone());
        let opened = spawn(&self.machines[node], catga_tape::open(host, store, courier, options));
        self.opened[node] = Some(opened.await.expect("the machine runs")?);
        Ok(())
    }

    pub(crate) async fn start(&mut self, node: usize) {
        self.try_start(node, on_disk(node)).await.expect("the node starts");
    }

    /// The message with which a start fails.
    pub(crate) async fn refusal(&mut self, node: usize, options: Options) -> String {
        self.try_start(node, options).await.expect_err("the start fails").to_string()
    }

    pub(crate) async fn stop(&mut self, node: usize) {
        self.opened[node].take().expect("the node runs").journal.shutdown().await;
    }

    pub(crate) async fn power_cut(&mut self, node: usize) {
        self.machines[node].power_cut().await;
        self.opened[node] = None;
    }

    pub(crate) fn journal(&self, node: usize) -> Arc<dyn Journal> {
        Arc::clone(&self.opened[node].as_ref().expect("the node runs").journal)
    }

    /// Commits `count` effects with one event each at the leader.
    pub(crate) async fn commit(&mut self, count: usize) {
        let session = match self.session {
            Some(session) => session,
            None => {
                let mut effect = effect(MessageId::new(SessionId(0), 1));
                effect.directive = Some(Directive::OpenSession { node: "test".into(), nonce: 1 });
                SessionId(self.counted(effect).await.0)
            }
        };
        self.session = Some(session);
        for _ in 0..count {
            self.sequence += 1;
            let mut effect = effect(MessageId::new(session, self.sequence));
            effect.events.push(NewEvent {
                stream: StreamName::from_stored("order-1"),
                name: "order.placed".into(),
                schema: 1,
                tags: Vec::new(),
                payload: Bytes::from(vec![self.sequence as u8; 200]),
            });
            self.counted(effect).await;
        }
    }

    async fn counted(&self, effect: Effect) -> Offset {
        let leader = || {
            let mut running = self.opened.iter().flatten();
            running.find(|opened| opened.journal.leadership().role == Role::Leader)
        };
        wait_until(&*self.host, "a node leads", || leader().is_some()).await;
        let committed = leader().expect("a leader").journal.commit(effect).await;
        match committed.expect("a verdict").verdict {
            Verdict::Counted { offset } => offset,
            other => panic!("the effect does not count: {other:?}"),
        }
    }

    /// Checks that all running nodes have the same history, with `events` events.
    pub(crate) async fn assert_events(&self, events: u64) {
        let mut hashes = Vec::new();
        for TapeNode { journal, .. } in self.opened.iter().flatten() {
            let head = journal.head(ReadLevel::Linearizable).await.expect("the node catches up");
            assert_eq!(head.offset, Offset(events + 1));
            let stream = journal.stream(&StreamName::from_stored("order-1")).await;
            assert_eq!(stream.expect("a stream").events.len() as u64, events);
            hashes.push(journal.rolling_hash());
        }
        assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
    }
}

fn effect(id: MessageId) -> Effect {
    Effect::new(id, AttemptId { message: id, term: 1, sequence: 1 })
}
