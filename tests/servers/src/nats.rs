mod cluster;
pub(crate) mod install;
pub(crate) mod python;

use std::fs::{self, OpenOptions};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

pub use self::cluster::NatsCluster;
use crate::Port;
use crate::install::run;
use crate::process::Process;

const START_TIMEOUT: Duration = Duration::from_secs(60);
const MONITOR_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A private NATS server with JetStream, on free ports of 127.0.0.1. It is stopped on drop.
///
/// ```no_run
/// let server = catga_servers::Nats::start("jetstream { sync_interval: always }")?;
/// println!("{}", server.url());
/// # Ok::<_, anyhow::Error>(())
/// ```
#[derive(Debug)]
pub struct Nats {
    /// Declared first, so that the process ends before its directory is removed.
    process: Option<Process>,
    is_paused: bool,
    program: PathBuf,
    name: String,
    port: Port,
    monitor: Port,
    data: PathBuf,
    log: PathBuf,
    /// The length of the log at the last start.
    log_from: usize,
    dir: TempDir,
}

impl Nats {
    /// Starts a server with a temporary directory. `settings` are lines of its configuration file, which override the
    /// defaults.
    ///
    /// # Errors
    /// When NATS is not installed or does not start. The error has its log.
    pub fn start(settings: &str) -> Result<Self> {
        let mut server = Self::create("nats", None, settings)?;
        server.restart()?;
        Ok(server)
    }

    /// Configures a server without starting it. Its data and log are stored in `kept`, if given.
    fn create(name: &str, kept: Option<&Path>, settings: &str) -> Result<Self> {
        let program = install::find()?;
        let dir = tempfile::Builder::new().prefix("catga-nats-").tempdir()?;
        let data = std::path::absolute(kept.unwrap_or(dir.path()).join(name))?;
        fs::create_dir_all(&data).with_context(|| format!("cannot create {}", data.display()))?;
        let (port, monitor) = (Port::reserve()?, Port::reserve()?);
        let configuration = format!(
            "server_name: {name}\nlisten: \"127.0.0.1:{}\"\nhttp: \"127.0.0.1:{}\"\njetstream: true\n{settings}\n",
            port.number(),
            monitor.number()
        );
        fs::write(dir.path().join("nats.conf"), configuration)?;
        let (name, log) = (name.to_owned(), data.with_extension("log"));
        let (process, is_paused, log_from) = (None, false, 0);
        Ok(Self { process, is_paused, program, name, port, monitor, data, log, log_from, dir })
    }

    /// The name of the server.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The URL for clients. It stays the same after a restart.
    pub fn url(&self) -> String {
        format!("nats://127.0.0.1:{}", self.port())
    }

    /// The URL of the monitoring port.
    pub fn monitor_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.monitor.number())
    }

    /// The port for clients.
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// The temporary directory in which the server runs.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The id of the process, if it runs.
    pub fn pid(&mut self) -> Option<u32> {
        self.process.as_mut()?.id()
    }

    /// Starts the server again, with the same ports and data. A running process is killed first.
    ///
    /// # Errors
    /// When it does not start.
    pub fn restart(&mut self) -> Result<()> {
        self.spawn()?;
        self.wait_until_listening()
    }

    /// Kills the server (SIGKILL), and waits until it has ended.
    ///
    /// # Errors
    /// When waiting for the process fails.
    pub fn kill(&mut self) -> Result<()> {
        self.is_paused = false;
        self.process.take().map_or(Ok(()), |process| process.end(Signal::KILL))
    }

    /// Suspends the server (SIGSTOP). Its connections stay open.
    ///
    /// # Errors
    /// When it does not run.
    pub fn pause(&mut self) -> Result<()> {
        self.process.as_mut().context("the server does not run")?.signal(Signal::STOP)?;
        self.is_paused = true;
        Ok(())
    }

    /// Resumes a suspended server (SIGCONT).
    ///
    /// # Errors
    /// When it does not run.
    pub fn unpause(&mut self) -> Result<()> {
        self.is_paused = false;
        self.process.as_mut().context("the server does not run")?.signal(Signal::CONT)
    }

    /// Copies the data of the running server, as a snapshot of its disk would.
    ///
    /// # Errors
    /// When it does not run, or the data cannot be copied.
    pub fn back_up(&mut self) -> Result<()> {
        let _ = fs::remove_dir_all(self.backup());
        self.pause()?;
        let copied = copy(&self.data, &self.backup());
        self.unpause()?;
        copied
    }

    /// Kills the server, and starts it with the data of the last [`back_up`](Self::back_up).
    ///
    /// # Errors
    /// When there is no backup, or the server does not start.
    pub fn roll_back(&mut self) -> Result<()> {
        ensure!(self.backup().exists(), "{} has no backup", self.name);
        self.kill()?;
        fs::remove_dir_all(&self.data)?;
        copy(&self.backup(), &self.data)?;
        self.restart()
    }

    /// Returns the server's log since its last start.
    ///
    /// # Errors
    /// When it was never started.
    pub fn log_text(&self) -> Result<String> {
        let log = fs::read(&self.log)?;
        Ok(String::from_utf8_lossy(log.get(self.log_from..).unwrap_or_default()).into_owned())
    }

    /// The number of messages that clients have published since the server's last start.
    ///
    /// # Errors
    /// When the server does not answer.
    pub fn messages(&self) -> Result<u64> {
        let count = self.monitored("/varz").and_then(|it| it["in_msgs"].as_u64());
        count.context("the monitoring port of NATS does not answer")
    }

    fn backup(&self) -> PathBuf {
        self.dir().join("backup")
    }

    fn spawn(&mut self) -> Result<()> {
        self.kill()?;
        let log = OpenOptions::new().create(true).append(true).open(&self.log)?;
        self.log_from = usize::try_from(log.metadata()?.len())?;
        let mut server = Command::new(&self.program);
        server.args(["--config", "nats.conf", "--store_dir"]).arg(&self.data);
        self.process = Some(Process::start(&server, self.dir(), log, None)?);
        Ok(())
    }

    fn wait_until_listening(&mut self) -> Result<()> {
        let since = Instant::now();
        while !self.log_text()?.contains("Server is ready") {
            if self.pid().is_none() || since.elapsed() > START_TIMEOUT {
                bail!("NATS does not start: {}", self.log_text()?);
            }
            sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// The state of JetStream and its streams, from the monitoring port. None if the server does not answer.
    fn jetstream(&self) -> Option<Value> {
        self.monitored("/jsz?streams=true")
    }

    fn monitored(&self, path: &str) -> Option<Value> {
        if self.is_paused || self.process.is_none() {
            return None;
        }
        let mut socket = TcpStream::connect((Ipv4Addr::LOCALHOST, self.monitor.number())).ok()?;
        socket.set_read_timeout(Some(MONITOR_TIMEOUT)).ok()?;
        socket.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
        let mut response = String::new();
        socket.read_to_string(&mut response).ok()?;
        serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()
    }
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    run(Command::new("cp").arg("-R").arg(from).arg(to))
}
