use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use catga::Node;
use harness::{Recorder, SharedLatency};
use tokio::runtime::{Builder, Runtime};

use crate::orders::CreateOrder;

/// Creates a runtime with this number of workers.
pub(crate) fn runtime(workers: usize) -> Result<Runtime> {
    Ok(match workers {
        1 => Builder::new_current_thread().enable_all().build()?,
        _ => Builder::new_multi_thread().worker_threads(workers).enable_all().build()?,
    })
}

/// Clients that send commands sequentially.
pub(super) struct Load<'a> {
    pub(super) runtime: &'a Runtime,
    pub(super) node: &'a Node,
    pub(super) clients: usize,
    pub(super) latency: SharedLatency,
}

impl Load<'_> {
    /// Sends for `time`, or until `ops` commands in total.
    pub(super) fn run(&self, time: Duration, ops: i64) -> Result<()> {
        let until = Instant::now() + time;
        let left = Arc::new(AtomicI64::new(ops));
        self.runtime.block_on(async {
            let client = |number| {
                let recorder = self.latency.recorder();
                tokio::spawn(client(self.node.clone(), number, until, left.clone(), recorder))
            };
            let clients: Vec<_> = (0..self.clients as u64).map(client).collect();
            for client in clients {
                client.await??;
            }
            Ok(())
        })
    }
}

async fn client(
    node: Node,
    number: u64,
    until: Instant,
    left: Arc<AtomicI64>,
    mut latency: Recorder,
) -> Result<()> {
    let sample = CreateOrder::sample(number);
    let mut start = Instant::now();
    while start < until && left.fetch_sub(1, Ordering::Relaxed) > 0 {
        node.send(sample.clone()).await?;
        let end = Instant::now();
        latency.record(end - start);
        start = end;
    }
    Ok(())
}
