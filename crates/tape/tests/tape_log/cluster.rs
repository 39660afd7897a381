//! Logs that deliver to a recorder.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{Host, timeout};
use catga_journal::conformance::Recorder;
use catga_journal::{AppendError, Guarantees, Log, LogIndex, Role, Survives};
use catga_tape::simulated::Server;
use catga_tape::{Options, TapeLog};
use catga_virtual_host::VirtualHost;
use catga_vocabulary::{Fault, NodeName};
use tokio::sync::oneshot;

pub(crate) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(crate) fn name(node: usize) -> NodeName {
    NodeName::new(format!("node{}", node + 1))
}

/// Runs `work` as a task of `host`, so that it pauses and crashes with it.
pub(crate) fn spawn<T: Send + 'static>(
    host: &VirtualHost,
    work: impl Future<Output = T> + Send + 'static,
) -> oneshot::Receiver<T> {
    let (done, result) = oneshot::channel();
    drop(host.spawn("test", Box::pin(async { _ = done.send(work.await) })));
    result
}

pub(crate) async fn wait_until(host: &dyn Host, what: &str, condition: impl Fn() -> bool) {
    let deadline = host.now() + Duration::from_secs(30);
    while !condition() {
        assert!(host.now() < deadline, "not in time: {what}");
        host.sleep(ms(1)).await;
    }
}

/// Declares that the server acknowledges before it syncs.
pub(crate) fn without_syncs(server: &Server) {
    server.set_properties(|it| it.guarantees = Guarantees::new("simulated", Survives::Minority));
}

pub(crate) struct Cluster {
    pub(crate) host: Arc<VirtualHost>,
    pub(crate) server: Server,
    pub(crate) recorder: Recorder,
    pub(crate) machines: Vec<Arc<VirtualHost>>,
    pub(crate) logs: Vec<Option<Arc<TapeLog>>>,
    pub(crate) configure: fn(&mut Options),
}

impl Cluster {
    /// A server and `nodes` machines, on which nothing runs.
    pub(crate) fn new(nodes: usize, seed: u64) -> Self {
        let host = VirtualHost::new(seed);
        Self {
            server: Server::new(host.clone(), seed),
            host,
            recorder: Recorder::default(),
            machines: (1..=nodes as u64).map(|node| VirtualHost::new(seed * 10 + node)).collect(),
            logs: vec![None; nodes],
            configure: |_| {},
        }
    }

    /// Starts all nodes. Node 0 leads.
    pub(crate) async fn started(mut self) -> Self {
        for node in 0..self.logs.len() {
            self.start(node).await;
            self.leader().await;
        }
        self
    }

    /// Begins to start a process on the machine `node`.
    pub(crate) fn launch(
        &self,
        node: usize,
        name: NodeName,
    ) -> oneshot::Receiver<Result<TapeLog, Fault>> {
        let host: Arc<dyn Host> = self.machines[node].clone();
        let (store, courier) = self.server.connect(&host, name.clone());
        let mut options = Options::new("shop", name);
        (self.configure)(&mut options);
        let applier = Box::new(self.recorder.applier(node));
        spawn(&self.machines[node], TapeLog::open(host, store, courier, options, applier))
    }

    pub(crate) async fn try_start(&mut self, node: usize) -> Result<(), Fault> {
        let log = self.launch(node, name(node)).await.expect("the machine runs")?;
        self.logs[node] = Some(Arc::new(log));
        Ok(())
    }

    pub(crate) async fn start(&mut self, node: usize) {
        self.try_start(node).await.expect("the node starts");
    }

    pub(crate) async fn crash(&mut self, node: usize) {
        self.machines[node].crash().await;
        self.logs[node] = None;
    }

    pub(crate) fn log(&self, node: usize) -> Arc<TapeLog> {
        self.logs[node].clone().expect("the node runs")
    }

    pub(crate) fn leads(&self, node: usize) -> bool {
        self.logs[node].as_ref().is_some_and(|log| log.leadership().role == Role::Leader)
    }

    /// Waits until a node leads, and returns the one with the latest term.
    pub(crate) async fn leader(&self) -> usize {
        let leaders = || (0..self.logs.len()).filter(|node| self.leads(*node));
        self.wait_until("a node leads", || leaders().next().is_some()).await;
        leaders().max_by_key(|node| self.log(*node).term()).expect("a leader")
    }

    pub(crate) async fn wait_until(&self, what: &str, condition: impl Fn() -> bool) {
        wait_until(&*self.host, what, condition).await;
    }

    /// Begins an append on `node`.
    pub(crate) fn begin(
        &self,
        node: usize,
        entry: impl Into<Bytes>,
    ) -> oneshot::Receiver<Result<LogIndex, AppendError>> {
        let (log, entry) = (self.log(node), entry.into());
        spawn(&self.machines[node], async move { log.append(entry).await })
    }

    pub(crate) async fn append(&self, node: usize, entries: &[&'static str]) {
        for entry in entries {
            self.log(node).append(Bytes::from(*entry)).await.expect("the entry is acknowledged");
        }
    }

    pub(crate) fn entries(&self, node: usize) -> Vec<Bytes> {
        self.recorder.delivered(node).into_iter().map(|delivered| delivered.entry).collect()
    }

    /// Checks that each running node, once it has caught up, has exactly `expected`.
    pub(crate) async fn assert_entries(&self, expected: &[&str]) {
        for (node, log) in self.logs.iter().enumerate() {
            let Some(log) = log else { continue };
            log.read_index().await.expect("the node catches up");
            assert_eq!(self.entries(node), expected, "the entries of node {node}");
        }
    }

    /// The fault that stops `node` within half a minute, if any does.
    pub(crate) async fn failure(&self, node: usize) -> Option<Fault> {
        timeout(&*self.host, Duration::from_secs(30), self.log(node).failed()).await.ok()
    }

    /// The last place of the tape.
    pub(crate) fn end(&self) -> u64 {
        self.server.edit(|records| records.len() as u64)
    }
}
