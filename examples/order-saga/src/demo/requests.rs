//! Repeats a request of the demo until it is answered, and checks the answer.

use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use catga::host::Backoff;
use catga_cli::client::{Answer, Call, Client};
use tokio::time::sleep;

use super::TIMEOUT;
use crate::shop::partner::Problem;

/// The delay between two attempts. Without it, the retries of a thousand clients would starve the election of a leader.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(160));

/// Retries `call` until it is answered. With `rejection`, the answer must be an error with that code. Without it, the
/// answer must be a success.
pub(super) async fn expect(
    client: &mut Client,
    call: &Call,
    rejection: Option<&str>,
) -> Result<Answer> {
    let since = Instant::now();
    let answer = loop {
        let answered = client.send_until_answered(call, TIMEOUT, BACKOFF).await;
        let answer = answered.map_err(|why| anyhow!("{call:?}: {why}"))?.answer;
        // A 404 is retried too, because the saga may not have created the order yet.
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
