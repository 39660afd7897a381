//! How fast a failed leader is replaced, and that a working one is not.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_fuzz::by_tier;
use catga_journal::conformance::{LogHarness, Recorder};
use catga_journal::{AppendError, Log, LogIndex, Role};
use catga_raft::{RaftLog, Rt, Topic, TransferOutcome};
use catga_virtual_host::disk::Lost;
use fastrand::Rng;
use openraft::AsyncRuntime;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use crate::support::{Cluster, Tally, ms, name, peer, random_time, simulate};

/// Starts a cluster whose disks sync in 2 ms, and whose leader has acknowledged entries.
async fn start_cluster(seed: u64) -> (Cluster, Recorder, Tally, usize) {
    let (cluster, recorder) = Cluster::started(3, seed).await;
    (0..3).for_each(|node| cluster.set_sync_time(node, ms(2)));
    let leader = cluster.leader().expect("one leads");
    let mut tally = Tally::default();
    for number in 0..5 {
        cluster.write(&mut tally, &format!("first-{number}")).await;
    }
    (cluster, recorder, tally, leader)
}

#[test]
fn writes_succeed_within_100_ms_after_the_leader_crashes() {
    let mut longest = ms(0);
    for seed in 0..by_tier(12, 50) {
        simulate(seed, async {
            let (mut cluster, recorder, mut tally, leader) = start_cluster(seed).await;
            let mut rng = Rng::with_seed(seed);
            // At a random moment between two heartbeats.
            Rt::sleep(random_time(&mut rng, 0..=100)).await;
            let before = cluster.term();
            tally.keep(leader, &recorder);
            cluster.crash_losing(leader, [Lost::All, Lost::Some][rng.usize(..2)]).await;
            let took = cluster.write(&mut tally, "next").await;
            assert!(took <= ms(100), "seed {seed}: {took:?}");
            assert_eq!(cluster.term(), before + 1, "seed {seed}: one election");
            longest = longest.max(took);
            cluster.restart(leader, &recorder).await;
            cluster.wait_and_check(&recorder, &tally).await;
        });
    }
    // Otherwise no leader was killed.
    assert!(longest > ms(10), "{longest:?}");
}

/// Each sync and each message takes a millisecond, the resolution of the virtual clock. A failover is about six syncs
/// and twelve messages in a row, so the bound leaves no room for a wait that is meant for slow disks.
#[test]
fn median_failover_on_fast_disks_takes_at_most_25_ms() {
    for former_sync_time in [ms(1), ms(700)] {
        let mut times = Vec::new();
        for seed in 0..5 {
            simulate(seed, async {
                let (cluster, _, mut tally, leader) = start_cluster(seed).await;
                cluster.network.set_latency(ms(1)..=ms(1));
                for (entry, time) in [("former", former_sync_time), ("fast", ms(1))] {
                    (0..3).for_each(|node| cluster.set_sync_time(node, time));
                    cluster.write(&mut tally, entry).await;
                    // Until the slower follower has synced too.
                    Rt::sleep(time * 2).await;
                }
                cluster.crash_losing(leader, Lost::All).await;
                times.push(cluster.write(&mut tally, "next").await);
            });
        }
        times.sort();
        let median = times[times.len() / 2];
        assert!(
            (ms(10)..=ms(25)).contains(&median),
            "after syncs of {former_sync_time:?}: {times:?}"
        );
    }
}

#[test]
fn writes_succeed_within_250_ms_after_the_leader_loses_power() {
    for seed in 1..=by_tier(3, 8) {
        simulate(seed, async {
            let (cluster, recorder, mut tally, leader) = start_cluster(seed).await;
            tally.keep(leader, &recorder);
            cluster.stop(leader, true).await;
            let took = cluster.write(&mut tally, "next").await;
            assert!(took <= ms(250), "seed {seed}: {took:?}");
            cluster.start(leader).await;
            cluster.wait_and_check(&recorder, &tally).await;
        });
    }
}

