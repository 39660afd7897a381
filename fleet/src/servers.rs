//! Starts the processes of a cluster, and finds their leader.

use std::fs::{File, TryLockError};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::server::{POLL_INTERVAL, TIMEOUT, free_port};
use super::{Server, ServerError, ServerOptions, Status};

/// How many ports are tried if other programs take them.
const PORT_ATTEMPTS: usize = 8;

/// How long the remaining servers may take to become ready after one has exited.
const REST_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a process that is exiting may take to unlock its data directory.
const UNLOCK_TIMEOUT: Duration = Duration::from_millis(500);

/// The processes of one service: a single node, or the members of a cluster.
#[derive(Debug)]
pub struct Servers(Vec<Server>);

impl Servers {
    /// Creates servers on consecutive ports from `first` on, without starting them. Several servers are
    /// the members of one cluster.
    ///
    /// # Panics
    /// If a port would exceed 65535.
    pub fn new(options: Vec<ServerOptions>, first: u16) -> Self {
        let is_standalone = options.len() == 1;
        let port = |number: usize| {
            let port = u16::try_from(number).ok().and_then(|number| first.checked_add(number));
            port.expect("ports end at 65535")
        };
        let members: Arc<[SocketAddr]> = options
            .iter()
            .enumerate()
            .map(|(number, options)| (options.host, port(number)).into())
            .collect();
        let server = |(number, options): (usize, ServerOptions)| {
            if is_standalone {
                Server::standalone(options, port(number))
            } else {
                Server::member(options, port(number), Arc::clone(&members))
            }
        };
        Self(options.into_iter().enumerate().map(server).collect())
    }

    /// Starts servers on free ports, and waits until all are ready.
    ///
    /// # Errors
    /// When a process cannot be started, or exits on its own.
    ///
    /// # Cancel safety
    /// Dropping the future kills the processes.
    pub async fn start(options: Vec<ServerOptions>) -> Result<Self, ServerError> {
        let mut attempts = PORT_ATTEMPTS;
        loop {
            let mut servers = Self::new(options.clone(), free_port(options.len()));
            servers.spawn()?;
            attempts -= 1;
            match servers.wait_until_ready().await {
                // Another program took a port after it was found free.
                Err(error) if attempts > 0 && error.is_port_taken() => {}
                Err(error) => return Err(error),
                Ok(()) => return Ok(servers),
            }
        }
    }

    /// Groups existing servers of one service.
    pub fn from_vec(servers: Vec<Server>) -> Self {
        Self(servers)
    }

    /// Returns the individual servers.
    pub fn into_vec(self) -> Vec<Server> {
        self.0
    }

