//! What happens to entries when nodes lose each other, their leadership, or unflushed data.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_journal::conformance::{LogHarness, Recorder};
use catga_journal::{AppendError, AppendRejection, Log, LogIndex, Role};
use catga_raft::{Options, RaftLog};
use catga_virtual_host::disk::Lost;
use tokio::task::JoinHandle;

use crate::support::{Cluster, Tally, peer, simulate};

fn entry(name: &str, number: usize) -> Bytes {
    Bytes::from(format!("{name}-{number}"))
}

/// Starts an append in the background; returns its answer and when that came.
fn spawn_append(
    log: &Arc<RaftLog>,
    entry: Bytes,
) -> JoinHandle<(Bytes, Result<LogIndex, AppendError>, tokio::time::Instant)> {
    let log = Arc::clone(log);
    tokio::spawn(async move {
        let answer = log.append(entry.clone()).await;
        (entry, answer, tokio::time::Instant::now())
    })
}

/// Appends entries on `node` that must be acknowledged and delivered there.
async fn append_acked(
    cluster: &Cluster,
    recorder: &Recorder,
    tally: &mut Tally,
    node: usize,
    entries: impl IntoIterator<Item = Bytes>,
) {
    for entry in entries {
        let answer = cluster.at(node).append(entry.clone()).await;
        assert!(answer.is_ok(), "{entry:?} on node {node}: {answer:?}");
        assert!(recorder.holds(node, &entry), "{entry:?} was answered first");
        tally.note(entry, answer);
    }
}

async fn another_leader(cluster: &Cluster, old: usize) -> usize {
    let other = || cluster.leader().filter(|leader| *leader != old);
    cluster.wait_for("another leader", || other().is_some()).await;
    other().expect("there is one")
}

#[test]
fn appends_on_isolated_leader_are_in_doubt_and_truncated() {
    simulate(1, async {
        let (mut cluster, recorder) = Cluster::started(3, 1).await;
        let mut tally = Tally::default();
        let old = cluster.leader().expect("one leads");
        let first = (0..3).map(|n| entry("first", n));
        append_acked(&cluster, &recorder, &mut tally, old, first).await;

        cluster.isolate(old).await;
        let at_old = cluster.at(old);
        let before = at_old.progress().last.expect("entries");
        let lost = (0..5).map(|n| spawn_append(&at_old, entry("lost", n)));
        let lost: Vec<_> = lost.collect();
        let new = another_leader(&cluster, old).await;
        let second = (0..3).map(|n| entry("second", n));
        append_acked(&cluster, &recorder, &mut tally, new, second).await;

        let held = at_old.progress().last;
        assert_eq!(held, Some(before + 5), "the old leader has them in its log");
        for append in lost {
            let (entry, answer, _) = append.await.expect("the append ends");
            assert!(matches!(answer, Err(AppendError::InDoubt(_))), "{answer:?}");
            tally.note(entry, answer);
        }

        cluster.heal().await;
        cluster.wait_and_check(&recorder, &tally).await;
        let last = at_old.progress().last;
        assert_eq!(last, cluster.at(new).progress().last, "they are truncated");
        for entry in &tally.in_doubt {
            let somewhere = (0..3).any(|node| recorder.holds(node, entry));
            assert!(!somewhere, "{entry:?} was delivered");
        }
    });
}

#[test]
fn append_without_quorum_fails_within_timeout() {
    simulate(2, async {
        let (mut cluster, recorder) = Cluster::started(3, 2).await;
        let mut tally = Tally::default();
        let old = cluster.leader().expect("one leads");
        append_acked(&cluster, &recorder, &mut tally, old, [entry("first", 0)]).await;
        cluster.isolate(old).await;
        let start = tokio::time::Instant::now();
        let append = spawn_append(&cluster.at(old), entry("lost", 0));
        let (lost, answer, at) = append.await.expect("the append ends");
        assert!(matches!(answer, Err(AppendError::InDoubt(_))), "{answer:?}");
        let limit = Options::new(0, 0).answer_timeout + Duration::from_millis(5);
        assert!(at - start <= limit, "after {:?}", at - start);
        tally.note(lost, answer);

        // Its lease has expired by now, so it rejects the append.
        let late = entry("late", 0);
        let answer = cluster.at(old).append(late.clone()).await;
        let rejected = AppendError::Refused(AppendRejection::NotLeader {
            term: cluster.at(old).leadership().term,
            leader: None,
        });
        assert_eq!(answer, Err(rejected));
        tally.note(late, answer);
        cluster.heal().await;
        cluster.wait_and_check(&recorder, &tally).await;
    });
}

