//! The suite of logs, on three nodes that share a server.

use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use catga_journal::conformance::{LogHarness, Recorder};
use catga_vocabulary::NodeName;
use futures_util::future::join_all;

use super::Subject;
use crate::simulated::Server;
use crate::{Address, InstanceId, Options, TapeLog};

const NODES: usize = 3;

/// More than two records of each adapter.
const ENTRY_BYTES_MAX: usize = 2_500_000;

/// Runs the conformance suite of logs on three [`TapeLog`]s with the stores of `subject`. It injects no faults.
///
/// # Panics
/// When a check fails.
pub async fn log_suite(subject: &Subject) {
    let harness = || Harness { subject, logs: Vec::new() };
    Box::pin(catga_journal::conformance::log_suite(harness)).await.assert_kept();
}

struct Harness<'a> {
    subject: &'a Subject,
    logs: Vec<Arc<TapeLog>>,
}

impl LogHarness for Harness<'_> {
    type Log = TapeLog;

    fn nodes(&self) -> usize {
        NODES
    }

    fn host(&self) -> Arc<dyn Host> {
        self.subject.host.clone()
    }

    fn patience(&self) -> Duration {
        Duration::from_secs(60)
    }

    fn largest_entry(&self) -> Option<usize> {
        Some(ENTRY_BYTES_MAX)
    }

    async fn open(&mut self, recorder: &Recorder) {
        let subject = self.subject;
        let host = self.host();
        let app = subject.new_app();
        let network = Server::new(host.clone(), host.random());
        let starts = (0..NODES).map(async |node| {
            let name = NodeName::new(format!("node{node}"));
            let address = Address { name: name.clone(), life: InstanceId(host.random()) };
            let courier = match &subject.courier {
                Some(connect) => connect(app.clone(), address).await,
                None => network.connect(&host, name.clone()).1,
            };
            let mut options = Options::new(&*app, name);
            options.entry_bytes_max = ENTRY_BYTES_MAX;
            // The suite expects no spontaneous leader change, even on a busy machine.
            options.timing.election_timeout = Duration::from_secs(10);
            options.timing.answer_timeout = Duration::from_secs(30);
            let store = subject.connect(&app).await;
            let applier = Box::new(recorder.applier(node));
            let log = TapeLog::open(host.clone(), store, courier, options, applier);
            Arc::new(log.await.expect("it starts"))
        });
        self.logs = join_all(starts).await;
    }

    fn log(&self, node: usize) -> Option<Arc<TapeLog>> {
        self.logs.get(node).cloned()
    }
}
