//! Runs concurrent clients, each in a task of its own.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Error, Result, anyhow};
use catga_cli::client::Client;
use tokio::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::task::JoinSet;

/// Clients that each end with a `T`. Dropping the load aborts them.
#[derive(Debug)]
pub struct Load<T> {
    tasks: JoinSet<Result<T>>,
    gate: Arc<Gate>,
}

/// What one client of a [`Load`] begins with.
#[derive(Debug)]
pub struct Worker {
    /// The first is 0.
    pub number: usize,
    /// It has all nodes. The workers begin at different ones.
    pub client: Client,
    /// Says when to go on.
    pub gate: Arc<Gate>,
}

/// Holds the clients of a [`Load`] back, and ends them.
#[derive(Debug, Default)]
pub struct Gate {
    is_closed: AtomicBool,
    turns: RwLock<()>,
}

impl Gate {
    /// Returns true until the clients must end.
    pub fn is_open(&self) -> bool {
        !self.is_closed.load(Ordering::SeqCst)
    }

    /// Waits while the load is suspended. Returns a guard for one request, or None if the client must end.
    pub async fn turn(&self) -> Option<RwLockReadGuard<'_, ()>> {
        let turn = self.turns.read().await;
        self.is_open().then_some(turn)
    }
}

impl<T: Send + 'static> Load<T> {
    /// Starts `count` clients of `nodes`, each of which runs `work`.
    pub fn start<F>(nodes: &[SocketAddr], count: usize, mut work: impl FnMut(Worker) -> F) -> Self
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let gate = Arc::new(Gate::default());
        let mut tasks = JoinSet::new();
        for number in 0..count {
            let mut servers = nodes.to_vec();
            servers.rotate_left(number % nodes.len());
            let client = Client::new(servers);
            tasks.spawn(work(Worker { number, client, gate: Arc::clone(&gate) }));
        }
        Self { tasks, gate }
    }

    /// Lets each client finish its [turn](Gate::turn). All begin their next one at once when the result is dropped.
    pub async fn suspend(&self) -> RwLockWriteGuard<'_, ()> {
        self.gate.turns.write().await
    }

    /// Checks that no client has failed.
    ///
    /// # Errors
    /// The error of a client.
    pub fn check(&mut self) -> Result<()> {
        self.tasks.try_join_next().map_or(Ok(()), |ended| ended?.map(drop))
    }

    /// Waits until a client fails or ends, and returns why.
    pub async fn failure(&mut self) -> Error {
        match self.tasks.join_next().await {
            Some(Err(panic)) => panic.into(),
            Some(Ok(Err(error))) => error,
            Some(Ok(Ok(_))) | None => anyhow!("a client has ended before the load"),
        }
    }

    /// Tells the clients to end after their current requests, without waiting for them.
    pub fn close(&self) {
        self.gate.is_closed.store(true, Ordering::SeqCst);
    }

    /// Lets each client finish its request, and returns their results.
    ///
    /// # Errors
    /// The error of a client.
    pub async fn finish(mut self) -> Result<Vec<T>> {
        self.close();
        let mut results = Vec::new();
        while let Some(ended) = self.tasks.join_next().await {
            results.push(ended??);
        }
        Ok(results)
    }
}
