use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::counters::Counters;
use catga_cli::client::{Answer, Call, Client, RequestError};

/// How long a request is retried before the crash test fails: many times the duration of a restart.
const TIMEOUT: Duration = Duration::from_secs(90);
/// The delay before the first retry, and before each later retry.
const DELAYS: [Duration; 2] = [Duration::from_millis(2), Duration::from_millis(20)];

/// The answer to a request that may have taken several attempts.
pub(super) struct Response {
    pub(super) answer: Answer,
    /// The node that answered.
    pub(super) node: SocketAddr,
    /// When the successful attempt was sent.
    pub(super) sent: Instant,
    /// The number of failed attempts.
    pub(super) retries: u32,
}

/// Retries `call` until a node answers it. After [`TIMEOUT`] it reports an anomaly and returns None.
pub(super) async fn send_until_answered(
    client: &mut Client,
    call: &Call,
    counters: &Counters,
) -> Option<Response> {
    let _in_flight = counters.begin_request();
    let begun = Instant::now();
    let mut retries = 0;
    loop {
        let (node, sent) = (client.server(), Instant::now());
        let why = match client.send(call).await {
            Ok(answer) if !answer.is_retryable() => {
                return Some(Response { answer, node, sent, retries });
            }
            Ok(answer) => format!("status {}", answer.status),
            Err(why) => {
                if !matches!(why, RequestError::NotConnected(_)) {
                    counters.counts.lock().unanswered += 1;
                }
                why.to_string()
            }
        };
        if begun.elapsed() > TIMEOUT {
            counters.report_unexpected(format!("no node answered {call:?} for {TIMEOUT:?}: {why}"));
            return None;
        }
        tokio::time::sleep(DELAYS[usize::from(retries > 0)]).await;
        retries += 1;
    }
}
