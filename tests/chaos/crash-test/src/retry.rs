use std::time::Duration;

use catga::host::Backoff;
use catga_cli::client::{Answered, Call, Client};

use crate::counters::Counters;

/// How long a request is retried before the crash test fails: many times the duration of a restart.
const TIMEOUT: Duration = Duration::from_secs(90);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(20));

/// Retries `call` until a node answers it. After [`TIMEOUT`] it reports an anomaly and returns None.
pub(super) async fn send_until_answered(
    client: &mut Client,
    call: &Call,
    counters: &Counters,
) -> Option<Answered> {
    let _in_flight = counters.begin_request();
    let answered = client.send_until_answered(call, TIMEOUT, BACKOFF).await;
    let answered =
        answered.map_err(|why| counters.report_unexpected(format!("{call:?}: {why}"))).ok()?;
    counters.counts.lock().unanswered += answered.lost as usize;
    Some(answered)
}
