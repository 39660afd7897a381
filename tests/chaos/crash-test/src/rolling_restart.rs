use std::fmt;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use catga_cli::client::{Answer, RequestError};
use catga_fleet::{Server, Servers};
use hyper::StatusCode;
use parking_lot::Mutex;

use crate::harness::{Load, Worker, describe, order_call};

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
) -> Result<RollingRestart> {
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
) -> Result<RollingRestart> {
    restart(servers, clients, 1, |server| server.set_program(program)).await
}

async fn restart(
    servers: &mut Servers,
    clients: usize,
    rounds: usize,
    before_start: impl Fn(&mut Server),
) -> Result<RollingRestart> {
    let addresses = servers.addresses();
    let outcomes = Arc::new(Mutex::new(Outcomes::default()));
    let load = Load::start(&addresses, clients, |worker| {
        place_orders(worker, addresses.len(), Arc::clone(&outcomes))
    });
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
    load.finish().await?;
    let counts = outcomes.lock().counts.clone();
    Ok(RollingRestart { restarts, ..counts })
}

#[derive(Debug, Default)]
struct Outcomes {
    counts: RollingRestart,
    last_answer: Option<Instant>,
}

/// Places orders one after the other. A request goes to the next node only if it was not executed.
async fn place_orders(worker: Worker, nodes: usize, outcomes: Arc<Mutex<Outcomes>>) -> Result<()> {
    let Worker { number, mut client, gate } = worker;
    let customer = format!("roll-{number}");
    let mut placed = 0;
    while gate.is_open() {
        placed += 1;
        let call = order_call(&format!("{customer}-{placed}"), 1, &customer);
        let mut rejections = 0;
        loop {
            let node = client.server();
            let answer = client.send(&call).await;
            if outcomes.lock().record(node, answer) {
                break;
            }
            rejections += 1;
            if rejections % nodes == 0 {
                // No node accepts requests, for instance while leadership moves.
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
    Ok(())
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
            Ok(answer) => Some(format!("{node}: {}", describe(&answer))),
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
