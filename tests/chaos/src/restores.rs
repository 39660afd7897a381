//! Verifies the backups and restores some into new clusters, whose orders the checkers examine.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use catga_check::{Backup, History, Operation, Recorder, Restored};
use catga_cli::client::Client as Connection;
use catga_crash_test::harness::{Order, Patience, is_verdict, order_call};
use catga_fleet::{ServerOptions, Servers, free_port};

use crate::cluster::{BACKUPS_KEPT, backup_dir};
use crate::command::call;
use crate::nodes::start_one_by_one;
use crate::plan::Plan;
use crate::recovery::read_back;
use crate::requests::{self, retry_until_answered};

/// Number of commands to retry: the last commands answered before a backup.
const RETRIES: usize = 300;
/// Time limit of a request, including retries.
const PATIENCE: Patience = Patience::secs(30).every_ms(20);

/// Directory of the restored clusters.
pub(crate) fn dir(run: &Path) -> PathBuf {
    run.join("restored")
}

/// Verifies the completed backups and restores some. Returns the number of restores, and the failures.
///
/// # Errors
/// If the harness fails.
pub(crate) async fn restore(
    plan: &Plan,
    asked: &[Backup],
    history: &History,
) -> Result<(u64, Vec<String>)> {
    let (from, mut failures) = (backup_dir(&plan.dir), Vec::new());
    let made: Vec<_> = asked.iter().filter_map(|backup| Some((backup.number?, backup))).collect();
    if made.is_empty() {
        return Ok((0, failures));
    }
    if let Err(why) = call(&plan.program, ["verify".as_ref(), from.as_os_str()]) {
        let lines = why.lines().filter(|line| !line.starts_with("ok "));
        failures.push(lines.collect::<Vec<_>>().join("; "));
    }
    let mut restores = 0;
    // One is restored as a cluster of three nodes, one as a single node.
    for ((number, backup), nodes) in select(&made, newest(&from)).into_iter().zip([3, 1]) {
        match restore_one(plan, number, nodes, backup, history).await? {
            Ok(silent) => {
                restores += 1;
                failures.extend(silent);
            }
            Err(why) => failures.push(format!("backup {number}: {why}")),
        }
    }
    Ok((restores, failures))
}

/// Returns the newest number in the directory, which may belong to a backup whose request timed
/// out.
fn newest(dir: &Path) -> u64 {
    let names = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let names = names.filter_map(|entry| entry.file_name().into_string().ok());
    let numbers = names.filter_map(|name| name.strip_suffix(".backup")?.parse().ok());
    numbers.max().unwrap_or_default()
}

/// Selects the last retained backup and the one in the middle.
fn select<'a>(made: &[(u64, &'a Backup)], newest: u64) -> Vec<(u64, &'a Backup)> {
    let kept: Vec<_> =
        made.iter().copied().filter(|(number, _)| number + BACKUPS_KEPT > newest).collect();
    let Some((last, earlier)) = kept.split_last() else { return Vec::new() };
    [Some(last), earlier.get(earlier.len() / 2)].into_iter().flatten().copied().collect()
}

