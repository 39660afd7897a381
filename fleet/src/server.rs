//! Starts, watches and stops one process of the service.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use catga::Environment;
use catga::host::read_text;
use hyper::StatusCode;
use rustix::process::{Pid, Signal, kill_process};

use super::{ServerError, ServerOptions, Servers, Status, log};
use catga_cli::TOKEN_FILE;
use catga_cli::client::{Call, Client};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long a process may take to become ready, or to shut down.
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

/// A process of the service. It is killed when this is dropped, and exits when its parent is killed.
#[derive(Debug)]
pub struct Server {
    options: ServerOptions,
    port: u16,
    /// The addresses of all members, if it belongs to a cluster.
    members: Option<Arc<[SocketAddr]>>,
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    child: Child,
    since: Instant,
    /// The length of the log when the process started.
    log_from: u64,
}

impl Server {
    /// Creates a server without a cluster on `port`, without starting it.
    pub fn standalone(options: ServerOptions, port: u16) -> Self {
        Self { options, port, members: None, running: None }
    }

    /// Creates a server on `port` for a cluster with `members`, without starting it.
    pub fn member(
        options: ServerOptions,
        port: u16,
        members: impl Into<Arc<[SocketAddr]>>,
    ) -> Self {
        Self { options, port, members: Some(members.into()), running: None }
    }

    /// Starts a server without a cluster on a free port, and waits until it is ready.
    ///
    /// # Errors
    /// When the process cannot be started, or exits on its own.
    ///
    /// # Cancel safety
    /// Dropping the future kills the process.
    pub async fn start(options: ServerOptions) -> Result<Self, ServerError> {
        Ok(Servers::start(vec![options]).await?.into_vec().remove(0))
    }

