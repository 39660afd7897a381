use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use catga_cli::client::{Call, Client, RequestError};
use catga_crash_test::harness::as_operator;
use catga_fleet::Status;
use fastrand::Rng;
use hyper::StatusCode;
use tokio::sync::MutexGuard;

use super::{FaultOutcome, Target, names};
use crate::cluster::{Cluster, Node};
use crate::disk;

/// Time limit of a membership change, during which other faults continue.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Pause between retries.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// Time for a removed node to exit before it is killed.
const NOTICE: Duration = Duration::from_secs(5);

/// Replaces a member, dead or alive.
pub(super) async fn inject(cluster: &Cluster, rng: &mut Rng) -> Result<FaultOutcome> {
    let is_dead = rng.bool();
    let victims = choose_replaceable(cluster, rng).await;
    let Some(victim) = victims.first().copied() else {
        return Ok(FaultOutcome::Skipped("no node runs".to_owned()));
    };
    let mut node = cluster.hold(victim).await;
    if is_dead {
        node.server.kill()?;
    }
    let took = replace(cluster, node, victim).await?;
    let state = if is_dead { "dead" } else { "alive" };
    Ok(FaultOutcome::Installed(format!(
        "{} was replaced, {state}, within {took:?}",
        names(&victims)
    )))
}

/// Spares the last member with the former build. Without it, the others would activate an engine version with which
/// that build cannot join.
pub(super) async fn choose_replaceable(cluster: &Cluster, rng: &mut Rng) -> Vec<usize> {
    let mut victims = Target::Any.choose(cluster, rng).await;
    for victim in &mut victims {
        if cluster.hold(*victim).await.is_last_former {
            *victim = (*victim + 1) % cluster.len();
        }
    }
    victims
}

/// Removes a node from the cluster and restarts it with an empty directory. Returns how long that
/// took.
pub(super) async fn replace(
    cluster: &Cluster,
    mut node: MutexGuard<'_, Node>,
    victim: usize,
) -> Result<Duration> {
    let others: Vec<SocketAddr> = {
        let all = cluster.addresses().iter().enumerate();
        all.filter(|(number, _)| *number != victim).map(|(_, address)| *address).collect()
    };
    let name = format!("node{}", victim + 1);
    let began = Instant::now();
    if !remove(&others, &name).await {
        cluster.report_failure(format!("{name} could not be removed within {TIMEOUT:?}"));
        // It keeps its data. With an empty journal, each acknowledged order would be reported as lost.
        return Ok(began.elapsed());
    }
    if node.server.pid().is_some() {
        // A removed node exits by itself, unless it is isolated.
        let _ = tokio::time::timeout(NOTICE, node.server.wait_until_exited()).await;
        node.server.kill()?;
    }
    let dir = node.server.options().dir.clone();
    empty(&dir).with_context(|| format!("empty {}", dir.display()))?;
    node.is_new = true;
    node.server.spawn()?;
    // Unlock the node: a fault that has filled its disk must be able to free it, or the node cannot
    // join.
    drop(node);
    let votes = wait_until_voter(cluster, victim).await;
    cluster.hold(victim).await.is_new = !votes;
    if !votes {
        cluster.report_failure(format!("{name} has no vote {TIMEOUT:?} after its restart"));
    }
    Ok(began.elapsed())
}

/// Deletes a node's directory durably: a power cut must not restore the removed member.
fn empty(dir: &Path) -> std::io::Result<()> {
    std::fs::remove_dir_all(dir)?;
    disk::sync(dir.parent().unwrap_or(dir))
}

/// Asks the other nodes in turn to remove the member until one confirms it.
async fn remove(others: &[SocketAddr], name: &str) -> bool {
    let call = as_operator(Call::delete(format!("/cluster/members/{name}")));
    let since = Instant::now();
    // An earlier request without an answer may have succeeded.
    let mut may_be_done = false;
    for other in others.iter().cycle().take_while(|_| since.elapsed() < TIMEOUT) {
        let mut client = Client::new(vec![*other]).timeout(Duration::from_secs(35));
        match client.send(&call).await {
            Ok(answer) if answer.status == StatusCode::NO_CONTENT => return true,
            Ok(answer) if answer.status == StatusCode::NOT_FOUND && may_be_done => return true,
            Ok(answer) if answer.status.is_client_error() => {}
            Err(RequestError::NotConnected(_)) => {}
            _ => may_be_done = true,
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    false
}

/// Waits until the new node and its leader report that it is a voter.
async fn wait_until_voter(cluster: &Cluster, victim: usize) -> bool {
    let since = Instant::now();
    while since.elapsed() < TIMEOUT {
        let (own, leader) = (cluster.status(victim).await, cluster.leader().await);
        if let (Some(own), Some((leader, _))) = (own, leader)
            && let Some(leader) = cluster.status(leader).await
            && votes(&own, &leader)
        {
            return true;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    false
}

/// Returns true if the node with the status `own` is a voter.
///
/// Other nodes may still list the removed member under the same name. Only a leader that knows the new node replicates
/// to it, so a leader in the node's term lists the new member.
fn votes(own: &Status, leader: &Status) -> bool {
    let lists = |status: &Status| {
        status.members.iter().any(|member| member.id == own.node_id && member.has_vote)
    };
    leader.is_leader && leader.term == own.term && lists(own) && lists(leader)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::mock_node::{self, mock_node};

    /// Returns the result of a removal with these answers, and the number of requests.
    async fn removal(answers: &'static [StatusCode]) -> (bool, usize) {
        let heard = Arc::new(AtomicUsize::new(0));
        let next = Arc::clone(&heard);
        let answer = move || (answers[next.fetch_add(1, Ordering::SeqCst)], String::new());
        let others = [mock_node(answer).await];
        (remove(&others, "node1").await, heard.load(Ordering::SeqCst))
    }

    #[tokio::test]
    async fn missing_member_counts_as_removed_only_after_an_unanswered_request() {
        const NOT_THERE: StatusCode = StatusCode::NOT_FOUND;
        let rejected = &[NOT_THERE, StatusCode::CONFLICT, NOT_THERE, StatusCode::NO_CONTENT];
        assert_eq!(removal(rejected).await, (true, 4));
        assert_eq!(removal(&[StatusCode::SERVICE_UNAVAILABLE, NOT_THERE]).await, (true, 2));
    }

    fn status(node: &str, leads: bool, term: u64, voters: &[&str]) -> Status {
        serde_json::from_value(mock_node::status(node, leads, term, voters)).expect("a status")
    }

    #[test]
    fn new_node_is_a_voter_when_it_and_its_leader_report_it() {
        let all = ["node1", "node2", "node3"];
        let own = status("node1", false, 7, &all);
        assert!(votes(&own, &status("node2", true, 7, &all)));
        assert!(!votes(&own, &status("node2", true, 6, &all)), "of an earlier term");
        assert!(!votes(&own, &status("node3", false, 7, &all)), "it does not lead");
        assert!(!votes(&own, &status("node2", true, 7, &all[1..])), "the leader does not list it");
        let lags = status("node1", false, 7, &all[1..]);
        assert!(
            !votes(&lags, &status("node2", true, 7, &all)),
            "the node does not know its vote yet"
        );
    }
}
