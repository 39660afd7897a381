//! Asks the nodes over HTTP, and waits for them.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::Result;
use catga::host::Backoff;
use catga_cli::client::{Answer, Answered, Call, Client};
use serde::de::DeserializeOwned;

use super::{OPERATOR_TOKEN, violation};

/// How long the nodes may take for something that must happen. To take longer is a [`Violation`](super::Violation).
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    limit: Duration,
    /// The longest pause between two attempts.
    interval: Duration,
}

impl Patience {
    /// Tries every 100 ms, for `limit` seconds.
    pub const fn secs(limit: u64) -> Self {
        Self { limit: Duration::from_secs(limit), interval: Duration::from_millis(100) }
    }

    /// Sets the longest pause between two attempts.
    #[must_use]
    pub const fn every_ms(self, interval: u64) -> Self {
        Self { interval: Duration::from_millis(interval), ..self }
    }

    /// Returns the time limit.
    pub const fn limit(self) -> Duration {
        self.limit
    }

    /// Waits as long as `obstacle` describes one.
    ///
    /// # Errors
    /// That of `obstacle`, or a violation with its last description.
    pub async fn wait_while(
        self,
        mut obstacle: impl AsyncFnMut() -> Result<Option<String>>,
    ) -> Result<()> {
        let since = Instant::now();
        while let Some(what) = obstacle().await? {
            if since.elapsed() > self.limit {
                return Err(violation(format!("after {:?}, {what}", self.limit)));
            }
            tokio::time::sleep(self.interval).await;
        }
        Ok(())
    }

    /// Waits until `find` returns something, which means `what`.
    ///
    /// # Errors
    /// That of `find`, or a violation.
    pub async fn until<T>(
        self,
        what: &str,
        mut find: impl AsyncFnMut() -> Result<Option<T>>,
    ) -> Result<T> {
        let mut found = None;
        self.wait_while(async || {
            found = find().await?;
            Ok(found.is_none().then(|| format!("it is not true that {what}")))
        })
        .await?;
        Ok(found.expect("the wait has ended"))
    }

    /// Sends a read or a command with a key until a node answers it.
    ///
    /// # Errors
    /// A violation, if no node does.
    pub async fn send(self, client: &mut Client, call: &Call) -> Result<Answered> {
        let backoff = Backoff::new(Duration::from_millis(2), self.interval);
        let answered = client.send_until_answered(call, self.limit, backoff).await;
        answered.map_err(|why| violation(format!("{call:?} at {}: {why}", client.server())))
    }

    /// [Sends](Self::send) a call that must succeed, and decodes its reply.
    ///
    /// # Errors
    /// A violation, for any other answer.
    pub async fn read<T: DeserializeOwned>(self, client: &mut Client, call: &Call) -> Result<T> {
        let Answered { answer, server, .. } = self.send(client, call).await?;
        match answer.json() {
            Some(reply) if answer.status.is_success() => Ok(reply),
            _ => Err(violation(format!("{server} answers {call:?} with {}", describe(&answer)))),
        }
    }
}

/// Asks a probe such as `/readyz` once.
///
/// # Errors
/// What the node has answered in place of 200, or why it has not answered within `timeout`.
pub async fn probe(node: SocketAddr, path: &str, timeout: Duration) -> Result<(), String> {
    match Client::new(vec![node]).timeout(timeout).send(&Call::get(path)).await {
        Ok(answer) if answer.status == 200 => Ok(()),
        Ok(answer) => Err(describe(&answer)),
        Err(why) => Err(why.to_string()),
    }
}

/// Adds the [`OPERATOR_TOKEN`] to a request.
pub fn as_operator(call: Call) -> Call {
    call.header("authorization", format!("Bearer {OPERATOR_TOKEN}"))
}

/// Makes a read include each command that any node has acknowledged before it.
pub fn linearizable(call: Call) -> Call {
    call.header("catga-read", "linearizable")
}

/// Returns the status and the body of a response.
pub fn describe(answer: &Answer) -> String {
    format!("{} {}", answer.status, String::from_utf8_lossy(&answer.body))
}