    /// Returns the address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        (self.options.host, self.port).into()
    }

    /// Returns the options that the process is started with.
    pub fn options(&self) -> &ServerOptions {
        &self.options
    }

    /// Sets the program for the next start.
    pub fn set_program(&mut self, program: impl Into<PathBuf>) {
        self.options.program = program.into();
    }

    /// Sets the [launcher](ServerOptions::launcher) for the next start.
    pub fn set_launcher(&mut self, launcher: impl IntoIterator<Item = impl Into<OsString>>) {
        self.options.launcher = launcher.into_iter().map(Into::into).collect();
    }

    /// Starts the process without waiting until it is ready. A running process is killed first.
    ///
    /// # Errors
    /// When the process cannot be started.
    pub fn spawn(&mut self) -> Result<(), ServerError> {
        self.kill()?;
        let opened = log::open(&self.options.log);
        let (log, log_from) = opened.map_err(|e| self.log_error("open", e))?;
        let mut command = self.command();
        // The process exits when this pipe closes.
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
        // In a process group of its own, it does not receive the parent's Ctrl-C.
        command.process_group(0);
        let child = command.spawn().map_err(|e| self.process_error("start", e))?;
        self.running = Some(Running { child, since: Instant::now(), log_from });
        Ok(())
    }

    fn command(&self) -> Command {
        let options = &self.options;
        let program = options.program.as_os_str();
        let mut words = options.launcher.iter().map(OsString::as_os_str).chain([program]);
        let mut command = Command::new(words.next().unwrap_or(program));
        command.args(words);
        command.env_remove("BIND").env_remove("CLUSTER_MEMBERS");
        // After a `--` in the arguments, the options below would be parsed as values.
        let arguments = options.arguments.as_deref().unwrap_or_default();
        let end = arguments.iter().position(|argument| argument == "--").unwrap_or(arguments.len());
        match (&options.arguments, &self.members) {
            (Some(_), _) => command.args(&arguments[..end]),
            (None, None) => command.args(["--nodes", "1"]),
            (None, Some(members)) => {
                let count = members.len();
                let first = members[0].port();
                command.args(["--nodes", &count.to_string(), "--port", &first.to_string()])
            }
        };
        command
            .arg("--with-parent")
            .args(options.short_log.then_some("--short-log"))
            .args(options.join.then_some("--join"))
            .args(options.tls.iter().flat_map(|dir| [OsStr::new("--tls"), dir.as_os_str()]))
            .args(&arguments[end..]);
        let is_localhost = |host: IpAddr| host == Ipv4Addr::LOCALHOST;
        if let Some(members) = &self.members
            && !members.iter().map(SocketAddr::ip).chain([options.host]).all(is_localhost)
        {
            let members: Vec<_> = members.iter().map(|member| format!("http://{member}")).collect();
            command.env("CLUSTER_MEMBERS", members.join(","));
            command.env("BIND", options.host.to_string());
        }
        command
            .env("NODE_ID", &options.node)
            .env("PORT", self.port.to_string())
            .env("DATA_DIR", &options.dir);
        if !options.verbose && !Environment::of_process().is_set("RUST_LOG") {
            // Logging each request would take most of the CPU time.
            command.env("RUST_LOG", "warn,catga_journal=info");
        }
        if let Some(members) = &self.members
            && !Environment::of_process().is_set("TOKIO_WORKER_THREADS")
        {
            // The nodes share the cores of this machine.
            let cores = std::thread::available_parallelism().map_or(1, usize::from);
            command.env("TOKIO_WORKER_THREADS", (cores / members.len()).max(1).to_string());
        }
        command.envs(options.variables.iter().map(|(name, value)| (name, value)));
        command
    }

    /// Waits until the process is ready. Returns the time since its start.
    ///
    /// # Errors
    /// When the process exits, or is not ready in time.
    ///
    /// # Cancel safety
    /// Cancel-safe.
    pub async fn wait_until_ready(&mut self) -> Result<Duration, ServerError> {
        let since = self.running.as_ref().map_or_else(Instant::now, |running| running.since);
        while !self.is_ready().await? {
            self.check_timeout(since, "become ready")?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(since.elapsed())
    }

    pub(super) async fn is_ready(&mut self) -> Result<bool, ServerError> {
        self.check_running()?;
        let mut client = Client::new(vec![self.address()]);
        let ready = client.send(&Call::get("/readyz")).await;
        // If the process has exited, another program may have answered on its port.
        self.check_running()?;
        Ok(ready.is_ok_and(|answer| answer.status == StatusCode::OK))
    }

    /// Returns the status of the node and its cluster, or None if it does not respond at once.
    ///
    /// # Cancel safety
    /// Cancel-safe.
    pub async fn status(&self) -> Option<Status> {
        catga_cli::read_status_with_token(self.address(), || self.admin_token()).await
    }

    /// The admin token of the process. A program with callers shows its status only to operators.
    fn admin_token(&self) -> Option<String> {
        let given = self.options.variables.iter().rfind(|(name, _)| *name == "ADMIN_TOKEN");
        let token = match given {
            Some((_, token)) => Some(token.clone()),
            None => Environment::of_process().secret("ADMIN_TOKEN").ok()?,
        };
        let token = token.or_else(|| read_text(&self.options.dir.join(TOKEN_FILE)).ok())?;
        Some(token.trim().to_owned())
    }

    /// Kills the process (SIGKILL) if it runs, and waits until it has exited.
    ///
    /// # Errors
    /// When the process cannot be killed.
    pub fn kill(&mut self) -> Result<(), ServerError> {
        self.begin_kill()?;
        let Some(running) = &mut self.running else { return Ok(()) };
        running.child.wait().map_err(|e| self.process_error("kill", e))?;
        self.running = None;
        Ok(())
    }

    /// Kills the process without waiting until it has exited.
    pub(super) fn begin_kill(&mut self) -> Result<(), ServerError> {
        let Some(running) = &mut self.running else { return Ok(()) };
        running.child.kill().map_err(|e| self.process_error("kill", e))
    }

    /// Suspends the process (SIGSTOP) until [`resume`](Self::resume).
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub fn pause(&mut self) -> Result<(), ServerError> {
        self.signal(Signal::STOP, "pause")
    }

    /// Resumes a suspended process (SIGCONT).
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub fn resume(&mut self) -> Result<(), ServerError> {
        self.signal(Signal::CONT, "resume")
    }

    /// Sends SIGTERM without waiting until the process has exited.
    pub(super) fn begin_stop(&mut self) -> Result<(), ServerError> {
        self.signal(Signal::TERM, "stop")
    }

    fn signal(&mut self, signal: Signal, operation: &'static str) -> Result<(), ServerError> {
        let Some(running) = &mut self.running else { return Ok(()) };
        // After an exit, the system may reuse the process id.
        let sent = match running.child.try_wait() {
            Ok(None) => kill_process(Pid::from_child(&running.child), signal).map_err(Into::into),
            exited => exited.map(drop),
        };
        sent.map_err(|e| self.process_error(operation, e))
    }

    /// Shuts the process down (SIGTERM), and waits until it has exited.
    ///
    /// # Errors
    /// When the process does not exit successfully, or in time.
    ///
    /// # Cancel safety
    /// Dropping the future does not interrupt the shutdown.
    pub async fn stop(&mut self) -> Result<(), ServerError> {
        self.begin_stop()?;
        self.wait_until_stopped().await
    }

    /// Waits until the process has exited successfully.
    pub(super) async fn wait_until_stopped(&mut self) -> Result<(), ServerError> {
        if self.running.is_none() {
            return Ok(());
        }
        let (status, output) = self.wait_until_exited().await?;
        // SIGTERM terminates a process that has not installed its signal handlers yet.
        let by_signal = status.signal() == Some(Signal::TERM.as_raw());
        if status.success() || by_signal { Ok(()) } else { Err(self.exited(status, output)) }
    }

    /// Waits until the process has exited. Returns its status and its log since it started.
    ///
    /// # Errors
    /// When the process does not exit in time.
    ///
    /// # Cancel safety
    /// Cancel-safe.
    pub async fn wait_until_exited(&mut self) -> Result<(ExitStatus, String), ServerError> {
        let since = Instant::now();
        loop {
            match self.check_running() {
                Err(ServerError::Exited { status, output, .. }) => {
                    self.running = None;
                    return Ok((status, output));
                }
                checked => checked?,
            }
            self.check_timeout(since, "end")?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks that the process, if it was started, has not exited.
    ///
    /// # Errors
    /// When the process has exited.
    pub fn check_running(&mut self) -> Result<(), ServerError> {
        let Some(running) = &mut self.running else { return Ok(()) };
        let exited = running.child.try_wait();
        match exited.map_err(|e| self.process_error("check", e))? {
            None => Ok(()),
            Some(status) => Err(self.exited(status, self.log_since_start())),
        }
    }

    /// Returns true if the node has received a part of a snapshot, and not installed it yet.
    pub fn is_installing_snapshot(&self) -> bool {
        let incoming = fs::read_dir(self.options.dir.join("journal/incoming"));
        incoming.is_ok_and(|mut files| files.next().is_some())
    }

    /// Returns the process id if the process was started.
    pub fn pid(&self) -> Option<u32> {
        self.running.as_ref().map(|running| running.child.id())
    }

    /// Moves a long log to a file with the suffix `.1`.
    ///
    /// # Errors
    /// When the log cannot be read or truncated.
    pub fn rotate_log(&mut self) -> Result<(), ServerError> {
        let rotated = log::rotate(&self.options.log);
        if rotated.map_err(|e| self.log_error("rotate", e))?
            && let Some(running) = &mut self.running
        {
            running.log_from = 0;
        }
        Ok(())
    }

    /// Returns the log of all processes of this server.
    pub fn full_log(&self) -> String {
        log::read(&self.options.log, 0)
    }

    /// Returns the log since the process started.
    pub fn log_since_start(&self) -> String {
        let from = self.running.as_ref().map_or(0, |running| running.log_from);
        log::read(&self.options.log, from)
    }

    fn exited(&self, status: ExitStatus, output: String) -> ServerError {
        let node = self.options.label();
        let log = self.options.log.clone();
        ServerError::Exited { node, status, output, log }
    }

    fn process_error(&self, operation: &'static str, source: io::Error) -> ServerError {
        ServerError::Io { path: self.options.program.clone(), operation, source }
    }

    fn log_error(&self, operation: &'static str, source: io::Error) -> ServerError {
        ServerError::Io { path: self.options.log.clone(), operation, source }
    }

    pub(super) fn check_timeout(
        &self,
        since: Instant,
        expected: &'static str,
    ) -> Result<(), ServerError> {
        if since.elapsed() > TIMEOUT {
            let node = self.options.label();
            let log = self.options.log.clone();
            return Err(ServerError::TimedOut { node, expected, waited: TIMEOUT, log });
        }
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // If this fails, the process exits when its standard input closes.
        let _ = self.kill();
    }
}

/// Returns the first of `count` consecutive free ports.
///
/// They are below the ephemeral range: while the service is down, the system could otherwise give its
/// port to a client that tries to connect to it.
pub fn free_port(count: usize) -> u16 {
    let count = u16::try_from(count).unwrap_or(u16::MAX);
    let is_free = |port: u16| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok();
    let are_free = |first: &u16| (*first..*first + count).all(is_free);
    let candidates = std::iter::repeat_with(|| fastrand::u16(10_000..32_000));
    // If none is free, the service reports that its port is taken.
    candidates.take(64).find(are_free).unwrap_or(10_000)
}
