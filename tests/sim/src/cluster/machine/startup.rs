//! Configures the node of a machine and starts its process.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga::admin::Backups;
use catga::backend::{Backend, Parts};
use catga::errors::StartFault;
use catga::prelude::*;
use catga::{Builder, Cluster, DataDir, Limits};
use catga_host::Host;
use catga_journal::Role;
use catga_vocabulary::NodeName;
use parking_lot::Mutex;

use super::{DATA, Machine, Process, name};
use crate::busy_stream::BusyStream;
use crate::cluster::NODES;
use crate::single_node::faulty_service;
use crate::tuning::Tuning;
use crate::workload::program;
use crate::{Log, Violation, order_service};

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
        self.workload.get().inspect(|(it, _)| _ = it.starts.fetch_add(1, Ordering::Relaxed));
        let backend =
            ObservedBackend { backend: self.backend(tuning), process: Arc::clone(&process) };
        let started = self.program(tuning.limits()).backend(backend).start();
        let bank = self.workload.get().map(|(deployment, _)| Arc::clone(&deployment.world.bank));
        let led = Arc::clone(&self.led_from_restart_ms);
        let start = async move {
            let started = started.await;
            let mut process = process.lock();
            let role = process.journal.as_ref().map(|journal| journal.leadership().role);
            if is_restart && role == Some(Role::Leader) {
                let mut led = led.lock();
                led.extend(bank.map(|bank| bank.now_ms()));
            }
            match started {
                Ok(node) => (process.node, process.has_left) = (Some(node), false),
                Err(error) => {
                    // A failed start shuts its journal down.
                    process.has_left |= process.journal.take().is_some();
                    process.failed = Some(error.to_string());
                }
            }
        };
        drop(self.host.spawn("start", Box::pin(start)));
    }

    /// Starts with an empty disk if the node asks for that, because the log on its server was trimmed. That may happen
    /// only after a shutdown, or after the start of another node: a crashed node is a member for those that have known it.
    pub(in crate::cluster) async fn renew_if_trimmed(&self, tuning: &Tuning) {
        let is_trimmed =
            self.why_ended().is_some_and(|why| why.contains("was cut beyond the state"));
        let may_be_unknown =
            |process: &Process| process.has_left || process.other_starts < self.other_starts();
        if is_trimmed && may_be_unknown(&self.process.lock()) {
            self.wipe().await;
            self.start(tuning);
        }
    }

    pub(super) fn other_starts(&self) -> u64 {
        let all = self.workload.get().map_or(0, |(it, _)| it.starts.load(Ordering::Relaxed));
        all.saturating_sub(self.incarnations.load(Ordering::Relaxed))
    }

    /// Restarts a node that has stopped after a failed call of its disk, as a supervisor would.
    ///
    /// # Errors
    /// If it has stopped without a cause.
    pub(in crate::cluster) async fn supervise(&self, tuning: &Tuning) -> Result<(), Violation> {
        if let Some(why) = self.ended()?.filter(|_| self.disk_has_failed()) {
            self.host.trace().note(format_args!("ended: {why}"));
            self.end(false).await;
            self.start(tuning);
        }
        Ok(())
    }

    /// Returns the builder of the order service, or of the next release of the workload.
    fn program(&self, mut limits: Limits) -> Builder {
        let builder = Catga::builder().name(self.name()).host(self.host.clone());
        let Some((deployment, database)) = self.workload.get() else {
            return order_service::add(builder)
                .limits(limits)
                .service(faulty_service(&self.observations, &self.name()))
                .service(|wiring| BusyStream { guard: wiring.projection() });
        };
        let (world, release) = (&deployment.world, deployment.next_release(self.release()));
        *self.release.lock() = release;
        self.host.trace().note(format_args!("{} starts {release:?}", self.name()));
        // A replay that diverges within one build pauses its saga.
        self.host.set_build_id(1 + release as u64);
        program::shorten(&mut limits, world, self.number);
        let builder =
            program::add_to(builder.limits(limits), world, self.number, release, database);
        let builder = match (&deployment.bucket, deployment.restored_dir()) {
            (Some(bucket), None) => bucket.schedule(builder),
            _ => builder,
        };
        if deployment.log == Log::Balanced { builder.balanced() } else { builder }
    }

    /// True if the journal is on a server.
    pub(in crate::cluster) fn is_on_server(&self) -> bool {
        self.workload.get().is_some_and(|(deployment, _)| deployment.log == Log::Server)
    }

    fn backend(&self, tuning: &Tuning) -> AnyBackend {
        let deployment = self.workload.get().map(|(deployment, _)| deployment);
        let mut data = DataDir::new(deployment.and_then(|it| it.restored_dir()).unwrap_or(DATA))
            .segment_bytes(tuning.segment_bytes)
            .log_cached_bytes(tuning.cached_bytes)
            .checkpoint_bytes(tuning.checkpoint_bytes)
            .checkpoint_interval(tuning.checkpoint_interval)
            .log_kept_bytes(tuning.log_kept_bytes);
        if let Some(retention) = tuning.key_retention {
            data = data.key_retention(retention);
        }
        if let Some(deployment) = deployment {
            data = data.history_segment_bytes(deployment.history_segment_bytes);
            if deployment.log == Log::Server {
                let servers = deployment.servers(&(self.host.clone() as _), &self.name());
                data = Catga::builder().servers(servers).data_dir(data).current_backend().clone();
            }
            if deployment.log == Log::Server || deployment.is_single() {
                return AnyBackend::DataDir(Box::new(data));
            }
        }
        let members = (0..NODES).map(|number| format!("http://{}:5001", name(number)));
        let cluster = Cluster::new("sim", members)
            .name(self.name())
            .data_dir(data)
            .trust_network()
            .always_bulk(tuning.is_always_bulk)
            .election_timeout(Duration::from_millis(150))
            .heartbeat_interval(Duration::from_millis(50))
            // The shortest, so that short pauses and cuts cause elections too.
            .keepalive_timeout(Duration::from_millis(100))
            .engine_version_max(self.engine.load(Ordering::Relaxed));
        AnyBackend::Cluster(Box::new(cluster))
    }
}

#[derive(Debug)]
enum AnyBackend {
    /// A single node, or one on a server.
    DataDir(Box<DataDir>),
    Cluster(Box<Cluster>),
}

/// Opens a node and keeps a handle of its journal.
struct ObservedBackend {
    backend: AnyBackend,
    process: Arc<Mutex<Process>>,
}

impl std::fmt::Debug for ObservedBackend {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.backend.fmt(f)
    }
}

impl Backend for ObservedBackend {
    fn check(&self, faults: &mut Vec<StartFault>) {
        match &self.backend {
            AnyBackend::DataDir(data) => data.check(faults),
            AnyBackend::Cluster(cluster) => cluster.check(faults),
        }
    }

    fn forbid_founding_beside(&mut self, backups: &Backups) {
        match &mut self.backend {
            AnyBackend::DataDir(data) => data.forbid_founding_beside(backups),
            AnyBackend::Cluster(cluster) => cluster.forbid_founding_beside(backups),
        }
    }

    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        let parts = match self.backend {
            AnyBackend::DataDir(data) => Box::pin(data.open(host, node)).await?,
            AnyBackend::Cluster(cluster) => Box::pin(cluster.open(host, node)).await?,
        };
        self.process.lock().journal = Some(Arc::clone(&parts.journal));
        Ok(parts)
    }
}