    /// Returns the addresses that the servers listen on.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.0.iter().map(Server::address).collect()
    }

    /// Returns all servers.
    pub fn all(&self) -> &[Server] {
        &self.0
    }

    /// Returns all servers, to kill or restart them.
    pub fn all_mut(&mut self) -> &mut [Server] {
        &mut self.0
    }

    /// Returns the server at `index`.
    ///
    /// # Panics
    /// If the index is out of bounds.
    pub fn server_mut(&mut self, index: usize) -> &mut Server {
        &mut self.0[index]
    }

    /// Returns the data directories of these servers that stay locked for half a second.
    ///
    /// # Cancel safety
    /// Nothing is lost.
    pub async fn dirs_in_use(&self) -> Vec<PathBuf> {
        let is_locked = |dir: &Path| {
            File::open(dir.join("lock"))
                .is_ok_and(|lock| matches!(lock.try_lock(), Err(TryLockError::WouldBlock)))
        };
        let mut dirs: Vec<_> = self.0.iter().map(|server| server.options().dir.clone()).collect();
        let since = Instant::now();
        loop {
            dirs.retain(|dir| is_locked(dir.as_path()));
            if dirs.is_empty() || since.elapsed() >= UNLOCK_TIMEOUT {
                return dirs;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts all processes without waiting until they are ready.
    ///
    /// # Errors
    /// When a process cannot be started.
    pub fn spawn(&mut self) -> Result<(), ServerError> {
        self.0.iter_mut().try_for_each(Server::spawn)
    }

    /// Waits until all servers are ready.
    ///
    /// # Errors
    /// When a process exits, or is not ready in time.
    ///
    /// # Cancel safety
    /// Cancel-safe.
    pub async fn wait_until_ready(&mut self) -> Result<(), ServerError> {
        let since = Instant::now();
        loop {
            let mut pending = None;
            for (index, server) in self.0.iter_mut().enumerate() {
                if !server.is_ready().await? {
                    pending = Some(index);
                }
            }
            let Some(pending) = pending else { return Ok(()) };
            self.0[pending].check_timeout(since, "become ready")?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits like [`wait_until_ready`](Self::wait_until_ready), but tolerates the exit of a minority of the processes.
    /// Returns the error of each exit.
    ///
    /// # Errors
    /// The first exit, if the other servers are not ready soon after it: a new cluster needs all members to bootstrap.
    /// Also when the servers are not ready in time.
    ///
    /// # Cancel safety
    /// Cancel-safe.
    pub async fn wait_until_rest_is_ready(&mut self) -> Result<Vec<ServerError>, ServerError> {
        let since = Instant::now();
        let mut last_exit = Instant::now();
        let mut exited = Vec::new();
        loop {
            let mut pending = None;
            for (index, server) in self.0.iter_mut().enumerate() {
                match server.is_ready().await {
                    Err(why @ ServerError::Exited { .. }) => {
                        // Reaps the process, so that it is not reported again.
                        server.kill()?;
                        exited.push(why);
                        last_exit = Instant::now();
                    }
                    Ok(false) if server.pid().is_some() => pending = Some(index),
                    checked => drop(checked?),
                }
            }
            let Some(pending) = pending else { return Ok(exited) };
            if exited.len() * 2 >= self.0.len() {
                return Ok(exited);
            }
            if !exited.is_empty() && last_exit.elapsed() > REST_TIMEOUT {
                return Err(exited.swap_remove(0));
            }
            self.0[pending].check_timeout(since, "become ready")?;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks that no process has exited.
    ///
    /// # Errors
    /// When a process has exited.
    pub fn check_running(&mut self) -> Result<(), ServerError> {
        self.0.iter_mut().try_for_each(Server::check_running)
    }

    /// Returns the status of each server that responds, with its index.
    ///
    /// # Cancel safety
    /// Cancel-safe.
    pub async fn statuses(&self) -> Vec<(usize, Status)> {
        let mut statuses = Vec::new();
        for (index, server) in self.0.iter().enumerate() {
            statuses.extend(server.status().await.map(|status| (index, status)));
        }
        statuses
    }

    /// Waits until there is a leader. Returns its index and its term.
    ///
    /// # Errors
    /// When there is no leader in time.
    ///
    /// # Cancel safety
    /// Cancel-safe.
    pub async fn leader(&self) -> Result<(usize, u64), ServerError> {
        let since = Instant::now();
        while since.elapsed() < TIMEOUT {
            let statuses = self.statuses().await;
            let leaders = statuses.iter().filter(|(_, status)| status.is_leader);
            // A deposed leader may still claim leadership, with an older term.
            if let Some((index, status)) = leaders.max_by_key(|(_, status)| status.term) {
                return Ok((*index, status.term));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(ServerError::NoLeader { waited: TIMEOUT })
    }

    /// Kills several servers at once, and waits until their processes have exited.
    ///
    /// # Errors
    /// When a process cannot be killed.
    pub fn kill(&mut self, indexes: &[usize]) -> Result<(), ServerError> {
        for index in indexes {
            self.0[*index].begin_kill()?;
        }
        indexes.iter().try_for_each(|index| self.0[*index].kill())
    }

    /// Shuts all servers down (SIGTERM) and waits until they have exited. All get the signal at once, so
    /// that each can finish its requests while the others still run.
    ///
    /// # Errors
    /// When a server does not exit successfully, or in time.
    ///
    /// # Cancel safety
    /// Dropping the future does not interrupt the shutdown.
    pub async fn stop(&mut self) -> Result<(), ServerError> {
        self.0.iter_mut().try_for_each(Server::begin_stop)?;
        let mut stopped = Ok(());
        for server in &mut self.0 {
            stopped = stopped.and(server.wait_until_stopped().await);
        }
        stopped
    }
}
