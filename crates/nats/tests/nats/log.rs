//! The suite of logs, on three nodes that share a server.

use std::sync::Arc;
use std::time::Duration;

use catga_core::NodeName;
use catga_host::{Host, TokioHost};
use catga_journal::conformance::{LogHarness, Recorder, log_suite};
use catga_nats::NatsOptions;
use catga_servers::Nats;
use catga_tape::{Address, Life, Options, TapeLog};
use futures_util::future::join_all;

const NODES: usize = 3;

/// More than two messages of NATS.
const ENTRY_BYTES_MAX: usize = 2_500_000;

/// It injects no faults. The example `distributed-cluster` kills real processes.
struct Harness {
    host: Arc<dyn Host>,
    server: NatsOptions,
    logs: Vec<Arc<TapeLog>>,
}

impl LogHarness for Harness {
    type Log = TapeLog;

    fn nodes(&self) -> usize {
        NODES
    }

    fn host(&self) -> Arc<dyn Host> {
        self.host.clone()
    }

    fn patience(&self) -> Duration {
        Duration::from_secs(60)
    }

    fn largest_entry(&self) -> Option<usize> {
        Some(ENTRY_BYTES_MAX)
    }

    async fn open(&mut self, recorder: &Recorder) {
        let application = format!("check{:016x}", self.host.random());
        let starts = (0..NODES).map(async |node| {
            let name = NodeName::new(format!("node{node}"));
            let connection = self.server.connect().await.expect("the server runs");
            let store = connection.store(&application).expect("a valid name");
            let address = Address { name: name.clone(), life: Life(self.host.random()) };
            let courier = connection.courier(&application, address).expect("a valid name");
            let mut options = Options::new(&*application, name);
            options.entry_bytes_max = ENTRY_BYTES_MAX;
            // The suite expects no change of the leader that it has not caused, also on a busy machine.
            options.timing.election_timeout = Duration::from_secs(10);
            options.timing.answer_timeout = Duration::from_secs(30);
            let applier = Box::new(recorder.applier(node));
            Arc::new(
                TapeLog::open(self.host(), store, courier, options, applier)
                    .await
                    .expect("it starts"),
            )
        });
        self.logs = join_all(starts).await;
    }

    fn log(&self, node: usize) -> Option<Arc<TapeLog>> {
        self.logs.get(node).cloned()
    }
}

#[tokio::test]
async fn three_nodes_pass_the_suite_of_logs() {
    let server = Nats::start("").expect("NATS");
    let host: Arc<dyn Host> = Arc::new(TokioHost::current());
    let harness = || Harness { host: host.clone(), server: server.url().into(), logs: Vec::new() };
    Box::pin(log_suite(harness)).await.assert_kept();
}
