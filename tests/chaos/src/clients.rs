//! Clients that share orders and record all requests.

mod client;
mod shared_orders;

use std::sync::Arc;

use anyhow::Result;
use catga_check::Recorder;
use fastrand::Rng;
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::client::Client;
use self::shared_orders::SharedOrders;
use crate::cluster::Cluster;
use crate::plan::Plan;

pub(crate) struct Clients {
    running: watch::Sender<bool>,
    tasks: JoinSet<Result<()>>,
}

impl Clients {
    pub(crate) fn start(
        plan: &Plan,
        cluster: &Cluster,
        recorder: &Arc<Recorder>,
        rng: &mut Rng,
    ) -> Self {
        let (running, receiver) = watch::channel(true);
        let orders = Arc::new(SharedOrders::default());
        let mut tasks = JoinSet::new();
        for number in 0..plan.clients {
            let client = Client::new(
                number,
                cluster.addresses(),
                Arc::clone(&orders),
                Arc::clone(recorder),
                rng.fork(),
            );
            tasks.spawn(client.work(receiver.clone()));
        }
        Self { running, tasks }
    }

    /// Waits until a client fails.
    ///
    /// # Errors
    /// The error of the client, which is a failure of the harness.
    pub(crate) async fn wait_for_failure(&mut self) -> Result<()> {
        match self.tasks.join_next().await {
            Some(done) => done?,
            None => Ok(()),
        }
    }

    /// Stops all clients after their current requests.
    ///
    /// # Errors
    /// If a client has failed.
    pub(crate) async fn stop(mut self) -> Result<()> {
        // Fails if all clients have ended.
        let _ = self.running.send(false);
        while let Some(done) = self.tasks.join_next().await {
            done??;
        }
        Ok(())
    }
}
