//! Checks the cluster after the last fault: it recovers, every node has all orders, and all
//! journals are equal.

use std::collections::{BTreeSet, HashSet};
use std::fs::File;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use catga_check::{Action, History, JOURNAL_PREFIX, Operation, Outcome, Recorder};
use catga_cli::client::Client as Connection;
use catga_crash_test::compare_nodes;
use catga_crash_test::harness::{Patience, probe};
use catga_fleet::{Server, Servers};

use crate::cluster::Cluster;
use crate::requests::{request_for, retry_until_answered};

/// Time limit for the first acknowledged command after the last fault (I14).
const RECOVERY_WAIT: Duration = Duration::from_secs(15);
/// Time limit for every node to be ready (I14).
const READY_WAIT: Patience = Patience::secs(60);
/// Time limit for every ready node to acknowledge a command.
const SERVE_WAIT: Duration = Duration::from_secs(15);
/// Time limit for listing a customer's orders, including retries.
const LIST_WAIT: Duration = Duration::from_secs(30);

/// Waits until every node has acknowledged an order. Returns how long that took, or which node does not serve.
///
/// # Errors
/// If the harness fails.
pub(crate) async fn wait_until_serving(
    cluster: &Cluster,
    recorder: &Recorder,
) -> Result<Result<Duration, String>> {
    let since = Instant::now();
    let late_node = async || {
        for address in cluster.addresses() {
            if let Err(why) = probe(*address, "/readyz", SERVE_WAIT).await {
                return Ok(Some(format!("{address} is not ready: {why}")));
            }
        }
        Ok(None)
    };
    if let Err(late) = READY_WAIT.wait_while(late_node).await {
        return Ok(Err(late.to_string()));
    }
    let ready = Instant::now();
    for (number, address) in cluster.addresses().iter().enumerate() {
        let mut node = Connection::new(vec![*address]);
        let order = format!("last-{}", number + 1);
        let action = Action::Create { customer: "last".to_owned(), quantity: 1 };
        let mut asked = operation(number, &order, action);
        asked.key = Some(format!("create-{order}"));
        let request = request_for(&order, &asked.action).keyed(format!("create-{order}"));
        let left = SERVE_WAIT.saturating_sub(ready.elapsed());
        if !retry_until_answered(recorder, &mut node, asked, &request, left).await? {
            let late =
                format!("{address} is ready, but acknowledges nothing within {SERVE_WAIT:?}");
            return Ok(Err(late));
        }
    }
    Ok(Ok(since.elapsed()))
}

/// Returns the time from `since` until the first new command was acknowledged, if any was.
pub(crate) fn time_to_recover(history: &History, since: u64) -> Option<Duration> {
    let commands = history.operations().filter(|it| it.is_command());
    let (before, after): (Vec<_>, Vec<_>) = commands
        .filter(|it| matches!(it.outcome, Outcome::Ok(_)))
        .partition(|it| it.returned < since);
    let known: HashSet<_> = before.iter().filter_map(|it| it.key.as_deref()).collect();
    let is_new = |it: &&Operation| it.key.as_deref().is_none_or(|key| !known.contains(key));
    let first = after.into_iter().filter(is_new).map(|it| it.returned).min();
    first.map(|first| Duration::from_nanos(first - since))
}

/// Returns an error message if the recovery took too long.
pub(crate) fn check_time(recovery: Option<Duration>) -> Option<String> {
    match recovery {
        Some(took) if took <= RECOVERY_WAIT => None,
        Some(took) => {
            Some(format!("the first command after the last fault was acknowledged after {took:?}"))
        }
        None => Some("no command was acknowledged after the last fault".to_owned()),
    }
}

/// Lists the orders of every customer at every node. Returns the requests that got no answer.
///
/// # Errors
/// If the harness fails.
pub(crate) async fn read_back(
    addresses: &[std::net::SocketAddr],
    recorder: &Recorder,
    history: &History,
) -> Result<Vec<String>> {
    let customers: BTreeSet<_> = history
        .operations()
        .filter_map(|operation| match &operation.action {
            Action::Create { customer, .. } => Some(customer.clone()),
            _ => None,
        })
        .collect();
    let mut silent = Vec::new();
    for (number, address) in addresses.iter().enumerate() {
        let mut node = Connection::new(vec![*address]);
        for customer in &customers {
            let action = Action::List { customer: customer.clone() };
            let asked = operation(number, "", action);
            let request = request_for("", &asked.action);
            if !retry_until_answered(recorder, &mut node, asked, &request, LIST_WAIT).await? {
                silent.push(format!("{address} does not list the orders of {customer}"));
            }
        }
    }
    Ok(silent)
}

