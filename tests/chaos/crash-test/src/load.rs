use std::net::SocketAddr;
use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};

use crate::counters::Counters;
use crate::ledger::{ClientRecord, Ledger};
use crate::order_client::{OrderClient, Phase};
use catga_cli::client::Client;

/// Clients that place orders concurrently. Dropping it aborts them.
pub(super) struct Load {
    phase: watch::Sender<Phase>,
    tasks: JoinSet<ClientRecord>,
}

impl Load {
    pub(super) fn start(
        servers: &[SocketAddr],
        clients: usize,
        seed: u64,
        counters: &Arc<Counters>,
    ) -> Self {
        let (phase, _) = watch::channel(Phase::Running);
        let mut rng = fastrand::Rng::with_seed(seed);
        // Not from the seed: the data may contain the orders of an earlier run with the same seed.
        let run_id = format!("{:08x}", fastrand::u32(..));
        let mut tasks = JoinSet::new();
        for number in 0..clients {
            let (behind, ahead) = servers.split_at(number % servers.len());
            let client = OrderClient {
                http: Client::new([ahead, behind].concat()),
                rng: rng.fork(),
                phase: phase.subscribe(),
                counters: Arc::clone(counters),
                record: ClientRecord { customer: format!("{run_id}-{number}"), orders: Vec::new() },
            };
            tasks.spawn(client.run());
        }
        Self { phase, tasks }
    }

    /// Keeps clients from sending new requests until [`resume`](Self::resume).
    pub(super) fn pause(&self) {
        self.phase.send_replace(Phase::Paused);
    }

    /// Releases all clients at once.
    pub(super) fn resume(&self) {
        self.phase.send_replace(Phase::Running);
    }

    /// Waits until each client has finished its current request, and returns the acknowledged orders.
    pub(super) async fn finish(mut self) -> Result<Ledger, JoinError> {
        self.phase.send_replace(Phase::Finished);
        let mut clients = Vec::new();
        while let Some(record) = self.tasks.join_next().await {
            clients.push(record?);
        }
        Ok(Ledger { clients })
    }
}
