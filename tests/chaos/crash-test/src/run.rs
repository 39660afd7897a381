use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use catga_fleet::Servers;

use crate::audit::audit_with;
use crate::comparison::compare_nodes;
use crate::counters::Counters;
use crate::harness::{Load, Worker, violation};
use crate::order_client::OrderClient;
use crate::{ClientRecord, Kill, KillTiming, Ledger, Plan, Report, Target};

const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// How long clients may make no progress while the service runs.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the service is idle before a burst, so that it has written everything.
const IDLE_TIME: Duration = Duration::from_millis(250);
/// How long to wait until a restarted node receives a snapshot. It gets none if it can catch up from the log.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);

/// The progress of a crash test.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Progress {
    /// The number of acknowledged orders.
    pub acknowledged: usize,
    /// The number of kills.
    pub kills: usize,
    /// All orders are placed, and are being read back.
    pub is_auditing: bool,
}

/// Executes `plan` on `servers`, which must be ready, and reads all acknowledged orders back from each
/// of them. Calls `on_progress` regularly.
///
/// # Errors
/// When the plan cannot be executed, for instance because the service does not start again.
///
/// # Cancel safety
/// Dropping the future stops the clients; the service keeps running.
pub async fn run(
    servers: &mut Servers,
    plan: &Plan,
    on_progress: impl FnMut(Progress),
) -> Result<(Arc<Ledger>, Report)> {
    let counters = Arc::new(Counters::default());
    let addresses = servers.addresses();
    let (_, first_term) = servers.leader().await?;
    let mut rng = fastrand::Rng::with_seed(plan.seed);
    // Not from the seed: the data may contain the orders of an earlier run with the same seed.
    let run_id = fastrand::u32(..);
    let load = Load::start(&addresses, plan.clients, |Worker { number, client, gate }| {
        let record =
            ClientRecord { customer: format!("{run_id:08x}-{number}"), orders: Vec::new() };
        let counters = Arc::clone(&counters);
        let client = OrderClient { http: client, rng: rng.fork(), counters, record };
        async move { Ok(client.run(&gate).await) }
    });
    let last_startup = Duration::ZERO;
    let mut test =
        CrashTest { servers, load: &load, counters: &counters, on_progress, last_startup };
    for kill in &plan.kills {
        test.execute(*kill).await?;
    }
    test.wait_for_orders(plan.orders).await?;
    test.report_progress(true);
    let ledger = Arc::new(Ledger { clients: load.finish().await? });
    audit_with(&addresses, &ledger, &counters).await?;
    let findings = compare_nodes(servers).await;
    let (_, last_term) = servers.leader().await?;
    let mut report = counters.report.lock().clone();
    report.findings.extend(findings);
    report.elections = last_term - first_term;
    report.longest_outage = counters.outages.lock().longest();
    Ok((ledger, report))
}

struct CrashTest<'a, F> {
    servers: &'a mut Servers,
    load: &'a Load<ClientRecord>,
    counters: &'a Counters,
    on_progress: F,
    last_startup: Duration,
}

impl<F: FnMut(Progress)> CrashTest<'_, F> {
    /// Waits until the kill is due, kills its targets, and restarts them.
    async fn execute(&mut self, kill: Kill) -> Result<()> {
        self.wait_for_orders(self.counters.acknowledged() + kill.orders).await?;
        let mut suspension = None;
        if let KillTiming::InBurst(_) = kill.timing {
            suspension = Some(self.load.suspend().await);
            tokio::time::sleep(IDLE_TIME).await;
        }
        let count = self.servers.all().len();
        let targets: Vec<usize> = match kill.target {
            Target::Leader => vec![self.servers.leader().await?.0],
            Target::Follower => vec![(self.servers.leader().await?.0 + 1) % count],
            Target::All => (0..count).collect(),
        };
        drop(suspension);
        if let KillTiming::InBurst(after) = kill.timing {
            self.wait_until(|test| test.counters.in_flight() > 0).await?;
            tokio::time::sleep(after).await;
        }
        // A kill without requests in flight tests nothing.
        let under_load = self.wait_until(|test| test.counters.in_flight() > 0).await?;
        self.counters.report.lock().kills_under_load += usize::from(under_load);
        self.kill(&targets)?;
        if let KillTiming::WithDowntime(orders) | KillTiming::DuringCatchUp(orders, _) = kill.timing
        {
            self.wait_for_orders(self.counters.acknowledged() + orders).await?;
        }
        self.spawn(&targets)?;
        match kill.timing {
            KillTiming::DuringStartup(part) => {
                tokio::time::sleep(self.last_startup.mul_f64(part)).await;
                let under_load = self.counters.in_flight() > 0;
                self.counters.report.lock().kills_during_startup += usize::from(under_load);
                self.kill(&targets)?;
                self.spawn(&targets)?;
            }
            KillTiming::DuringCatchUp(_, times) => {
                for _ in 0..times {
                    self.kill_during_catch_up(&targets).await?;
                }
            }
            _ => {}
        }
        for number in targets {
            self.last_startup = self.servers.server_mut(number).wait_until_ready().await?;
        }
        let mut report = self.counters.report.lock();
        report.longest_restart = report.longest_restart.max(self.last_startup);
        drop(report);
        self.report_progress(false);
        Ok(())
    }

    /// Kills and restarts the targets as soon as one of them has received a part of a snapshot.
    async fn kill_during_catch_up(&mut self, targets: &[usize]) -> Result<()> {
        let since = Instant::now();
        self.wait_until(|test| {
            let servers = test.servers.all();
            since.elapsed() > SNAPSHOT_TIMEOUT
                || targets.iter().any(|number| servers[*number].is_installing_snapshot())
        })
        .await?;
        let is_installing = since.elapsed() <= SNAPSHOT_TIMEOUT;
        self.kill(targets)?;
        self.counters.report.lock().kills_during_catch_up += usize::from(is_installing);
        self.spawn(targets)
    }

    fn spawn(&mut self, numbers: &[usize]) -> Result<()> {
        for number in numbers {
            self.servers.server_mut(*number).spawn()?;
        }
        Ok(())
    }

    fn kill(&mut self, targets: &[usize]) -> Result<()> {
        let since = Instant::now();
        self.servers.kill(targets)?;
        self.counters.outages.lock().begin(since, Instant::now());
        self.counters.report.lock().kills += 1;
        self.report_progress(false);
        Ok(())
    }

    async fn wait_for_orders(&mut self, count: usize) -> Result<()> {
        self.wait_until(|test| test.counters.acknowledged() >= count).await.map(drop)
    }

    /// Waits until `condition` holds. Returns false if there is an anomaly first, so that the test ends and reports it.
    async fn wait_until(&mut self, condition: impl Fn(&Self) -> bool) -> Result<bool> {
        let mut seen = self.counters.acknowledged();
        let mut since = Instant::now();
        while !condition(self) {
            if !self.counters.report.lock().findings.is_empty() {
                return Ok(false);
            }
            self.servers.check_running()?;
            let now = self.counters.acknowledged();
            if now != seen {
                seen = now;
                since = Instant::now();
            }
            if since.elapsed() > STALL_TIMEOUT {
                return Err(violation(format!("no order was acknowledged for {STALL_TIMEOUT:?}")));
            }
            self.report_progress(false);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(true)
    }

    fn report_progress(&mut self, is_auditing: bool) {
        let Report { acknowledged, kills, .. } = *self.counters.report.lock();
        (self.on_progress)(Progress { acknowledged, kills, is_auditing });
    }
}
