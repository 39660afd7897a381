use std::time::Duration;

use catga::FaultCode;
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga_host::{Host, timeout};
use catga_journal::Journal;

use super::builds::{Builds, NEWER};
use super::endpoint::MachineEndpoint;
use super::machine::Machine;
use super::{ClusterSimulation, NODES};
use crate::client::Endpoint;
use crate::history::check_history;
use crate::invariants::{
    Evaluations, SERVE_WAIT, check_durable, check_no_duplicates, check_records, check_resources,
    eventually, members_agree,
};
use crate::{Invariant, Violation, order_service};

/// Checks after the end of all faults.
impl ClusterSimulation {
    /// Waits until the cluster serves and answers every pending command.
    pub(super) async fn settle(&mut self) -> Result<(), Violation> {
        self.oracle.stop_clients();
        self.all_serve().await?;
        for (number, client) in self.clients.iter().enumerate() {
            let machine = &self.machines[number % NODES];
            let Some(endpoint) = machine.endpoint(&self.host) else {
                return Err(Invariant::Liveness.broken(format!("{} does not run", machine.name())));
            };
            let mut client = client.lock().await;
            client.settle(&endpoint, &*self.host).await?;
        }
        self.tuning.wait_for_key_expiry(&*self.host).await;
        self.faulty_client.lock().await.settle(&self.endpoints(), &*self.host).await
    }

    fn endpoints(&self) -> Vec<MachineEndpoint<'_>> {
        self.machines.iter().filter_map(|machine| machine.endpoint(&self.host)).collect()
    }

    /// Checks that every node shows each acknowledged order once, and that all histories are equal.
    pub(super) async fn check_state(&self) -> Result<(), Violation> {
        self.all_serve().await?;
        for machine in &*self.machines {
            let Some(endpoint) = machine.endpoint(&self.host) else { continue };
            for client in &self.clients {
                let name = client.lock().await.name().to_owned();
                let acknowledged = self.oracle.known.lock().acknowledged(&name);
                let ask = async move |node: Node| {
                    order_service::lists(&node, &name, ReadLevel::Linearizable).await
                };
                let lists = match endpoint.call(ask).await {
                    Some(Ok(lists)) => lists,
                    Some(Err(fault)) => {
                        let what = format!("{} does not answer: {fault}", machine.name());
                        return Err(Invariant::Liveness.broken(what));
                    }
                    None => {
                        let what = format!("{} does not answer", machine.name());
                        return Err(Invariant::Liveness.broken(what));
                    }
                };
                let known = &mut self.oracle.known.lock();
                for shown in lists {
                    check_no_duplicates(known, &shown)?;
                    check_durable(known, &acknowledged, &shown)?;
                }
            }
            self.faulty_client.lock().await.check_state(&endpoint, &*self.host).await?;
        }
        self.check_convergence().await
    }

    /// Checks that all nodes converge to the same rolling hash (I3).
    async fn check_convergence(&self) -> Result<(), Violation> {
        let same = async {
            loop {
                let hashes: Vec<_> =
                    self.machines.iter().filter_map(Machine::rolling_hash).collect();
                if hashes.len() == NODES && hashes.iter().all(|hash| *hash == hashes[0]) {
                    return;
                }
                self.host.sleep(Duration::from_millis(10)).await;
            }
        };
        self.oracle.known.lock().coverage.evaluated.count(Invariant::TotalOrder);
        if timeout(&*self.host, SERVE_WAIT, same).await.is_err() {
            let what = format!("the nodes do not converge: {}", self.describe());
            return Err(Invariant::TotalOrder.broken(what));
        }
        for machine in &*self.machines {
            if let Some(journal) = machine.journal() {
                self.check_history(&*journal).await?;
            }
        }
        Ok(())
    }

    /// Checks the history of a node, once it is repaired.
    async fn check_history(&self, journal: &dyn Journal) -> Result<(), Violation> {
        let judged = async {
            loop {
                let evaluated = &mut Evaluations::default();
                match check_history(journal, evaluated).await {
                    Ok(judged) => {
                        self.oracle.known.lock().coverage.evaluated += *evaluated;
                        return judged;
                    }
                    Err(fault) if fault.code() == FaultCode::HistoryDamaged => {
                        self.host.sleep(Duration::from_millis(10)).await;
                    }
                    Err(fault) => return Err(Invariant::TotalOrder.broken(fault.to_string())),
                }
            }
        };
        let why = || "the history is not repaired".to_owned();
        eventually(&*self.host, &self.oracle, judged, why).await
    }

    /// Checks that all nodes activate the newest engine version that every build supports.
    pub(super) async fn check_engine_version(&self, builds: &Builds) -> Result<(), Violation> {
        let common = builds.common();
        let engines = || self.machines.iter().map(Machine::engine).collect::<Vec<_>>();
        let same = async {
            while engines().iter().any(|engine| *engine != Some(common)) {
                self.host.sleep(Duration::from_millis(10)).await;
            }
            Ok(())
        };
        let why = || format!("all support engine version {common}, active are {:?}", engines());
        eventually(&*self.host, &self.oracle, same, why).await?;
        let cluster = &mut self.oracle.known.lock().coverage.cluster;
        cluster.upgrades += builds.upgrades;
        cluster.downgrades += builds.downgrades;
        cluster.mixed += u64::from(common < NEWER);
        cluster.gone_over += u64::from(builds.upgrades > 0 && common == NEWER);
        Ok(())
    }

    /// Checks that membership changes have completed and resource usage is bounded.
    pub(super) async fn check_idle(&self) -> Result<(), Violation> {
        let settled = async {
            loop {
                let seen: Vec<_> = self.machines.iter().filter_map(Machine::members).collect();
                let is_settled = {
                    let evaluated = &mut self.oracle.known.lock().coverage.evaluated;
                    seen.len() == NODES && members_agree(&seen, evaluated)
                };
                if is_settled {
                    return;
                }
                self.host.sleep(Duration::from_millis(10)).await;
            }
        };
        if timeout(&*self.host, SERVE_WAIT, settled).await.is_err() {
            let seen: Vec<_> = self.machines.iter().filter_map(Machine::members).collect();
            let what = format!("a membership change does not complete: {seen:?}");
            return Err(Invariant::Members.broken(what));
        }
        if let Some(endpoint) = self.endpoints().first() {
            let bytes = self.tuning.checkpoint_turnover_bytes();
            self.faulty_client.lock().await.fill(endpoint, &*self.host, bytes).await?;
        }
        let measured = self
            .machines
            .iter()
            .filter_map(|machine| machine.measured_node(&self.network, &self.tuning));
        let measured: Vec<_> = measured.collect();
        check_resources(&measured, &*self.host, &self.oracle).await
    }

    /// Shuts all nodes down, which writes the last checkpoints, and compares these with a replay.
    pub(super) async fn check_shutdown(&self) -> Result<(), Violation> {
        let engine = self.monitor.replay()?;
        for machine in &*self.machines {
            if let Some(journal) = machine.journal() {
                let evaluated = &mut Evaluations::default();
                let replayed = check_records(&machine.name(), &*journal, &engine, evaluated).await;
                self.oracle.known.lock().coverage.evaluated += *evaluated;
                replayed?;
            }
        }
        for machine in &*self.machines {
            let why = || format!("{} does not stop", machine.name());
            let stopped = async {
                machine.stop().await;
                Ok(())
            };
            eventually(&*self.host, &self.oracle, stopped, why).await?;
        }
        self.monitor.replay().map(drop)
    }
}