#[test]
fn a_suspended_leader_is_replaced_and_becomes_a_follower() {
    for seed in 1..=by_tier(3, 8) {
        simulate(seed, async {
            let (cluster, recorder, mut tally, leader) = start_cluster(seed).await;
            let paused = cluster.nodes[leader].take().expect("a running node");
            cluster.hosts[leader].pause();
            let took = cluster.write(&mut tally, "next").await;
            assert!(took <= ms(250), "seed {seed}: {took:?}");
            cluster.hosts[leader].resume();
            let follows = || paused.node.leadership().role == Role::Follower;
            cluster.wait_for("end of the old leadership", follows).await;
            cluster.nodes[leader].replace(Some(paused));
            cluster.write(&mut tally, "after").await;
            cluster.wait_and_check(&recorder, &tally).await;
        });
    }
}

#[test]
fn a_single_broken_connection_does_not_change_the_leader() {
    for ways in 0..3 {
        for seed in 0..by_tier(1, 5) {
            simulate(seed, async {
                let (mut cluster, recorder, mut tally, leader) = start_cluster(seed).await;
                let before = cluster.term();
                let other = (leader + 1) % 3;
                if ways != 1 {
                    cluster.cut(leader, other);
                }
                if ways != 2 {
                    cluster.cut(other, leader);
                }
                let start = Instant::now();
                let mut longest = ms(0);
                for number in 0.. {
                    let took = cluster.write(&mut tally, &format!("cut-{number}")).await;
                    longest = longest.max(took);
                    // A write that waits for an election still takes longer than 50 ms.
                    tokio::time::sleep(ms(by_tier(25, 0))).await;
                    if start.elapsed() > ms(3000) {
                        break;
                    }
                }
                assert!(longest <= ms(50), "ways {ways}, seed {seed}: {longest:?}");
                assert_eq!(cluster.term(), before, "ways {ways}, seed {seed}");
                cluster.heal().await;
                cluster.wait_and_check(&recorder, &tally).await;
                assert_eq!(cluster.term(), before, "ways {ways}, seed {seed}: after it healed");
            });
        }
    }
}

#[test]
fn acknowledged_entries_survive_a_power_loss_of_all_nodes() {
    for seed in 1..=by_tier(3, 8) {
        simulate(seed, async {
            let (cluster, recorder, mut tally, _) = start_cluster(seed).await;
            for round in 0..5 {
                cluster.write(&mut tally, &format!("round-{round}")).await;
                for node in 0..3 {
                    tally.keep(node, &recorder);
                    cluster.stop(node, true).await;
                }
                for node in 0..3 {
                    cluster.start(node).await;
                }
            }
            cluster.write(&mut tally, "last").await;
            cluster.wait_and_check(&recorder, &tally).await;
        });
    }
}

#[test]
fn election_timeout_applies_when_early_election_messages_are_lost() {
    for seed in 0..5 {
        simulate(seed, async {
            let (mut cluster, recorder, mut tally, leader) = start_cluster(seed).await;
            cluster.traffic.lose_after(Topic::EarlyElection, 0);
            tally.keep(leader, &recorder);
            cluster.crash_losing(leader, Lost::All).await;
            let took = cluster.write(&mut tally, "next").await;
            assert!(took > ms(400), "seed {seed}: not by election timeout: {took:?}");
            assert!(took < ms(3000), "seed {seed}: {took:?}");
            cluster.heal().await;
            cluster.restart(leader, &recorder).await;
            cluster.wait_and_check(&recorder, &tally).await;
        });
    }
}

#[test]
fn isolated_leader_is_deposed_and_its_pending_calls_fail() {
    for seed in 0..5 {
        simulate(seed, async {
            let (mut cluster, recorder, mut tally, old) = start_cluster(seed).await;
            cluster.network.isolate(&name(old));
            let pending = Bytes::from_static(b"pending");
            let at_old = cluster.at(old);
            let append = {
                let (log, entry) = (Arc::clone(&at_old), pending.clone());
                Rt::spawn(async move { log.append(entry).await })
            };
            let read = {
                let log = Arc::clone(&at_old);
                Rt::spawn(async move { log.read_index().await })
            };
            let start = Instant::now();
            while cluster.leader().is_none_or(|leader| leader == old) {
                assert!(start.elapsed() < ms(200), "seed {seed}: there is no leader");
                Rt::sleep(ms(1)).await;
            }
            cluster.write(&mut tally, "next").await;
            // The old leader learns that it was deposed.
            cluster.heal().await;
            let answer = append.await.expect("the append ends");
            assert!(matches!(answer, Err(AppendError::InDoubt(_))), "seed {seed}: {answer:?}");
            tally.note(pending, answer);
            let acked = tally.last_acked();
            if let Ok(read) = read.await.expect("the read ends") {
                // Possible only if it asked the new leader.
                assert!(Some(read) >= acked && recorder.applied(old) >= acked, "seed {seed}");
            }
            cluster.wait_and_check(&recorder, &tally).await;
            assert_eq!(at_old.leadership().role, Role::Follower);
        });
    }
}