#[test]
fn deposed_leader_answers_pending_appends_at_once() {
    simulate(3, async {
        let (cluster, recorder) = Cluster::started(3, 3).await;
        let mut tally = Tally::default();
        let old = cluster.leader().expect("one leads");
        // It learns of the new leader, but not of its log.
        cluster.traffic.starve(old);
        cluster.traffic.mute(old);
        let before = cluster.at(old).progress().last.expect("entries");
        // Not at once, or the deadline answers first.
        tokio::time::sleep(Duration::from_millis(50)).await;
        let start = tokio::time::Instant::now();
        let append = spawn_append(&cluster.at(old), entry("lost", 0));
        let follows = || cluster.at(old).leadership().role != Role::Leader;
        cluster.wait_for("end of the leadership", follows).await;
        let ended = tokio::time::Instant::now();
        let (lost, answer, at) = append.await.expect("the append ends");
        assert!(matches!(answer, Err(AppendError::InDoubt(_))), "{answer:?}");
        assert!(at <= ended + Duration::from_millis(5), "{:?} late", at - ended);
        assert!(at - start < Options::new(0, 0).answer_timeout);
        assert_eq!(cluster.at(old).progress().last, Some(before + 1), "it has it in its log");
        tally.note(lost, answer);

        let new = another_leader(&cluster, old).await;
        append_acked(&cluster, &recorder, &mut tally, new, [entry("new", 0)]).await;
        cluster.heal_all();
        cluster.wait_and_check(&recorder, &tally).await;
    });
}

#[test]
fn follower_rejects_append_and_names_leader() {
    simulate(4, async {
        let (cluster, recorder) = Cluster::started(3, 4).await;
        let mut tally = Tally::default();
        let leader = cluster.leader().expect("one leads");
        let follower = (leader + 1) % 3;
        let at_follower = cluster.at(follower);
        let knows = || at_follower.leadership().leader.is_some();
        cluster.wait_for("follower that knows its leader", knows).await;
        let rejected = entry("rejected", 0);
        let answer = at_follower.append(rejected.clone()).await;
        let expected = AppendError::Refused(AppendRejection::NotLeader {
            term: cluster.at(leader).leadership().term,
            leader: Some(peer(leader).name),
        });
        assert_eq!(answer, Err(expected));
        tally.note(rejected, answer);
        append_acked(&cluster, &recorder, &mut tally, leader, [entry("taken", 0)]).await;
        cluster.wait_and_check(&recorder, &tally).await;
    });
}

#[test]
fn follower_behind_purged_log_gets_snapshot_and_later_entries() {
    simulate(5, async {
        let (mut cluster, recorder) = Cluster::started(3, 5).await;
        let mut tally = Tally::default();
        let leader = cluster.leader().expect("one leads");
        let follower = (leader + 1) % 3;
        let before = (0..3).map(|n| entry("before", n));
        append_acked(&cluster, &recorder, &mut tally, leader, before).await;
        cluster.wait_and_check(&recorder, &tally).await;

        cluster.crash(follower).await;
        let down = (0..20).map(|n| entry("down", n));
        append_acked(&cluster, &recorder, &mut tally, leader, down).await;
        let upto = recorder.checkpoint(leader).expect("it has applied");
        cluster.at(leader).trim(upto).await;
        let log = cluster.at(leader);
        cluster.wait_for("trimmed log", || log.progress().purged == Some(upto.index)).await;
        let above = (0..5).map(|n| entry("above", n));
        append_acked(&cluster, &recorder, &mut tally, leader, above).await;

        cluster.restart(follower, &recorder).await;
        cluster.wait_and_check(&recorder, &tally).await;
        assert_eq!(recorder.installs(follower), 1);
        assert_eq!(recorder.delivered(follower), recorder.delivered(leader));

        // It now starts from that snapshot and the log after it.
        cluster.crash_losing(follower, Lost::All).await;
        cluster.restart(follower, &recorder).await;
        cluster.wait_and_check(&recorder, &tally).await;
        assert_eq!(recorder.installs(follower), 1);
    });
}