fn operation(node: usize, order: &str, action: Action) -> Operation {
    Operation {
        number: 0,
        client: u32::MAX,
        node: u32::try_from(node).unwrap_or(u32::MAX),
        invoked: 0,
        returned: 0,
        order: order.to_owned(),
        action,
        key: None,
        attempt: 1,
        outcome: Outcome::Unknown,
        position: None,
        visible: true,
    }
}

/// Waits until all nodes have the same position and hash, shuts them down, verifies their data, and
/// writes their journals to `dir`. Returns the failures.
///
/// # Errors
/// If the harness fails.
pub(crate) async fn shut_down(
    servers: &mut Servers,
    program: &Path,
    dir: &Path,
) -> Result<Vec<String>> {
    let mut failures = Vec::new();
    let differences = compare_nodes(servers).await;
    if !differences.is_empty() {
        failures.push(differences.to_string());
    }
    if let Err(why) = servers.stop().await {
        failures.push(format!("the nodes did not shut down: {why}"));
        servers.all_mut().iter_mut().try_for_each(Server::kill)?;
    }
    for server in servers.all() {
        let (node, data) = (&server.options().node, &server.options().dir);
        let path = dir.join(format!("{JOURNAL_PREFIX}{node}.jsonl"));
        let dump = File::create(&path).with_context(|| format!("make {}", path.display()))?;
        for (tool, out) in [("verify", Stdio::null()), ("dump", dump.into())] {
            let mut command = Command::new(program);
            command.arg(tool).arg(data).stdin(Stdio::null()).stdout(out);
            let output = command.stderr(Stdio::piped()).spawn()?.wait_with_output()?;
            if !output.status.success() {
                let said = String::from_utf8_lossy(&output.stderr);
                failures.push(format!("{tool} of {node}: {}", said.trim()));
            }
        }
    }
    if servers.all().is_empty() {
        bail!("there are no nodes");
    }
    Ok(failures)
}

#[cfg(test)]
mod tests {
    use catga_check::{Rejection, Reply, ReturnedOrder, Status};

    use super::*;

    fn create(number: u64, key: &str, returned: u64, outcome: Outcome) -> Operation {
        Operation {
            number,
            client: 1,
            node: 1,
            invoked: 0,
            returned,
            order: "p".to_owned(),
            action: Action::Create { customer: "c".to_owned(), quantity: 1 },
            key: Some(key.to_owned()),
            attempt: 1,
            outcome,
            position: None,
            visible: true,
        }
    }

    #[test]
    fn recovery_ends_with_the_first_new_acknowledged_command() {
        let done = || {
            Outcome::Ok(Reply::Order(ReturnedOrder {
                order_id: "1".to_owned(),
                status: Status::Created,
                product_id: "p".to_owned(),
                quantity: 1,
                customer_id: "c".to_owned(),
                created_at: String::new(),
            }))
        };
        let rejected = Rejection { code: Rejection::CANCELLED.to_owned(), detail: String::new() };
        let mut history: History = [
            create(1, "old", 90, done()),
            create(2, "old", 110, done()),
            create(3, "rejected", 120, Outcome::Rejected(rejected)),
            create(4, "unknown", 130, Outcome::Unknown),
        ]
        .into_iter()
        .collect();
        assert_eq!(time_to_recover(&history, 100), None);
        history.push(create(5, "new", 160, done()));
        history.push(create(6, "newer", 150, done()));
        assert_eq!(time_to_recover(&history, 100), Some(Duration::from_nanos(50)));
    }

    #[test]
    fn late_or_missing_recovery_is_a_failure() {
        assert_eq!(check_time(Some(RECOVERY_WAIT)), None);
        assert!(check_time(Some(RECOVERY_WAIT + Duration::from_millis(1))).is_some());
        assert!(check_time(None).is_some());
    }
}
