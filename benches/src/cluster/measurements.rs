//! The measurements of the benchmark: clients of Catga nodes and of the other databases.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Figures, Measurement, Options};
use tokio::runtime::{Builder, Runtime};

use super::collector::Collector;
use super::over_http;
#[cfg(feature = "rivals")]
use super::rivals::OtherDatabases;
use super::{
    BY_TLS, CLIENTS, READ_HTTP, READ_LINEARIZABLE, READ_LOCAL, READERS, REMOTE, SUSTAINED,
    SUSTAINED_MS, WITH_TELEMETRY, WRITE_FOLLOWER, WRITE_HTTP, WRITE_LEADER, WRITE_LEADER_TELEMETRY,
    WRITE_LEADER_TLS, WRITE_SUSTAINED,
};
use crate::process_cluster::{Load, NODES, ProcessCluster, Timing, Workload};

/// Everything that runs during the measurement.
pub(super) struct Deployment {
    time: Duration,
    /// Runtime of the HTTP and database clients: one thread saturates their servers.
    runtime: Runtime,
    nodes: RefCell<Nodes>,
    #[cfg(feature = "rivals")]
    rivals: OtherDatabases,
}

/// The Catga nodes, new in each round, so that earlier orders do not slow a round down.
type Nodes = Option<ProcessCluster>;

impl Deployment {
    pub(super) fn start(options: &Options) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(Self {
            time: Duration::from_millis(options.pick(700, 2500)),
            nodes: RefCell::default(),
            #[cfg(feature = "rivals")]
            rivals: OtherDatabases::start(&runtime, options)?,
            runtime,
        })
    }

    /// Returns the missing subjects, with reasons.
    pub(super) fn missing(&self) -> &[String] {
        #[cfg(feature = "rivals")]
        return self.rivals.missing();
        #[cfg(not(feature = "rivals"))]
        return &[];
    }

    /// Returns all measurements, grouped by number of clients.
    pub(super) fn measurements(&self, options: &Options) -> Vec<Measurement<'_>> {
        let mut measurements = Vec::new();
        for clients in CLIENTS {
            #[cfg(feature = "rivals")]
            if REMOTE.contains(&clients) {
                let rivals = self.rivals.measurements(&self.runtime, clients, self.time);
                measurements
                    .extend(rivals.into_iter().map(|measurement| self.without_nodes(measurement)));
            }
            let mut measurement = |case: &str, settings, round| {
                let (case, clients) = (case.to_owned(), Some(clients));
                measurements.push(Measurement { case, subject: "catga", settings, clients, round });
            };
            if clients == BY_TLS {
                measurement(WRITE_LEADER_TLS, "three nodes", self.by_tls(clients));
            }
            if clients == WITH_TELEMETRY {
                measurement(WRITE_LEADER_TELEMETRY, "three nodes", self.with_telemetry(clients));
            }
            if clients == SUSTAINED && !(options.quick && options.cases.is_empty()) {
                measurement(WRITE_SUSTAINED, "three nodes", self.sustained(clients));
            }
            // The first measurement of a round starts the nodes.
            measurement(WRITE_LEADER, "three nodes", self.with_new_nodes(clients));
            measurement(WRITE_FOLLOWER, "", self.in_process(Workload::Write, clients, 1));
            if REMOTE.contains(&clients) && clients != 16 {
                measurement(WRITE_HTTP, "", self.over_http(over_http::write, clients));
            }
            if READERS.contains(&clients) {
                measurement(READ_LOCAL, "", self.in_process(Workload::ReadLocal, clients, 0));
                measurement(
                    READ_LINEARIZABLE,
                    "",
                    self.in_process(Workload::ReadLinearizable, clients, 0),
                );
                measurement(READ_HTTP, "", self.over_http(over_http::read, clients));
            }
        }
        measurements.retain(|measurement| options.wants(measurement.subject));
        measurements
    }

    /// Returns a measurement with clients in the process of the node at this distance from the leader.
    fn in_process(
        &self,
        work: Workload,
        clients: usize,
        after: usize,
    ) -> Box<dyn FnMut() -> Result<Figures> + '_> {
        let load = Load { work, clients, ms: self.time.as_millis() as u64 };
        Box::new(move || {
            self.with_leader(|cluster, leader| cluster.load((leader + after) % NODES, load))
        })
    }

    fn over_http(
        &self,
        work: fn(&Runtime, SocketAddr, usize, Duration) -> Result<Figures>,
        clients: usize,
    ) -> Box<dyn FnMut() -> Result<Figures> + '_> {
        Box::new(move || {
            self.with_leader(|cluster, leader| {
                work(&self.runtime, cluster.address(leader), clients, self.time)
            })
        })
    }

    /// Returns the measurement of another database. The Catga nodes are stopped, because they may have
    /// background work.
    #[cfg(feature = "rivals")]
    fn without_nodes<'a>(&'a self, measurement: Measurement<'a>) -> Measurement<'a> {
        let mut round = measurement.round;
        let alone = move || {
            *self.nodes.borrow_mut() = None;
            round()
        };
        Measurement { round: Box::new(alone), ..measurement }
    }

    /// Returns a measurement with clients at the leader of new nodes.
    fn with_new_nodes(&self, clients: usize) -> Box<dyn FnMut() -> Result<Figures> + '_> {
        let mut round = self.in_process(Workload::Write, clients, 0);
        Box::new(move || {
            *self.nodes.borrow_mut() = None;
            round()
        })
    }

    /// Returns a long measurement with clients at the leader of separate nodes.
    fn sustained(&self, clients: usize) -> Box<dyn FnMut() -> Result<Figures> + '_> {
        let load = Load { work: Workload::Write, clients, ms: SUSTAINED_MS };
        Box::new(move || {
            *self.nodes.borrow_mut() = None;
            let mut cluster = ProcessCluster::start(Timing::Usual)?;
            let leader = cluster.leader()?;
            cluster.load(leader, load)
        })
    }

    /// Returns a measurement with clients at the leader of separate nodes with TLS.
    fn by_tls(&self, clients: usize) -> Box<dyn FnMut() -> Result<Figures> + '_> {
        let load = Load { work: Workload::Write, clients, ms: self.time.as_millis() as u64 };
        Box::new(move || {
            *self.nodes.borrow_mut() = None;
            let mut cluster = ProcessCluster::start_with_tls(Timing::Usual)?;
            let leader = cluster.leader()?;
            cluster.load(leader, load)
        })
    }

    /// Returns a measurement with clients at the leader of separate nodes that export traces.
    fn with_telemetry(&self, clients: usize) -> Box<dyn FnMut() -> Result<Figures> + '_> {
        let load = Load { work: Workload::Write, clients, ms: self.time.as_millis() as u64 };
        Box::new(move || {
            *self.nodes.borrow_mut() = None;
            let collector = Collector::start()?;
            let mut cluster = ProcessCluster::start_with_collector(collector.address)?;
            let leader = cluster.leader()?;
            let figures = cluster.load(leader, load)?;
            ensure!(collector.has_spans(), "the nodes have exported no spans");
            Ok(figures)
        })
    }

    fn with_leader<T>(
        &self,
        work: impl FnOnce(&mut ProcessCluster, usize) -> Result<T>,
    ) -> Result<T> {
        let mut nodes = self.nodes.borrow_mut();
        let cluster = match nodes.take() {
            Some(cluster) => cluster,
            None => ProcessCluster::start(Timing::Usual)?,
        };
        let cluster = nodes.insert(cluster);
        let leader = cluster.leader()?;
        work(cluster, leader)
    }
}
