use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::{PASSWORD, Postgres, USER};

/// How long a standby may take to catch up.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long before the crash of the primary the standby receives nothing.
const CUT_OFF: Duration = Duration::from_secs(1);

/// A private PostgreSQL primary with a synchronous standby. They are stopped on drop.
///
/// ```no_run
/// let mut pair = catga_servers::PostgresPair::start(&[])?;
/// println!("{}", pair.url());
/// pair.fail_over(std::time::Duration::from_secs(1))?;
/// # Ok::<_, anyhow::Error>(())
/// ```
#[derive(Debug)]
pub struct PostgresPair {
    /// The server that accepts writes.
    pub primary: Postgres,
    /// The server for which each commit waits.
    pub standby: Postgres,
    /// In the order of the start.
    ports: [u16; 2],
}

impl PostgresPair {
    /// Starts both servers with `settings`, such as `fsync=on`, and waits until the standby is synchronous.
    ///
    /// # Errors
    /// When PostgreSQL is not installed or does not start.
    pub fn start(settings: &[&str]) -> Result<Self> {
        // Without the kept WAL, a standby that was down could not catch up.
        let kept = ["wal_keep_size=256MB", "wal_retrieve_retry_interval=200ms"];
        let settings = [&["synchronous_standby_names=*"], &kept[..], settings].concat();
        let (mut primary, standby) =
            (Postgres::create(&settings)?, Postgres::without_data(&settings)?);
        let ports = [primary.port(), standby.port()];
        primary.resume()?;
        let mut pair = Self { primary, standby, ports };
        pair.copy_primary()?;
        Ok(pair)
    }

    /// The URL with both servers, for the superuser. It stays the same after a failover.
    pub fn url(&self) -> String {
        let hosts = self.ports.map(|port| format!("127.0.0.1:{port}"));
        format!("postgres://{USER}:{PASSWORD}@{}/postgres", hosts.join(","))
    }

    /// Crashes the primary, and promotes the standby after `outage`. The former primary becomes the new standby.
    ///
    /// # Errors
    /// When a server does not run, or does not start.
    pub fn fail_over(&mut self, outage: Duration) -> Result<()> {
        self.crash_primary()?;
        sleep(outage);
        self.promote_standby()
    }

    /// Cuts the standby off for a second, and crashes the primary. So the standby has each commit that has waited for
    /// it, and lacks the last ones that have not.
    ///
    /// # Errors
    /// When a server does not run, or does not start.
    pub fn crash_primary(&mut self) -> Result<()> {
        // A primary that has restarted shows commits that its standby may not have yet.
        self.wait_until_synchronous()?;
        let sql = "select pid from pg_stat_wal_receiver";
        let receiver = self.standby.call("psql", &["-XAtc", sql, &self.standby.url()])?;
        let receiver = receiver.trim().parse().ok().and_then(Pid::from_raw);
        let receiver = receiver.context("the standby has no WAL receiver")?;
        kill_process(receiver, Signal::STOP)?;
        sleep(CUT_OFF);
        let crashed = self.primary.crash();
        // If it went on, it would read what the primary has sent meanwhile.
        kill_process(receiver, Signal::KILL)?;
        crashed?;
        // The standby would restart by itself now, and miss a promotion during that.
        self.standby.resume()
    }

    /// Promotes the standby after [`crash_primary`](Self::crash_primary). The former primary becomes the new standby.
    ///
    /// # Errors
    /// When the standby does not run, or the new one does not start.
    pub fn promote_standby(&mut self) -> Result<()> {
        self.standby.call("pg_ctl", &["promote", "--pgdata", "data", "--wait"])?;
        std::mem::swap(&mut self.primary, &mut self.standby);
        fs::remove_dir_all(self.standby.dir().join("data"))?;
        self.copy_primary()
    }

    /// Starts the standby with a copy of the primary's data.
    fn copy_primary(&mut self) -> Result<()> {
        let from = self.primary.url();
        let options = ["--write-recovery-conf", "--no-sync", "--checkpoint", "fast"];
        let places = ["--dbname", &from, "--pgdata", "data"];
        self.standby.call("pg_basebackup", &[options, places].concat())?;
        self.standby.resume()?;
        self.wait_until_synchronous()
    }

    /// Waits until the standby has all that the primary has written so far.
    fn wait_until_synchronous(&self) -> Result<()> {
        let url = self.primary.url();
        let ask = |sql: &str| self.primary.call("psql", &["-XAtc", sql, &url]);
        let written = ask("select pg_current_wal_flush_lsn()")?;
        let standbys = format!(
            "select count(*) from pg_stat_replication where sync_state = 'sync' and flush_lsn >= '{}'",
            written.trim()
        );
        let since = Instant::now();
        while ask(&standbys)?.trim() != "1" {
            let log = self.standby.log_text()?;
            ensure!(since.elapsed() < STANDBY_TIMEOUT, "the standby does not catch up: {log}");
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}
