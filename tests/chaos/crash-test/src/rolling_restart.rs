use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use catga_fleet::{Server, ServerError, Servers};
use hyper::StatusCode;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::ledger::create;
use catga_cli::client::{Answer, Client, RequestError};

/// The time under load before the first restart, between two restarts, and after the last.
const RESTART_INTERVAL: Duration = Duration::from_millis(500);

/// How long a client waits after all nodes have rejected its request.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// What the clients observed during a rolling restart.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RollingRestart {
    /// Restarts of a node, each after a graceful shutdown.
    pub restarts: usize,
    /// Successful requests.
    pub answered: usize,
    /// Attempts that a node certainly did not execute, and that were sent to the next node.
    pub redirected: usize,
    /// The errors of all failed requests.
    pub failed: Vec<String>,
    /// The longest time between two successful answers.
    pub longest_pause: Duration,
}

impl fmt::Display for RollingRestart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} restarts, {} requests answered, {} redirected, {} failed; longest pause {:?}",
            self.restarts,
            self.answered,
            self.redirected,
            self.failed.len(),
            self.longest_pause
        )
    }
}

/// Restarts each of `servers` in turn, `rounds` times, while `clients` place orders at all of them.
/// Clients do not retry a request that a node may have executed.
///
/// # Errors
/// When a node does not shut down gracefully, or does not start again.
///
/// # Cancel safety
/// Dropping the future stops the clients, and may leave a node stopped.
pub async fn rolling_restart(
    servers: &mut Servers,
    clients: usize,
    rounds: usize,
) -> Result<RollingRestart, ServerError> {
    restart(servers, clients, rounds, |_| {}).await
}

/// Like one round of [`rolling_restart`], after which each node runs `program`.
///
/// # Errors
/// As for [`rolling_restart`].
///
/// # Cancel safety
/// As for [`rolling_restart`].
pub async fn rolling_upgrade(
    servers: &mut Servers,
    clients: usize,
    program: &Path,
) -> Result<RollingRestart, ServerError> {
    restart(servers, clients, 1, |server| server.set_program(program)).await
}

async fn restart(
    servers: &mut Servers,
    clients: usize,
    rounds: usize,
    before_start: impl Fn(&mut Server),
) -> Result<RollingRestart, ServerError> {
    let addresses = servers.addresses();
    let load = Arc::new(LoadState::default());
    let mut tasks = JoinSet::new();
    for number in 0..clients {
        let (behind, ahead) = addresses.split_at(number % addresses.len());
        tasks.spawn(place_orders([ahead, behind].concat(), number, Arc::clone(&load)));
    }
    let mut restarts = 0;
    for _ in 0..rounds {
        for number in 0..addresses.len() {
            tokio::time::sleep(RESTART_INTERVAL).await;
            let server = servers.server_mut(number);
            server.stop().await?;
            before_start(server);
            server.spawn()?;
            server.wait_until_ready().await?;
            restarts += 1;
        }
    }
    tokio::time::sleep(RESTART_INTERVAL).await;
    load.finished.store(true, Ordering::Release);
    while tasks.join_next().await.is_some() {}
    let outcomes = load.outcomes.lock();
    Ok(RollingRestart { restarts, ..outcomes.counts.clone() })
}

#[derive(Debug, Default)]
struct LoadState {
    finished: AtomicBool,
    /// Never locked across an await.
    outcomes: Mutex<Outcomes>,
}

#[derive(Debug, Default)]
struct Outcomes {
    counts: RollingRestart,
    last_answer: Option<Instant>,
}

/// Places orders one after the other. A request goes to the next node only if it was not executed.
async fn place_orders(servers: Vec<SocketAddr>, number: usize, load: Arc<LoadState>) {
    let count = servers.len();
    let mut client = Client::new(servers);
    let (customer, mut placed) = (format!("roll-{number}"), 0);
    while !load.finished.load(Ordering::Acquire) {
        placed += 1;
        let call = create(&format!("{customer}-{placed}"), 1, &customer);
        let mut rejections = 0;
        loop {
            let node = client.server();
            let answer = client.send(&call).await;
            if load.outcomes.lock().record(node, answer) {
                break;
            }
            rejections += 1;
            if rejections % count == 0 {
                // No node accepts requests, for instance while leadership moves.
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

impl Outcomes {
    /// Records the outcome of an attempt at `node`. Returns false if the client must try the next node.
    fn record(&mut self, node: SocketAddr, answer: Result<Answer, RequestError>) -> bool {
        let error = match answer {
            Ok(answer) if answer.status == StatusCode::CREATED => {
                self.record_success();
                return true;
            }
            // Both prove that the request was not executed.
            Err(RequestError::NotConnected(_)) => None,
            Ok(answer) if answer.status == StatusCode::SERVICE_UNAVAILABLE => None,
            Ok(answer) => {
                let body = String::from_utf8_lossy(&answer.body).into_owned();
                Some(format!("{node}: {} {body}", answer.status))
            }
            Err(why) => Some(format!("{node}: {why}")),
        };
        self.counts.redirected += usize::from(error.is_none());
        let has_failed = error.is_some();
        self.counts.failed.extend(error);
        has_failed
    }

    fn record_success(&mut self) {
        let now = Instant::now();
        let pause = self.last_answer.replace(now).map_or(Duration::ZERO, |last| now - last);
        self.counts.longest_pause = self.counts.longest_pause.max(pause);
        self.counts.answered += 1;
    }
}
