use std::fmt;
use std::sync::Arc;

use catga_crash_test::{KillTiming, Ledger, Plan, Report, Target, audit, run};
use catga_fleet::{ServerOptions, Servers};
use fastrand::Rng;
use tempfile::TempDir;

use crate::program::PROGRAM;

/// A passed crash test, with the service still running.
pub(crate) struct PassedTest {
    _dir: TempDir,
    servers: Servers,
    ledger: Arc<Ledger>,
    pub(crate) report: Report,
    seed: u64,
}

/// The load and the number of kills of a crash test.
pub(crate) struct CrashTest {
    pub(crate) clients: usize,
    pub(crate) orders: usize,
    pub(crate) kills: usize,
}

impl CrashTest {
    pub(crate) async fn standalone(
        self,
        mut timing: impl FnMut(&mut Rng) -> KillTiming,
    ) -> PassedTest {
        let dir = tempfile::tempdir().expect("a directory");
        let options = vec![ServerOptions::new(PROGRAM, dir.path().join("node1"))];
        self.run(dir, options, |rng| (Target::Leader, timing(rng))).await
    }

    /// Tests three nodes.
    pub(crate) async fn cluster(
        self,
        kill: impl FnMut(&mut Rng) -> (Target, KillTiming),
    ) -> PassedTest {
        let dir = tempfile::tempdir().expect("a directory");
        let options = ServerOptions::cluster(PROGRAM, dir.path());
        let done = self.run(dir, options, kill).await;
        assert!(done.report.replayed_elsewhere > 0, "{done}");
        assert!(done.report.elections > 0, "{done}");
        done
    }

    /// Tests three nodes that keep short logs.
    pub(crate) async fn short_log(
        self,
        kill: impl FnMut(&mut Rng) -> (Target, KillTiming),
    ) -> PassedTest {
        let dir = tempfile::tempdir().expect("a directory");
        let options = ServerOptions::cluster(PROGRAM, dir.path());
        let options = options.into_iter().map(ServerOptions::short_log).collect();
        self.run(dir, options, kill).await
    }

    async fn run(
        self,
        dir: TempDir,
        options: Vec<ServerOptions>,
        kill: impl FnMut(&mut Rng) -> (Target, KillTiming),
    ) -> PassedTest {
        let Self { clients, orders, kills } = self;
        let seed = fastrand::u64(..);
        let mut servers = Servers::start(options).await.expect("the service starts");
        let plan = Plan::spread(clients, orders, kills, seed, kill);
        let (ledger, report) = run(&mut servers, &plan, |_| {})
            .await
            .unwrap_or_else(|error| panic!("seed {seed}: {error}\n{}", logs(&servers)));
        assert!(report.passed(), "seed {seed}: {report}\n{}", logs(&servers));
        assert!(ledger.orders() >= orders && ledger.orders() == report.acknowledged, "{report}");
        assert_eq!(report.kills_under_load, kills, "seed {seed}: {report}");
        assert!(report.unanswered > 0 && report.retried > 0, "seed {seed}: {report}");
        assert!(report.cancelled > 0 && report.replayed_after_kill > 0, "seed {seed}: {report}");
        PassedTest { _dir: dir, servers, ledger, report, seed }
    }
}

impl PassedTest {
    pub(crate) fn installed_snapshots(&self) -> usize {
        let count = |log: String| log.matches("installed a snapshot from another node").count();
        self.servers.all().iter().map(|server| count(server.full_log())).sum()
    }

    /// Shuts the service down gracefully, starts it again, and reads all orders back once more.
    pub(crate) async fn audit_after_restart(mut self) {
        let seed = self.seed;
        self.servers.stop().await.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        self.servers.spawn().expect("the processes start");
        let ready = self.servers.wait_until_ready().await;
        ready.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        let findings = audit(&self.servers.addresses(), &self.ledger).await.expect("an audit");
        assert!(findings.is_empty(), "after a graceful restart, seed {seed}: {findings}");
    }
}

impl fmt::Display for PassedTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}: {}", self.seed, self.report)
    }
}

/// The logs of all processes since they started last.
fn logs(servers: &Servers) -> String {
    let log = |server: &catga_fleet::Server| {
        format!("{}:\n{}", server.options().node, server.log_since_start())
    };
    servers.all().iter().map(log).collect()
}
