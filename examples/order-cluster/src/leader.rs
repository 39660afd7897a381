//! Finds the leader among the processes on this machine.

use std::time::Duration;

use catga::host::read_text;
use catga_cli::client::{Call, Client};
use catga_cli::{Status, TOKEN_FILE};
use catga_fleet::{Server, ServerError, Servers};
use tokio::time::{sleep, timeout};

use crate::settings::Settings;

/// How long nodes with callers are asked for their leader.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the index of the leader; none if the nodes do not show their status to this process.
///
/// # Errors
/// When nodes without callers have no leader in time.
pub(crate) async fn find(
    servers: &Servers,
    settings: &Settings,
) -> Result<Option<usize>, ServerError> {
    // The certificate need not be for `localhost`.
    if settings.has_https() {
        return Ok(None);
    }
    if !settings.has_callers() {
        return servers.leader().await.map(|(leader, _)| Some(leader));
    }
    let search = async {
        loop {
            for (index, server) in servers.all().iter().enumerate() {
                if status(server, settings).await.is_some_and(|status| status.is_leader) {
                    return index;
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    Ok(timeout(SEARCH_TIMEOUT, search).await.ok())
}

/// Requests the status with the admin token of the settings, or with the one that the node has created.
async fn status(server: &Server, settings: &Settings) -> Option<Status> {
    let token = settings.variables().secret("ADMIN_TOKEN").ok()?;
    let token = token.or_else(|| read_text(&server.options().dir.join(TOKEN_FILE)).ok())?;
    let call =
        Call::get("/cluster/status").header("authorization", format!("Bearer {}", token.trim()));
    Client::new(vec![server.address()]).timeout(REQUEST_TIMEOUT).send(&call).await.ok()?.json()
}
