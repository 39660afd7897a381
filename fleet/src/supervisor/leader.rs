//! Finds the leader among the processes on this machine.

use std::time::Duration;

use catga::Environment;
use catga::host::read_text;
use catga_cli::client::{Call, Client};
use catga_cli::{Status, TOKEN_FILE};
use tokio::time::{sleep, timeout};

use crate::{Server, ServerError, Servers};

/// How the supervisor reads the status of the nodes, to find their leader.
#[derive(Debug)]
pub enum StatusAccess {
    /// Every client may read it.
    Open,
    /// With the `ADMIN_TOKEN` of these variables, or with the token that a node has created.
    Operator(Environment),
    /// The status is not read, for example because the HTTPS certificate may not cover `localhost`.
    Closed,
}

/// How long the nodes are polled for their leader with the admin token.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the index of the leader; none if the nodes do not show their status to this process.
///
/// # Errors
/// When nodes with an open status have no leader in time.
pub(super) async fn find(
    servers: &Servers,
    access: &StatusAccess,
) -> Result<Option<usize>, ServerError> {
    let variables = match access {
        StatusAccess::Open => return servers.leader().await.map(|(leader, _)| Some(leader)),
        StatusAccess::Operator(variables) => variables,
        StatusAccess::Closed => return Ok(None),
    };
    let search = async {
        loop {
            let mut leaders = Vec::new();
            for (index, server) in servers.all().iter().enumerate() {
                let leader = status(server, variables).await.filter(|status| status.is_leader);
                leaders.extend(leader.map(|status| (status.term, index)));
            }
            // A deposed leader may still claim leadership, with an older term.
            if let Some((_, index)) = leaders.into_iter().max() {
                return index;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    Ok(timeout(SEARCH_TIMEOUT, search).await.ok())
}

async fn status(server: &Server, variables: &Environment) -> Option<Status> {
    let call = as_operator(Call::get("/cluster/status"), server, variables)?;
    Client::new(vec![server.address()]).timeout(REQUEST_TIMEOUT).send(&call).await.ok()?.json()
}

/// Adds the admin token of the variables to `call`, or the token that the node has created.
pub(crate) fn as_operator(call: Call, server: &Server, variables: &Environment) -> Option<Call> {
    let token = variables.secret("ADMIN_TOKEN").ok()?;
    let token = token.or_else(|| read_text(&server.options().dir.join(TOKEN_FILE)).ok());
    Some(match token {
        Some(token) => call.header("authorization", format!("Bearer {}", token.trim())),
        None => call,
    })
}
