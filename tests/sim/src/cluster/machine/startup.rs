//! Configures the node of a machine and starts its process.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga::prelude::*;
use catga::{Backend, Cluster, DataDir, Parts, StartFault};
use catga_core::NodeName;
use catga_host::Host;
use catga_journal::Role;
use order_cluster::service::Orders;
use parking_lot::Mutex;

use super::{DATA, Machine, Process, name};
use crate::busy_stream::BusyStream;
use crate::cluster::NODES;
use crate::sagas::shop::Shop;
use crate::single_node::faulty_service;
use crate::tuning::Tuning;

impl Machine {
    /// Starts the process in the background, unless it is already running.
    pub(in crate::cluster) fn start(&self, tuning: &Tuning) {
        let process = Arc::clone(&self.process);
        {
            let mut process = process.lock();
            if std::mem::replace(&mut process.runs, true) {
                return;
            }
            process.faults = self.host.disk().counts().faults;
        }
        let is_restart = self.incarnations.fetch_add(1, Ordering::Relaxed) > 0;
        let cluster =
            cluster(self.number, tuning).engine_version_max(self.engine.load(Ordering::Relaxed));
        let watched = ObservedCluster { cluster, process: Arc::clone(&process) };
        let limits = tuning.limits(self.host.now());
        let builder = Catga::builder().name(self.name()).host(self.host.clone()).limits(limits);
        let builder = match self.bank.get() {
            Some(bank) => Shop::add_to(builder, Arc::clone(bank)),
            None => builder
                .service(|wiring| Orders { book: wiring.projection() })
                .service(faulty_service(&self.observations, &self.name()))
                .service(|wiring| BusyStream { guard: wiring.projection() }),
        };
        let started = builder.backend(watched).start();
        let (bank, led) = (self.bank.get().cloned(), Arc::clone(&self.led_from_restart_ms));
        let start = async move {
            let started = started.await;
            let mut process = process.lock();
            let role = process.journal.as_ref().map(|journal| journal.leadership().role);
            if is_restart && role == Some(Role::Leader) {
                let mut led = led.lock();
                led.extend(bank.map(|bank| bank.now_ms()));
            }
            match started {
                Ok(node) => process.node = Some(node),
                Err(error) => {
                    process.journal = None;
                    process.failed = Some(error.to_string());
                }
            }
        };
        drop(self.host.spawn("start", Box::pin(start)));
    }
}

/// Returns the configuration of machine `number`.
fn cluster(number: usize, tuning: &Tuning) -> Cluster {
    let mut data = DataDir::new(DATA)
        .segment_bytes(tuning.segment_bytes)
        .log_cached_bytes(tuning.cached_bytes)
        .checkpoint_bytes(tuning.checkpoint_bytes)
        .checkpoint_interval(tuning.checkpoint_interval)
        .log_kept_bytes(tuning.log_kept_bytes);
    if let Some(retention) = tuning.key_retention {
        data = data.key_retention(retention);
    }
    Cluster::new("sim", (0..NODES).map(|number| format!("http://{}:5001", name(number))))
        .name(name(number))
        .data_dir(data)
        .trust_network()
        .election_timeout(Duration::from_millis(150))
        .heartbeat_interval(Duration::from_millis(50))
}

/// Opens a cluster node and keeps a handle of its journal.
struct ObservedCluster {
    cluster: Cluster,
    process: Arc<Mutex<Process>>,
}

impl std::fmt::Debug for ObservedCluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.cluster.fmt(f)
    }
}

impl Backend for ObservedCluster {
    fn check(&self, faults: &mut Vec<StartFault>) {
        self.cluster.check(faults);
    }

    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        let parts = Box::pin(self.cluster.open(host, node)).await?;
        self.process.lock().journal = Some(Arc::clone(&parts.journal));
        Ok(parts)
    }
}
