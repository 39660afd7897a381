use std::sync::Arc;
use std::time::Duration;

use catga::FaultCode;
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga_host::{Host, timeout};
use fastrand::Rng;

use super::{GetBrittle, GetNoted, Mode, Observations, Panic, Trigger};
use crate::background::BackgroundClient;
use crate::client::Endpoint;
use crate::invariants::{SERVE_WAIT, TriggerOutcome, check_isolated, eventually, is_definite};
use crate::oracle::Oracle;
use crate::{Invariant, Violation};

pub(crate) const FILLING_BYTES: usize = 8 << 10;

/// Maximum number of `BreakFold` commands, and of `BreakDelivery` commands.
const BREAKS_MAX: u64 = 3;

/// How many requests in a row may be lost after the end of all faults, while connections are
/// restored.
const TRIES_MAX: u32 = 4;

/// Triggers failures of the faulty service and checks that they are isolated.
#[derive(Debug)]
pub(crate) struct FaultyServiceClient {
    oracle: Arc<Oracle>,
    observations: Arc<Observations>,
    rng: Rng,
    triggers: u64,
    /// Unanswered commands, which must eventually succeed.
    pending: Vec<Trigger>,
    /// Acknowledged commands.
    done: Vec<Trigger>,
    broken_folds: u64,
    broken_deliveries: u64,
}

impl FaultyServiceClient {
    pub(crate) fn new(oracle: Arc<Oracle>, observations: Arc<Observations>, seed: u64) -> Self {
        Self {
            oracle,
            observations,
            rng: Rng::with_seed(seed),
            triggers: 0,
            pending: Vec::new(),
            done: Vec::new(),
            broken_folds: 0,
            broken_deliveries: 0,
        }
    }

    async fn send_new(&mut self, node: &impl Endpoint, mode: Mode) -> Result<(), Violation> {
        let trigger = self.new_trigger(mode);
        self.send(node, trigger, false).await.map(drop)
    }

    fn new_trigger(&mut self, mode: Mode) -> Trigger {
        self.triggers += 1;
        Trigger { nonce: format!("u{}", self.triggers), mode }
    }

    /// Sends a command. `is_calm` means that no other faults are injected. Returns true if the
    /// answer is definite.
    async fn send(
        &mut self,
        node: &impl Endpoint,
        trigger: Trigger,
        is_calm: bool,
    ) -> Result<bool, Violation> {
        let ends = !matches!(trigger.mode, Mode::Panic | Mode::Hang);
        if ends {
            // Pending until it is answered, even if a crash ends this task first.
            self.pending.push(trigger.clone());
        }
        let deadline = match trigger.mode {
            Mode::Hang => Duration::from_millis(self.rng.u64(50..500)),
            _ => Duration::from_secs(2),
        };
        let command = trigger.clone();
        let answer = node
            .call(async move |node: Node| {
                let key = command.nonce.clone();
                node.send(command).key(key).deadline(deadline).await
            })
            .await;
        let Some(answer) = answer else { return Ok(false) };
        let outcome = TriggerOutcome { trigger: &trigger, answer: &answer, is_calm };
        check_isolated(&mut self.oracle.known.lock(), &outcome)?;
        if ends && answer.is_ok() {
            self.pending.pop();
            self.done.push(trigger);
        }
        Ok(is_definite(&answer))
    }

    /// Sends a query whose handler panics.
    async fn ask(&mut self, node: &impl Endpoint) -> Result<(), Violation> {
        let answer = node.call(async move |node: Node| node.ask(Panic).await).await;
        let Some(answer) = answer else { return Ok(()) };
        self.oracle.known.lock().coverage.evaluated.count(Invariant::Isolation);
        match answer {
            Err(Failure::Fault(fault))
                if matches!(fault.code(), FaultCode::Panicked | FaultCode::ShuttingDown) =>
            {
                Ok(())
            }
            other => Err(Invariant::Isolation.broken(format!("{Panic:?} was answered {other:?}"))),
        }
    }