#[test]
fn node_that_kept_its_state_gets_only_missing_entries() {
    simulate(6, async {
        let (mut cluster, recorder) = Cluster::started(1, 6).await;
        let mut tally = Tally::default();
        let first = (0..10).map(|n| entry("first", n));
        append_acked(&cluster, &recorder, &mut tally, 0, first).await;
        let upto = recorder.checkpoint(0).expect("it has applied");
        cluster.at(0).trim(upto).await;
        let second = (0..5).map(|n| entry("second", n));
        append_acked(&cluster, &recorder, &mut tally, 0, second).await;
        recorder.checkpoint(0);
        let third = (0..5).map(|n| entry("third", n));
        append_acked(&cluster, &recorder, &mut tally, 0, third).await;

        cluster.crash_losing(0, Lost::All).await;
        cluster.restart(0, &recorder).await;
        // The snapshot covers less than the applier kept.
        assert_eq!(recorder.installs(0), 0);
        cluster.wait_for("a leader", || cluster.leader().is_some()).await;
        append_acked(&cluster, &recorder, &mut tally, 0, [entry("last", 0)]).await;
        cluster.wait_and_check(&recorder, &tally).await;
    });
}

#[test]
fn unflushed_tail_of_leader_survives_on_followers() {
    simulate(7, async {
        let (mut cluster, recorder) = Cluster::started(3, 7).await;
        let mut tally = Tally::default();
        let leader = cluster.leader().expect("one leads");
        let first = (0..3).map(|n| entry("first", n));
        append_acked(&cluster, &recorder, &mut tally, leader, first).await;

        // The followers alone are a quorum.
        cluster.set_sync_time(leader, Duration::from_secs(3600));
        let tail = (0..5).map(|n| entry("tail", n));
        append_acked(&cluster, &recorder, &mut tally, leader, tail).await;
        let written = cluster.at(leader).progress().last;
        for node in 0..3 {
            tally.keep(node, &recorder);
            cluster.crash_losing(node, Lost::All).await;
        }
        cluster.set_sync_time(leader, Duration::from_millis(1));
        // The old leader first: it must not resume its old term.
        cluster.restart(leader, &recorder).await;
        let last = cluster.at(leader).progress().last;
        assert!(last < written, "the leader has lost its tail");
        for node in [(leader + 1) % 3, (leader + 2) % 3] {
            cluster.restart(node, &recorder).await;
        }
        cluster.wait_for("a leader", || cluster.leader().is_some()).await;
        let new = cluster.leader().expect("one leads");
        append_acked(&cluster, &recorder, &mut tally, new, [entry("new", 0)]).await;
        cluster.wait_and_check(&recorder, &tally).await;
    });
}

#[test]
fn isolated_leader_confirms_no_read_index() {
    simulate(8, async {
        let (mut cluster, recorder) = Cluster::started(3, 8).await;
        let mut tally = Tally::default();
        let old = cluster.leader().expect("one leads");
        append_acked(&cluster, &recorder, &mut tally, old, [entry("first", 0)]).await;
        let read = cluster.at(old).read_index().await.expect("it leads");
        assert!(Some(read) >= tally.last_acked());

        cluster.isolate(old).await;
        let log = cluster.at(old);
        let reads: Vec<JoinHandle<_>> = (0..40)
            .map(|n| {
                let log = Arc::clone(&log);
                tokio::spawn(async move {
                    tokio::time::sleep(Duration::from_millis(100 * n)).await;
                    log.read_index().await
                })
            })
            .collect();
        let new = another_leader(&cluster, old).await;
        append_acked(&cluster, &recorder, &mut tally, new, [entry("second", 0)]).await;
        for read in reads {
            let read = read.await.expect("the read ends");
            assert!(read.is_err(), "{read:?}");
        }
        let read = cluster.at(new).read_index().await.expect("it leads");
        assert!(Some(read) >= tally.last_acked());
        cluster.heal().await;
        cluster.wait_and_check(&recorder, &tally).await;
    });
}
