//! Sends numbered commands without retries, and keeps each with its response.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use catga_cli::client::{Answer, Call};
use parking_lot::Mutex;
use tokio::sync::RwLockWriteGuard;

use super::{Load, Patience, Worker};

/// Also for one request, which may wait for a node that is paused.
const PATIENCE: Patience = Patience::secs(60);

/// The only attempt to send a command.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// Identifies the command. The first is 1.
    pub number: usize,
    /// When it was sent.
    pub sent: Instant,
    /// When it got its response, or failed.
    pub ended: Instant,
    /// The response, or why there is none.
    pub response: Result<Answer, String>,
}

impl Attempt {
    /// Returns the response if it is a success. Without one, the command may or may not have run.
    pub fn acknowledgement(&self) -> Option<&Answer> {
        self.response.as_ref().ok().filter(|answer| answer.status.is_success())
    }
}

/// A [`Load`] that keeps each [`Attempt`].
#[derive(Debug)]
pub struct RecordedLoad {
    load: Load<()>,
    attempts: Arc<Mutex<Vec<Attempt>>>,
}

impl RecordedLoad {
    /// Starts `count` clients. `command` returns the request for a number, and each client waits for `pause` after it.
    pub fn start(
        nodes: &[SocketAddr],
        count: usize,
        pause: Duration,
        command: impl Fn(usize) -> Call + Clone + Send + 'static,
    ) -> Self {
        let attempts = Arc::new(Mutex::new(Vec::new()));
        let numbers = Arc::new(AtomicUsize::new(1));
        let load = Load::start(nodes, count, |Worker { client, gate, .. }| {
            let mut client = client.timeout(PATIENCE.limit());
            let attempts = Arc::clone(&attempts);
            let numbers = Arc::clone(&numbers);
            let command = command.clone();
            async move {
                while let Some(turn) = gate.turn().await {
                    let number = numbers.fetch_add(1, Ordering::Relaxed);
                    let call = command(number);
                    let sent = Instant::now();
                    let response = client.send(&call).await.map_err(|error| error.to_string());
                    attempts.lock().push(Attempt { number, sent, ended: Instant::now(), response });
                    drop(turn);
                    if !pause.is_zero() {
                        tokio::time::sleep(pause).await;
                    }
                }
                Ok(())
            }
        });
        Self { load, attempts }
    }

    /// Waits until `count` commands that are sent from now on have been acknowledged. Returns the last of them.
    ///
    /// # Errors
    /// A violation, if that takes too long.
    pub async fn wait_for(&self, count: usize) -> Result<Attempt> {
        let since = Instant::now();
        let is_new =
            |attempt: &&Attempt| attempt.sent > since && attempt.acknowledgement().is_some();
        let last = async || Ok(self.attempts.lock().iter().filter(is_new).nth(count - 1).cloned());
        PATIENCE.until(&format!("{count} further commands are acknowledged"), last).await
    }

    /// See [`Load::suspend`].
    pub async fn suspend(&self) -> RwLockWriteGuard<'_, ()> {
        self.load.suspend().await
    }

    /// See [`Load::close`].
    pub fn close(&self) {
        self.load.close();
    }

    /// Lets each client finish its request, and returns all attempts.
    ///
    /// # Errors
    /// When a client has panicked.
    pub async fn finish(self) -> Result<Vec<Attempt>> {
        self.load.finish().await?;
        Ok(std::mem::take(&mut *self.attempts.lock()))
    }
}