/// Restores a backup into a new cluster and reads its orders. Returns the requests that failed, or
/// why the cluster does not start.
async fn restore_one(
    plan: &Plan,
    number: u64,
    nodes: usize,
    backup: &Backup,
    history: &History,
) -> Result<Result<Vec<String>, String>> {
    let (from, dir) = (backup_dir(&plan.dir), dir(&plan.dir).join(number.to_string()));
    let options = ServerOptions::cluster_of(nodes, &plan.program, &dir);
    let (which, into) = (number.to_string(), &options[0].dir);
    let words = ["restore".as_ref(), from.as_os_str(), "--which".as_ref(), which.as_ref()];
    let rest = ["--into".as_ref(), into.as_os_str(), "--name".as_ref(), "node1".as_ref()];
    if let Err(why) = call(&plan.program, words.into_iter().chain(rest)) {
        return Ok(Err(why));
    }
    let mut servers = Servers::new(options, free_port(nodes));
    match start_one_by_one(&mut servers).await {
        Err(why) if is_verdict(&why) => return Ok(Err(why.to_string())),
        Err(error) => return Err(error),
        Ok(()) => {}
    }
    let addresses = servers.addresses();
    let path = plan.dir.join(Restored::file_name(number));
    let recorder = Recorder::create(&path).context("create the history of a restored cluster")?;
    let mut silent = read_back(&addresses, &recorder, history).await?;
    silent.extend(retry_commands(&addresses, &recorder, backup, history).await?);
    silent.extend(create_orders(&addresses).await);
    let named = |what| format!("restored of backup {number}: {what}");
    let mut failures: Vec<_> = silent.into_iter().map(named).collect();
    failures.extend(servers.stop().await.err().map(|why| named(why.to_string())));
    Ok(Ok(failures))
}

/// Retries commands that were answered before the backup. Returns a failure for each unanswered retry.
async fn retry_commands(
    nodes: &[SocketAddr],
    recorder: &Recorder,
    backup: &Backup,
    history: &History,
) -> Result<Vec<String>> {
    let before = history.operations().filter(|it| it.is_command() && it.is_answered());
    let before = before.filter(|it| it.returned < backup.from);
    let keyed: BTreeMap<&str, &Operation> =
        before.filter_map(|it| Some((it.key.as_deref()?, it))).collect();
    let mut last: Vec<_> = keyed.into_iter().collect();
    last.sort_by_key(|(_, it)| std::cmp::Reverse(it.returned));
    let mut nodes: Vec<_> = nodes.iter().map(|node| Connection::new(vec![*node])).collect();
    let mut silent = Vec::new();
    for (number, (key, first)) in last.into_iter().take(RETRIES).enumerate() {
        let at = number % nodes.len();
        let node = u32::try_from(at).unwrap_or(u32::MAX);
        let again = Operation { client: u32::MAX, node, ..first.clone() };
        let request = requests::request_for(&first.order, &first.action).keyed(key);
        let limit = PATIENCE.limit();
        if !retry_until_answered(recorder, &mut nodes[at], again, &request, limit).await? {
            silent.push(format!("key {key} has no answer within {limit:?}"));
        }
    }
    Ok(silent)
}

/// Creates an order at each node. Returns a failure for each node that does not accept it.
///
/// Not recorded in the history: the id may equal that of an order that was created after the
/// backup.
async fn create_orders(nodes: &[SocketAddr]) -> Vec<String> {
    let mut silent = Vec::new();
    for (number, address) in nodes.iter().enumerate() {
        let request = order_call(&format!("restored-{number}"), 1, "restored");
        let placed = PATIENCE.read::<Order>(&mut Connection::new(vec![*address]), &request).await;
        silent.extend(placed.err().map(|why| why.to_string()));
    }
    silent
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_and_middle_retained_backups_are_restored() {
        let backup = Backup { number: None, node: 0, from: 0, to: 0, said: String::new() };
        let numbers = |made: &[u64], newest| {
            let made: Vec<_> = made.iter().map(|number| (*number, &backup)).collect();
            let chosen = select(&made, newest).into_iter().map(|(number, _)| number);
            chosen.collect::<Vec<_>>()
        };
        assert_eq!(numbers(&[], 3), [0; 0]);
        assert_eq!(numbers(&[4], 4), [4]);
        assert_eq!(numbers(&[1, 2], 2), [2, 1]);
        assert_eq!(numbers(&[1, 2, 4, 5], 5), [5, 2]);
        assert_eq!(numbers(&[1, 2, 3, 4, 5, 6, 7, 8, 9], 10), [9, 6], "1 and 2 are gone");
        assert_eq!(numbers(&[1, 2], 9), [2], "the requests of the others timed out");
        assert_eq!(numbers(&[1, 2], 10), [0; 0]);
    }
}
