use std::time::{Duration, Instant};

use catga_fleet::Servers;

use crate::anomalies::{Anomaly, Findings};

/// How long idle nodes may take until all have applied the same effects.
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits until all nodes have applied the same effects, and compares the hashes of their journals. No
/// client may send commands meanwhile.
///
/// # Cancel safety
/// Cancel-safe.
pub async fn compare_nodes(servers: &Servers) -> Findings {
    let mut findings = Findings::default();
    let since = Instant::now();
    loop {
        let journals: Vec<_> =
            servers.statuses().await.into_iter().map(|(_, status)| status.journal).collect();
        let is_complete = journals.len() == servers.all().len();
        if is_complete && journals.iter().all(|journal| journal.position == journals[0].position) {
            if journals.iter().any(|journal| journal.hash != journals[0].hash) {
                findings.add(Anomaly::Mismatch, format!("the journals differ: {journals:?}"));
            }
            return findings;
        }
        if since.elapsed() > TIMEOUT {
            let what = format!("the journals are not at the same position: {journals:?}");
            findings.add(Anomaly::Unexpected, what);
            return findings;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
