//! Requests that are repeated until they have an answer.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use catga::host::Backoff;
use catga_cli::client::{Answer, Call, Client};
use tokio::time::sleep;

use super::TIMEOUT;
use crate::shop::partner::Problem;

/// A thousand clients that retry at once would starve the election.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(160));

/// Retries `call` until it is answered. The answer must have the code `rejection`, or be a success if that is `None`.
pub(super) async fn expect(
    client: &mut Client,
    call: &Call,
    rejection: Option<&str>,
) -> Result<Answer> {
    let since = Instant::now();
    let answer = loop {
        let answered = client.send_until_answered(call, TIMEOUT, BACKOFF).await;
        let answer = answered.map_err(|why| anyhow!("{call:?}: {why}"))?.answer;
        // The order may not exist yet.
        if answer.status != 404 || since.elapsed() > TIMEOUT {
            break answer;
        }
        sleep(BACKOFF.delay(2, fastrand::u64(..))).await;
    };
    let is_expected = match rejection {
        Some(code) => answer.json::<Problem>().is_some_and(|problem| problem.code == code),
        None => answer.status.is_success(),
    };
    ensure!(is_expected, "{call:?} got {answer:?} instead of {}", rejection.unwrap_or("a success"));
    Ok(answer)
}
