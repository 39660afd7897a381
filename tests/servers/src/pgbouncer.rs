use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use tempfile::TempDir;

use crate::postgres::{PASSWORD, USER};
use crate::process::Process;
use crate::user::User;
use crate::{PGBOUNCER, Port, Postgres};

const START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A private PgBouncer in transaction pooling mode, in front of a [`Postgres`]. It is stopped on drop.
#[derive(Debug)]
pub struct PgBouncer {
    /// Declared first, so that the process ends before its directory is removed.
    process: Process,
    port: Port,
    dir: TempDir,
}

impl PgBouncer {
    /// Starts a pooler in front of `server`.
    ///
    /// # Errors
    /// When PgBouncer is not installed or does not start. The error has its log.
    pub fn start(server: &Postgres) -> Result<Self> {
        let (port, user) = (Port::reserve()?, User::instead_of_root()?);
        let dir = tempfile::Builder::new().prefix("catga-pgbouncer-").tempdir()?;
        // The reset after each transaction exposes any reliance on session state.
        let settings = format!(
            "[databases]\npostgres = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
             listen_port = {}\nunix_socket_dir =\nauth_type = md5\nauth_file = users\n\
             pool_mode = transaction\nserver_reset_query_always = 1\nserver_login_retry = 0\n",
            server.port(),
            port.number()
        );
        fs::write(dir.path().join("pgbouncer.ini"), settings)?;
        fs::write(dir.path().join("users"), format!("\"{USER}\" \"{PASSWORD}\"\n"))?;
        if let Some(user) = user {
            user.own(dir.path())?;
        }
        let mut command = Command::new(PGBOUNCER.directory()?.join("pgbouncer"));
        let log = File::create(dir.path().join("log"))?;
        let process = Process::start(command.arg("pgbouncer.ini"), dir.path(), log, user)?;
        let mut pooler = Self { process, port, dir };
        pooler.wait_until_listening()?;
        Ok(pooler)
    }

    /// The URL of the database, for the superuser.
    pub fn url(&self) -> String {
        format!("postgres://{USER}:{PASSWORD}@127.0.0.1:{}/postgres", self.port.number())
    }

    fn wait_until_listening(&mut self) -> Result<()> {
        let since = Instant::now();
        while TcpStream::connect((Ipv4Addr::LOCALHOST, self.port.number())).is_err() {
            if self.process.ended()?.is_some() || since.elapsed() > START_TIMEOUT {
                bail!(
                    "PgBouncer does not start: {}",
                    fs::read_to_string(self.dir.path().join("log"))?
                );
            }
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }
}
