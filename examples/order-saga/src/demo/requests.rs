//! Requests that are repeated until they have an answer.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use catga_cli::client::{Answer, Call, Client};
use tokio::time::sleep;

use super::TIMEOUT;
use crate::shop::partner::Problem;

/// The saga has not answered yet, the order does not exist yet, or the node is busy.
const NOT_YET: [u16; 3] = [202, 404, 429];

/// Retries `call` until it is answered. The answer must have the code `rejection`, or be a success if that is `None`.
pub(super) async fn expect(
    client: &mut Client,
    call: &Call,
    rejection: Option<&str>,
) -> Result<Answer> {
    let (since, mut pause_ms) = (Instant::now(), 20);
    let is_final =
        |answer: &Answer| !answer.is_retryable() && !NOT_YET.contains(&answer.status.as_u16());
    let answer = loop {
        match client.send(call).await {
            Ok(answer) if is_final(&answer) => break answer,
            last => ensure!(
                since.elapsed() < TIMEOUT,
                "{call:?} has no answer after {TIMEOUT:?}: {last:?}"
            ),
        }
        // A thousand clients that retry at once would starve the election.
        sleep(Duration::from_millis(fastrand::u64(pause_ms / 2..=pause_ms))).await;
        pause_ms = (2 * pause_ms).min(160);
    };
    let is_expected = match rejection {
        Some(code) => answer.json::<Problem>().is_some_and(|problem| problem.code == code),
        None => answer.status.is_success(),
    };
    ensure!(is_expected, "{call:?} got {answer:?} instead of {}", rejection.unwrap_or("a success"));
    Ok(answer)
}
