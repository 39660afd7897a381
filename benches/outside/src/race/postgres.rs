//! Inserts of keyed orders from pgbench, at a primary of PostgreSQL with two standbys, of which one must confirm.

use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs, thread};

use anyhow::{Context, Result, ensure};
use catga_servers::{POSTGRES, Postgres as Server, Program};
use harness::server::wait_until;
use harness::{Figures, folder};

use super::Case;
use super::load_tool::{latencies, output};
use super::meter::{Answers, Meter};
use crate::customers::{CUSTOMERS, PRODUCTS};
use crate::process::temporary_dir;

const WITH_TOOLS: Program =
    Program { programs: &["postgres", "pgbench", "pg_basebackup", "psql"], ..POSTGRES };

/// Each client has a connection.
const SETTINGS: &[&str] =
    &["fsync=on", "synchronous_standby_names=ANY 1 (*)", "max_connections=300"];

/// pgbench connects within the time of its run, which gets a second more for so many clients.
const CONNECTS_PER_SECOND: usize = 64;

const TABLE: &str = "create table orders (
    id uuid primary key default gen_random_uuid(),
    idempotency_key text not null unique,
    product text not null,
    quantity integer not null,
    customer text not null,
    created_at timestamptz not null default now()
)";

/// The variables of pgbench are numbers, so the server makes the texts.
const SCRIPT: &str = r"
\set high random(1, 9000000000000000000)
\set low random(1, 9000000000000000000)
\set product random(1, :products)
\set quantity random(1, 12)
\set customer random(1, :customers)
insert into orders (idempotency_key, product, quantity, customer)
values (to_hex(:high::bigint) || to_hex(:low::bigint), 'PROD-' || :product, :quantity, 'customer-' || :customer)
returning id, created_at;
";

/// The directory of the installed programs.
pub(super) struct Postgres(PathBuf);

impl Postgres {
    pub(super) fn install() -> Result<Self> {
        // Its servers may run as a user who cannot enter `target`, so they write to the temporary directory.
        let (temporary, results) = (env::temp_dir(), folder()?);
        ensure!(
            fs::metadata(&temporary)?.dev() == fs::metadata(&results)?.dev(),
            "it would write to {}, and the other subjects to another file system: set TMPDIR to a directory on that \
             of {}",
            temporary.display(),
            results.display()
        );
        WITH_TOOLS.install_if_missing().map(Self)
    }

    pub(super) async fn round(&self, case: Case) -> Result<Figures> {
        let case =
            Case { seconds: case.seconds + (case.clients / CONNECTS_PER_SECOND) as u64, ..case };
        let primary = Server::start(SETTINGS)?;
        let (first, second) = (self.standby(&primary)?, self.standby(&primary)?);
        let mut servers = [primary, first, second];
        let ids = servers.iter_mut().map(Server::pid).collect::<Option<_>>();
        let (primary, dir) = (&servers[0], temporary_dir()?);
        self.wait_for_standbys(primary).await?;
        self.ask(primary, TABLE)?;

        let meter = Meter::start(ids.context("a server has ended")?)?;
        let (answers, memory) = thread::scope(|scope| {
            let inserts = scope.spawn(|| self.insert(primary, dir.path(), case));
            // The processes of the connections end with the load, and their memory only grows until then.
            thread::sleep(case.time() - Duration::from_millis(500));
            let memory = meter.shared_memory_mb();
            (inserts.join().expect("running pgbench does not panic"), memory)
        });
        let answers = answers?;
        self.wait_for_standbys(primary).await?;
        let figures = Figures { rss_mb: Some(memory?), ..meter.finish(&answers)? };

        for server in &servers {
            let rows: u64 = self.ask(server, "select count(*) from orders")?.parse()?;
            let acknowledged = answers.acknowledged;
            ensure!(rows == acknowledged, "a server has {rows} rows after {acknowledged} inserts");
        }
        Ok(figures)
    }

    /// Starts a server with a copy of the primary's data.
    fn standby(&self, primary: &Server) -> Result<Server> {
        let mut standby = Server::start(SETTINGS)?;
        standby.stop()?;
        let (data, owner) = (standby.dir().join("data"), fs::metadata(standby.dir())?);
        fs::remove_dir_all(&data)?;
        let mut copy = Command::new(self.0.join("pg_basebackup"));
        copy.args(["--write-recovery-conf", "--checkpoint=fast", "--dbname", &primary.url()]);
        copy.arg("--pgdata").arg(data).current_dir(standby.dir());
        output(copy.uid(owner.uid()).gid(owner.gid()))?;
        standby.resume()?;
        Ok(standby)
    }

    /// Waits until both standbys belong to the quorum, and have applied all that the primary has written so far.
    async fn wait_for_standbys(&self, primary: &Server) -> Result<()> {
        let written = self.ask(primary, "select pg_current_wal_flush_lsn()")?;
        let current = format!(
            "select count(*) from pg_stat_replication where sync_state = 'quorum' and replay_lsn >= '{written}'"
        );
        wait_until(&[], "both standbys have caught up", async || {
            let count = self.ask(primary, &current)?;
            ensure!(count == "2", "{count} have");
            Ok(())
        })
        .await
    }

    /// Runs the clients. pgbench fails if an insert does.
    fn insert(&self, primary: &Server, dir: &Path, case: Case) -> Result<Answers> {
        fs::write(dir.join("script"), SCRIPT)?;
        let mut pgbench = Command::new(self.0.join("pgbench"));
        pgbench.current_dir(dir).args([
            "--no-vacuum",
            "--protocol=prepared",
            "--file=script",
            "--log",
        ]);
        pgbench.arg(format!("--client={}", case.clients)).arg(format!("--time={}", case.seconds));
        pgbench.arg(format!("--define=products={PRODUCTS}"));
        pgbench.arg(format!("--define=customers={CUSTOMERS}"));
        let summary = output(pgbench.arg(primary.url()))?;
        // This rate leaves out the time to connect.
        let rate = summary.lines().find_map(|it| it.strip_prefix("tps = ")?.split(' ').next());
        let rate: f64 =
            rate.with_context(|| format!("pgbench tells no rate: {summary}"))?.parse()?;
        // The name of the log ends with the id of the process.
        let log = fs::read_dir(dir)?.flatten().find(|file| file.file_name() != "script");
        let latency = latencies(&log.context("pgbench has written no log")?.path())?;
        let acknowledged = latency.len();
        Ok(Answers { acknowledged, failed: 0, seconds: acknowledged as f64 / rate, latency })
    }

    fn ask(&self, server: &Server, sql: &str) -> Result<String> {
        let answer = output(Command::new(self.0.join("psql")).args(["-XAtc", sql, &server.url()]))?;
        Ok(answer.trim().to_owned())
    }
}