#[test]
fn leader_is_deposed_when_only_its_outgoing_links_are_cut() {
    simulate(1, async {
        let (mut cluster, recorder, mut tally, old) = start_cluster(1).await;
        let before = cluster.term();
        for other in (0..3).filter(|other| *other != old) {
            cluster.cut(old, other);
        }
        let start = Instant::now();
        let led = || cluster.leader().is_some_and(|leader| leader != old);
        cluster.wait_for("another leader", led).await;
        assert!(start.elapsed() < ms(250), "{:?}", start.elapsed());
        assert_eq!(cluster.term(), before + 1);
        cluster.write(&mut tally, "next").await;
        cluster.heal().await;
        cluster.wait_and_check(&recorder, &tally).await;
    });
}

#[test]
fn leader_has_applied_an_entry_of_its_term() {
    for seed in 0..by_tier(4, 10) {
        simulate(seed, async {
            let (cluster, recorder, mut tally, leader) = start_cluster(seed).await;
            tally.keep(leader, &recorder);
            cluster.crash_losing(leader, Lost::All).await;
            let start = Instant::now();
            let (mut elected, mut led) = (None, None);
            while led.is_none() {
                assert!(start.elapsed() < ms(1000), "seed {seed}: there is no leader");
                for node in (0..3).filter(|node| *node != leader) {
                    let log = cluster.at(node);
                    let leadership = log.leadership();
                    let applied = log.raft().data_metrics().borrow_watched().last_applied;
                    let own = applied.map(|applied| applied.leader_id.term);
                    let by_itself = leadership.leader == Some(peer(node).name);
                    match leadership.role {
                        Role::Leader => {
                            assert_eq!(own, Some(leadership.term), "seed {seed}");
                            led = led.or(Some(start.elapsed()));
                        }
                        Role::Candidate if by_itself => {
                            elected = elected.or(Some(start.elapsed()));
                        }
                        _ => {}
                    }
                }
                Rt::sleep(ms(1)).await;
            }
            assert!(elected.is_some() && elected < led, "seed {seed}: {elected:?}, {led:?}");
        });
    }
}

/// Transfers the leadership, and measures how long that takes.
async fn transfer_leadership(log: &RaftLog) -> (Result<TransferOutcome, String>, Duration) {
    let start = Instant::now();
    let outcome = log.transfer_leadership().await.map_err(|fault| fault.to_string());
    (outcome, start.elapsed())
}

#[test]
fn leadership_moves_to_voter_with_longest_log() {
    for seed in 0..by_tier(4, 10) {
        simulate(seed, async {
            let (mut cluster, recorder, mut tally, leader) = start_cluster(seed).await;
            // One follower lags and must not be chosen.
            let (behind, best) = ((leader + 1) % 3, (leader + 2) % 3);
            cluster.traffic.starve(behind);
            for number in 0..5 {
                cluster.write(&mut tally, &format!("more-{number}")).await;
            }
            let (outcome, took) = transfer_leadership(&cluster.at(leader)).await;
            assert_eq!(outcome, Ok(TransferOutcome::Transferred(peer(best).name)), "seed {seed}");
            assert!(took < ms(100), "seed {seed}: {took:?}");
            assert!(cluster.write(&mut tally, "next").await < ms(100), "seed {seed}");
            assert_eq!(
                transfer_leadership(&cluster.at(leader)).await.0,
                Ok(TransferOutcome::NotLeader)
            );
            cluster.heal().await;
            cluster.wait_and_check(&recorder, &tally).await;
        });
    }
}

