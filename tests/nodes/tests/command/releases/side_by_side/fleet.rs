//! Three nodes on simulated machines, whose releases are replaced under load.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use catga::Builder;
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga_host::Host;
use catga_testkit::VirtualHost;
use catga_tests::{TestCluster, name};
use futures_util::future::{join, join_all};

use super::tills::{Parts, Pay, SCHEMAS, Total, builder};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Log {
    Raft,
    BalancedRaft,
    Server,
}

pub(super) const LOGS: [Log; 3] = [Log::Raft, Log::BalancedRaft, Log::Server];

pub(super) struct Fleet {
    pub(super) cluster: TestCluster,
    host: Arc<VirtualHost>,
    log: Log,
    parts: [Parts; 3],
    /// The nodes to which clients send.
    serving: RefCell<[Option<Node>; 3]>,
    paid: Cell<u64>,
}

impl Fleet {
    pub(super) fn new(host: &Arc<VirtualHost>, log: Log, parts: [Parts; 3]) -> Self {
        let cluster = match log {
            Log::Server => TestCluster::on_server(host, 1, 3),
            Log::Raft | Log::BalancedRaft => TestCluster::on_raft(host, 1, 3),
        };
        let (serving, paid) = Default::default();
        Self { cluster, host: host.clone(), log, parts, serving, paid }
    }

    /// Starts the nodes with these releases. The first one leads.
    pub(super) async fn start_all(self, releases: [usize; 3]) -> Self {
        let nodes = self.cluster.start_all(|number| self.builder(number, releases[number])).await;
        self.serving.replace(nodes.map(Some));
        self.node(0).cluster().lead(name(0)).await.expect("it leads");
        self
    }

    pub(super) async fn start(&self, number: usize, release: usize) {
        self.serve(number, self.start_aside(number, release).await);
    }

    /// Lets the clients send to a node that the test has started.
    pub(super) fn serve(&self, number: usize, node: Node) {
        self.serving.borrow_mut()[number] = Some(node);
    }

    /// Starts a node to which no client sends.
    pub(super) async fn start_aside(&self, number: usize, release: usize) -> Node {
        self.cluster.start(number, self.builder(number, release)).await
    }

    fn builder(&self, number: usize, release: usize) -> Builder {
        let builder = builder(release, self.parts[number]);
        if self.log == Log::BalancedRaft { builder.balanced() } else { builder }
    }

    pub(super) fn node(&self, number: usize) -> Node {
        self.serving.borrow()[number].clone().expect("it serves")
    }

    /// Takes a node from the clients, and lets their calls end.
    pub(super) async fn take(&self, number: usize) -> Node {
        let node = self.serving.borrow_mut()[number].take().expect("it serves");
        self.pass(1).await;
        node
    }

    pub(super) async fn replace(&self, number: usize, release: usize) {
        self.take(number).await.shutdown().await;
        self.pass(1).await;
        self.start(number, release).await;
    }

    pub(super) async fn kill(&self, number: usize) {
        let _node = self.take(number).await;
        self.cluster.power_cycle(number).await;
    }

    /// Waits until the newest event of the node `number` is of `release`.
    pub(super) async fn wait_until_written(&self, number: usize, release: usize) {
        for _ in 0..60 {
            let (name, version) = self.last_schema(number).await;
            if (&*name, version) == SCHEMAS[release] {
                return;
            }
            self.host.sleep(Duration::from_millis(500)).await;
        }
        panic!("{:?}: no event of release {release} is recorded", self.log);
    }

    pub(super) async fn pass(&self, seconds: u64) {
        self.host.sleep(Duration::from_secs(seconds)).await;
    }

    /// Runs `steps` while a client of each node pays and reads. No call may fail, and each must count once.
    pub(super) async fn under_load(&self, steps: impl Future<Output = ()>) {
        let is_over = Cell::new(false);
        let client = async |number: usize| {
            while !is_over.get() {
                let node = self.serving.borrow()[number].clone();
                if let Some(node) = node {
                    let paid = node.send(Pay(self.paid.get() as u32 % 2)).await;
                    assert!(paid.is_ok(), "{:?}, {}: {paid:?}", self.log, node.name());
                    self.paid.set(self.paid.get() + 100);
                    let read = match node.handles::<Total>() {
                        true => node.ask(Total).await,
                        false => Ok(0),
                    };
                    assert!(read.is_ok(), "{:?}, {}: {read:?}", self.log, node.name());
                }
                self.host.sleep(Duration::from_millis(250)).await;
            }
        };
        let steps = pin!(async {
            steps.await;
            is_over.set(true);
        });
        join(steps, join_all((0..3).map(client))).await;
        let nodes = self.serving.borrow().clone();
        for node in nodes.iter().flatten().filter(|node| node.handles::<Total>()) {
            let total = node.ask(Total).level(ReadLevel::Linearizable).await;
            assert_eq!(total, Ok(self.paid.get()), "{:?}, {}", self.log, node.name());
        }
    }

    /// The name and the version of the newest event.
    pub(super) async fn last_schema(&self, number: usize) -> (String, u32) {
        let page = self.node(number).events().backwards().page(1).await.expect("a page");
        (page.events[0].name.to_string(), page.events[0].schema)
    }
}
