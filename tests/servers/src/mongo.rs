//! Private servers of MongoDB: one process, and a replica set of them.

mod set;
mod wire;

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use rustix::process::Signal;
use tempfile::TempDir;

pub use self::set::MongoSet;
use crate::process::Process;
use crate::{MONGODB, Port};

/// The smallest cache that MongoDB accepts, and no files that only its support needs.
const ARGUMENTS: &str = "--bind_ip 127.0.0.1 --nounixsocket --dbpath . --wiredTigerCacheSizeGB 0.25 \
                         --setParameter diagnosticDataCollectionEnabled=false";

/// A private `mongod` in a temporary directory, on a free port of 127.0.0.1. It is stopped on drop.
///
/// A journal needs a [`MongoSet`].
#[derive(Debug)]
pub struct Mongo {
    /// Declared first, so that the process ends before its directory is removed.
    process: Option<Process>,
    name: String,
    program: PathBuf,
    port: Port,
    arguments: Vec<String>,
    dir: TempDir,
}

impl Mongo {
    /// Starts a server without a replica set.
    ///
    /// # Errors
    /// When MongoDB is not installed or does not start. The error has its log.
    pub fn standalone() -> Result<Self> {
        let mut server = Self::new("mongo".to_owned(), &[])?;
        server.restart()?;
        Ok(server)
    }

    fn new(name: String, arguments: &[&str]) -> Result<Self> {
        let program = MONGODB.directory()?.join("mongod");
        let dir = tempfile::Builder::new().prefix("catga-mongodb-").tempdir()?;
        let arguments = arguments.iter().map(|&argument| argument.to_owned()).collect();
        Ok(Self { process: None, name, program, port: Port::reserve()?, arguments, dir })
    }

    /// The name of the server, such as `mongo1`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The host and the port. They stay the same after a restart.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port.number())
    }

    /// The URL of this server alone.
    pub fn url(&self) -> String {
        format!("mongodb://{}", self.address())
    }

    /// The id of the process, if it runs.
    pub fn pid(&mut self) -> Option<u32> {
        self.process.as_mut()?.id()
    }

    /// Starts the server again, with the same port and data. A running process is killed first.
    ///
    /// # Errors
    /// When it does not start.
    pub fn restart(&mut self) -> Result<()> {
        self.spawn()?;
        self.wait_until_listening()
    }

    /// As [`restart`](Self::restart), but this time without its replica set, as for maintenance.
    ///
    /// # Errors
    /// When it does not start.
    pub fn restart_standalone(&mut self) -> Result<()> {
        let arguments = std::mem::take(&mut self.arguments);
        let started = self.restart();
        self.arguments = arguments;
        started
    }

    fn spawn(&mut self) -> Result<()> {
        self.kill()?;
        let mut server = Command::new(&self.program);
        server.args(ARGUMENTS.split_whitespace()).args(&self.arguments);
        server.arg("--port").arg(self.port.number().to_string());
        let log = File::create(self.log())?;
        self.process = Some(Process::start(&server, self.dir.path(), log, None)?);
        Ok(())
    }

    fn wait_until_listening(&mut self) -> Result<()> {
        let log = self.log();
        let ready =
            || fs::read_to_string(&log).ok()?.contains("Waiting for connections").then_some(());
        self.process()?.wait_until("MongoDB", &log, ready)
    }

    /// Kills the server (SIGKILL), and waits until it has ended.
    ///
    /// # Errors
    /// When waiting for the process fails.
    pub fn kill(&mut self) -> Result<()> {
        self.process.take().map_or(Ok(()), |process| process.end(Signal::KILL))
    }

    /// Suspends the server (SIGSTOP). Its connections stay open.
    ///
    /// # Errors
    /// When it does not run.
    pub fn pause(&mut self) -> Result<()> {
        self.process()?.signal(Signal::STOP)
    }

    /// Resumes a suspended server (SIGCONT).
    ///
    /// # Errors
    /// When it does not run.
    pub fn unpause(&mut self) -> Result<()> {
        self.process()?.signal(Signal::CONT)
    }

    fn process(&mut self) -> Result<&mut Process> {
        self.process.as_mut().context("the server does not run")
    }

    fn log(&self) -> PathBuf {
        self.dir.path().join("log")
    }
}