#[test]
fn leader_without_reachable_voter_keeps_leading() {
    simulate(1, async {
        let (cluster, _) = Cluster::started(1, 1).await;
        assert_eq!(transfer_leadership(&cluster.at(0)).await.0, Ok(TransferOutcome::OnlyVoter));
        let answer: Result<LogIndex, _> = cluster.at(0).append(Bytes::from_static(b"on")).await;
        assert!(answer.is_ok(), "{answer:?}");
    });
    simulate(2, async {
        let (mut cluster, recorder, mut tally, leader) = start_cluster(2).await;
        cluster.network.isolate(&name(leader));
        // Until the links are known to be down. The leader's lease lasts longer.
        Rt::sleep(ms(110)).await;
        let (outcome, took) = transfer_leadership(&cluster.at(leader)).await;
        let error = outcome.expect_err("no voter can be reached");
        assert!(error.contains("no other voter can be reached"), "{error}");
        assert!(took < ms(5), "{took:?}");
        cluster.heal().await;
        cluster.write(&mut tally, "next").await;
        cluster.wait_and_check(&recorder, &tally).await;
    });
}

/// An encoded request to transfer the leadership of node `leader` in `term` to `to`; all are small
/// numbers.
fn transfer(term: u64, leader: u64, to: u64) -> Bytes {
    let [term, leader, to] = [term, leader, to].map(|number| number as u8);
    vec![6, 1, 0x0a, 6, 0x08, term, 0x10, leader, 0x18, 1, 0x10, to].into()
}

/// An encoded report that the sender has lost node `leader` of `term`.
fn leader_lost(term: u64, leader: u64) -> Bytes {
    vec![10, 1, 0x0a, 6, 0x08, term as u8, 0x10, leader as u8, 0x18, 1].into()
}

#[test]
fn transfer_by_other_node_requires_lost_leader() {
    simulate(1, async {
        let (mut cluster, recorder, mut tally, leader) = start_cluster(1).await;
        let before = cluster.term();
        let (asked, other) = ((leader + 1) % 3, (leader + 2) % 3);
        let [leader_id, asked_id, other_id] = [leader, asked, other].map(|node| peer(node).id);
        let serve = cluster.at(asked).serve();
        let from = peer(other);
        let to_itself = transfer(before, leader_id, asked_id);
        let rejected = serve.serve(&from, Topic::Raft, to_itself.clone()).await;
        let why = format!(
            "node {other_id} cannot transfer the leadership of node {leader_id}, which is still \
             reachable"
        );
        assert_eq!(rejected, Err(why));
        // A report alone changes nothing: this node has not lost the leader.
        let lost = leader_lost(before, leader_id);
        let answer = serve.serve(&from, Topic::EarlyElection, lost).await;
        assert_eq!(answer, Ok(Bytes::from_static(&[11, 1])));
        for (topic, request) in [
            (Topic::Log, to_itself.clone()),
            (Topic::Raft, Bytes::from_static(b"")),
            (Topic::Raft, Bytes::from_static(&[99, 1])),
            (Topic::Raft, to_itself.slice(..4)),
        ] {
            let answer = serve.serve(&from, topic, request.clone()).await;
            assert!(answer.is_err(), "{topic:?} {request:?}: {answer:?}");
        }
        Rt::sleep(ms(1000)).await;
        assert_eq!(cluster.term(), before);

        // The same request once the leader has crashed and this node has lost it.
        cluster.traffic.lose_after(Topic::EarlyElection, 0);
        tally.keep(leader, &recorder);
        cluster.crash_losing(leader, Lost::All).await;
        Rt::sleep(ms(10)).await;
        let taken = serve.serve(&from, Topic::Raft, to_itself).await;
        assert_eq!(taken, Ok(Bytes::from_static(&[7, 1, 8, 1])));
        cluster.wait_for("the requested leader", || cluster.leader() == Some(asked)).await;
        assert_eq!(cluster.term(), before + 1);
        cluster.heal().await;
        cluster.restart(leader, &recorder).await;
        cluster.wait_and_check(&recorder, &tally).await;
    });
}
