//! Requests backups from random nodes during the faults.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use catga_check::{BACKUPS, Backup, Recorder};
use catga_cli::client::{Answer, Call, Client, RequestError};
use catga_crash_test::harness::{as_operator, describe};
use fastrand::Rng;
use hyper::StatusCode;
use serde::Deserialize;

use crate::cluster::Cluster;

/// Requests backups until the deadline, and records and returns them.
///
/// # Errors
/// If a backup cannot be recorded.
pub(crate) async fn request_until(
    cluster: &Cluster,
    until: Instant,
    recorder: &Recorder,
    run: &Path,
    mut rng: Rng,
) -> Result<Vec<Backup>> {
    let path = run.join(BACKUPS);
    let file = OpenOptions::new().append(true).create_new(true).open(&path);
    let mut file = file.with_context(|| format!("make {}", path.display()))?;
    let mut asked = Vec::new();
    loop {
        let pause = Duration::from_millis(rng.u64(1_000..8_000));
        let node = rng.usize(..cluster.len());
        if Instant::now() + pause >= until {
            return Ok(asked);
        }
        tokio::time::sleep(pause).await;
        let backup = back_up(cluster, node, recorder).await;
        writeln!(file, "{}", serde_json::to_string(&backup)?).context("write down a backup")?;
        asked.push(backup);
    }
}

/// Requests a backup. A node that is unreachable or unavailable may be under a fault; any other
/// error is a failure.
async fn back_up(cluster: &Cluster, node: usize, recorder: &Recorder) -> Backup {
    let from = recorder.now();
    let answer = request(cluster, node).await;
    let to = recorder.now();
    let number = backup_number(&answer);
    let said = answer.as_ref().map_or_else(ToString::to_string, describe);
    if let (None, Ok(answer)) = (number, &answer)
        && !is_excused(answer)
    {
        cluster.report_failure(format!("node{} did not make a backup: {said}", node + 1));
    }
    Backup { number, node: u32::try_from(node).unwrap_or(u32::MAX), from, to, said }
}

/// Requests a backup with the operators' token.
pub(crate) async fn request(cluster: &Cluster, node: usize) -> Result<Answer, RequestError> {
    let call = as_operator(Call::post("/cluster/backup", &()));
    Client::new(vec![cluster.addresses()[node]]).send(&call).await
}

/// Returns the number of the backup in a successful answer.
fn backup_number(answer: &Result<Answer, RequestError>) -> Option<u64> {
    #[derive(Deserialize)]
    struct Made {
        number: u64,
    }
    let answer = answer.as_ref().ok().filter(|answer| answer.status == StatusCode::CREATED)?;
    answer.json().map(|Made { number }| number)
}

/// Returns true if faults explain the error: the node has no quorum, has no space, is shutting down, or is still
/// writing an earlier backup whose request timed out.
fn is_excused(answer: &Answer) -> bool {
    let is_in_use = || String::from_utf8_lossy(&answer.body).contains("are in use");
    answer.is_retryable() || (answer.status == StatusCode::CONFLICT && is_in_use())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mock_node::mock_node;

    /// Returns the result of a backup with this answer, and the number of reported failures.
    async fn back_up_with(status: StatusCode, body: &'static str) -> (Backup, usize) {
        let node = mock_node(move || (status, body.to_owned())).await;
        let cluster = Cluster::of(Vec::new(), vec![node]);
        let dir = tempfile::tempdir().expect("a directory");
        let recorder = Recorder::create(&dir.path().join("history")).expect("a history");
        let backup = back_up(&cluster, 0, &recorder).await;
        (backup, cluster.failures().len())
    }

    #[tokio::test]
    async fn backup_error_is_a_failure_unless_faults_explain_it() {
        let (backup, failures) = back_up_with(StatusCode::CREATED, r#"{"number": 7}"#).await;
        assert_eq!((backup.number, failures), (Some(7), 0), "{backup:?}");
        assert!(backup.from < backup.to, "{backup:?}");
        for (status, body, failures) in [
            (StatusCode::SERVICE_UNAVAILABLE, "no leader", 0),
            (StatusCode::INSUFFICIENT_STORAGE, "no room", 0),
            (StatusCode::CONFLICT, "the backups in b are in use", 0),
            (StatusCode::CONFLICT, "the backups in b are of cluster c", 1),
            (StatusCode::INTERNAL_SERVER_ERROR, "it is corrupt", 1),
            (StatusCode::CREATED, "nothing to be read", 1),
        ] {
            let (backup, found) = back_up_with(status, body).await;
            assert_eq!((backup.number, found), (None, failures), "{backup:?}");
        }
    }
}