    /// After the end of all faults: retries pending commands until they are answered, and checks
    /// each kind of failure at every node.
    pub(crate) async fn settle(
        &mut self,
        nodes: &[impl Endpoint],
        host: &dyn Host,
    ) -> Result<(), Violation> {
        let oracle = Arc::clone(&self.oracle);
        let settled = async {
            self.retry_pending(&nodes[0], host).await?;
            // Each node must reach the leader before its answers are judged. If the leader has restarted at another
            // address, a follower may use the old one until its next lookup, 5 s after the last.
            for node in nodes {
                self.send_new(node, Mode::Behave).await?;
                self.retry_pending(node, host).await?;
            }
            Ok(())
        };
        eventually(host, &oracle, settled, || "the faulty service does not answer".to_owned())
            .await?;
        for node in nodes {
            for mode in [Mode::Panic, Mode::PanicOnce, Mode::Hang, Mode::Behave] {
                self.check_mode(node, mode).await?;
            }
        }
        Ok(())
    }

    async fn retry_pending(
        &mut self,
        node: &impl Endpoint,
        host: &dyn Host,
    ) -> Result<(), Violation> {
        while let Some(trigger) = self.pending.pop() {
            self.send(node, trigger, false).await?;
            host.sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    async fn check_mode(&mut self, node: &impl Endpoint, mode: Mode) -> Result<(), Violation> {
        let mut tries = 0;
        loop {
            let trigger = self.new_trigger(mode);
            // A pending command is retried below.
            if self.send(node, trigger, true).await? || !self.pending.is_empty() {
                break;
            }
            tries += 1;
            if tries == TRIES_MAX {
                let what = format!("none of {tries} panics was reported as not executed");
                return Err(Invariant::Isolation.broken(what));
            }
        }
        // A handler that panics once succeeds on a retry.
        let Some(trigger) = self.pending.pop() else { return Ok(()) };
        self.send(node, trigger, true).await?;
        match self.pending.pop() {
            Some(trigger) => {
                let what = format!("the retry of {trigger:?} did not succeed");
                Err(Invariant::Isolation.broken(what))
            }
            None => Ok(()),
        }
    }

    /// Appends `bytes` to the journal, so that every node writes checkpoints and trims its log.
    pub(crate) async fn fill(
        &mut self,
        node: &impl Endpoint,
        host: &dyn Host,
        bytes: usize,
    ) -> Result<(), Violation> {
        for _ in 0..bytes.div_ceil(FILLING_BYTES) {
            self.send_new(node, Mode::Fill(FILLING_BYTES)).await?;
            // Spread over several checkpoints.
            host.sleep(Duration::from_millis(5)).await;
        }
        // Data appended during a checkpoint needs another one.
        for _ in 0..3 {
            self.send_new(node, Mode::Fill(FILLING_BYTES)).await?;
            host.sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    /// Checks the projections and subscribers of a node.
    pub(crate) async fn check_state(
        &self,
        node: &impl Endpoint,
        host: &dyn Host,
    ) -> Result<(), Violation> {
        let broken = |what: String| Err(Invariant::Isolation.broken(what));
        self.oracle.known.lock().coverage.evaluated.count(Invariant::Isolation);
        let noted = node
            .call(async move |node: Node| node.ask(GetNoted).level(ReadLevel::Linearizable).await);
        match noted.await {
            Some(Ok(noted)) => {
                if let Some(lost) = self.done.iter().find(|trigger| !noted.contains(&trigger.nonce))
                {
                    return broken(format!("{lost:?} was acknowledged and is missing"));
                }
            }
            other => return broken(format!("the sound projection answered {other:?}")),
        }
        let brittle = node.call(async move |node: Node| node.ask(GetBrittle).await).await;
        let is_quarantined = matches!(
            &brittle,
            Some(Err(Failure::Fault(fault))) if fault.code() == FaultCode::ProjectionQuarantined
        );
        let breaks = self.done.iter().any(|trigger| trigger.mode == Mode::BreakFold);
        if is_quarantined != breaks {
            return broken(format!(
                "the brittle projection answered {brittle:?} (broken: {breaks})"
            ));
        }
        self.oracle.known.lock().coverage.broken_folds += u64::from(is_quarantined);
        self.check_cluster_deliveries(node, host).await?;
        self.check_node_deliveries(node, host).await
    }

    /// Checks that the per-node subscribers got every event, and none again after a graceful shutdown.
    async fn check_node_deliveries(
        &self,
        node: &impl Endpoint,
        host: &dyn Host,
    ) -> Result<(), Violation> {
        let name = node.call(async move |node: Node| node.name().to_string()).await;
        let Some(name) = name else { return Ok(()) };
        let check =
            || self.observations.deliveries(&name, |deliveries| deliveries.check(&self.done));
        let delivered = async {
            while check().is_err() {
                host.sleep(Duration::from_millis(20)).await;
            }
        };
        // Missing events may still be in delivery, so only the last result counts.
        let _ = timeout(host, SERVE_WAIT, delivered).await;
        self.oracle.known.lock().coverage.evaluated.count(Invariant::Isolation);
        check().map_err(|why| Invariant::Isolation.broken(format!("at {name}: {why}")))
    }

    /// Checks that the cluster subscriber handled all events, except dead letters and events
    /// blocked by them.
    async fn check_cluster_deliveries(
        &self,
        node: &impl Endpoint,
        host: &dyn Host,
    ) -> Result<(), Violation> {
        let goes = |trigger: &&Trigger| trigger.mode != Mode::BreakDelivery;
        let breaks = self.done.iter().filter(|trigger| trigger.mode == Mode::BreakDelivery).count();
        let mut last = String::new();
        let delivered = async {
            loop {
                let missing = {
                    let observations = self.observations.0.lock();
                    let mut going = self.done.iter().filter(goes);
                    going.find(|trigger| !observations.taken.contains_key(&trigger.nonce)).cloned()
                };
                let letters = node
                    .call(async move |node: Node| node.letters().with_source("faulty").all().await)
                    .await;
                last = format!("missing: {missing:?}, dead letters: {letters:?}");
                let held = match &letters {
                    Some(Ok(letters)) => letters.iter().map(|letter| 1 + letter.waiting).sum(),
                    _ => 0,
                };
                // A command that was retried after its key had expired exists twice.
                if missing.is_none() && held >= breaks && (held > 0) == (breaks > 0) {
                    return letters;
                }
                host.sleep(Duration::from_millis(20)).await;
            }
        };
        let letters = timeout(host, SERVE_WAIT, delivered).await;
        self.oracle.known.lock().coverage.evaluated.count(Invariant::Isolation);
        match letters {
            Ok(letters) => {
                let count = letters.and_then(Result::ok).map_or(0, |letters| letters.len() as u64);
                let coverage = &mut self.oracle.known.lock().coverage;
                coverage.dead_letters = coverage.dead_letters.max(count);
                Ok(())
            }
            Err(_) => Err(Invariant::Isolation.broken(last)),
        }
    }
}

impl BackgroundClient for FaultyServiceClient {
    const NAME: &'static str = "faulty-client";

    /// Sends a new command or retries an unanswered one.
    async fn step(&mut self, node: &impl Endpoint, _host: &dyn Host) -> Result<(), Violation> {
        if !self.pending.is_empty() && self.rng.bool() {
            let trigger = self.pending.swap_remove(self.rng.usize(..self.pending.len()));
            return self.send(node, trigger, false).await.map(drop);
        }
        match self.rng.u8(0..12) {
            0 => return self.ask(node).await,
            1..=2 => self.send_new(node, Mode::Panic).await,
            3..=4 => self.send_new(node, Mode::PanicOnce).await,
            5 => self.send_new(node, Mode::Hang).await,
            6 => self.send_new(node, Mode::BreakDeliveryOnce).await,
            7 if self.broken_folds < BREAKS_MAX => {
                self.broken_folds += 1;
                self.send_new(node, Mode::BreakFold).await
            }
            8 if self.broken_deliveries < BREAKS_MAX => {
                self.broken_deliveries += 1;
                self.send_new(node, Mode::BreakDelivery).await
            }
            _ => self.send_new(node, Mode::Behave).await,
        }
    }

    /// Keeps this client's share of the load small.
    async fn pause(&mut self, host: &dyn Host) {
        host.sleep(Duration::from_millis(self.rng.u64(50..400))).await;
    }
}
