//! The answers to appends.

use std::sync::Arc;

use bytes::Bytes;
use catga_host::Host;
use catga_journal::{AppendError, AppendRejection, Log};
use catga_tape::StoreError;
use catga_tape::simulated::Faults;
use catga_virtual_host::run;
use tokio::task::yield_now;

use crate::cluster::{Cluster, ms, name, spawn, wait_until};
use crate::nodes::Nodes;

#[test]
fn append_takes_one_round_trip_and_does_not_wait_for_the_reader() {
    run(1, async |host| {
        let cluster = Cluster::new(1, 1).started().await;
        cluster.server.stall_reads(&name(0));
        let (start, writes) = (host.now(), cluster.server.counts().stored);
        cluster.append(0, &["a", "b", "c"]).await;
        assert_eq!(host.now() - start, 3 * ms(2));
        assert_eq!(cluster.server.counts().stored - writes, 3);
    });
}

#[test]
fn entries_that_wait_share_a_write() {
    run(1, async |_| {
        let cluster = Cluster::new(1, 1);
        cluster.server.set_properties(|tape| tape.writes_in_flight_max = 1);
        let cluster = cluster.started().await;
        let writes = cluster.server.counts().stored;
        for append in ["a", "b", "c", "d", "e"].map(|entry| cluster.begin(0, entry)) {
            append.await.unwrap().unwrap();
        }
        assert!(cluster.server.counts().stored - writes <= 2);
        cluster.assert_entries(&["a", "b", "c", "d", "e"]).await;
    });
}

#[test]
pub(crate) fn entries_behind_a_foreign_record_count_once_after_one_failed_write() {
    run(1, async |_| {
        let cluster = Cluster::new(2, 1).started().await;
        cluster.server.edit(|records| records.push("foreign".into()));
        let (taken, mut appends) = (cluster.server.counts().taken, Vec::new());
        for entry in ["a", "b", "c"] {
            appends.push(cluster.begin(0, entry));
            // Each entry gets a write of its own, before the leader reads the foreign record.
            for _ in 0..5 {
                yield_now().await;
            }
        }
        for append in appends {
            append.await.unwrap().unwrap();
        }
        cluster.assert_entries(&["a", "b", "c"]).await;
        assert_eq!(cluster.server.counts().taken - taken, 1, "the writes that failed");
    });
}

#[test]
pub(crate) fn entry_that_is_interrupted_between_its_parts_is_written_again_whole() {
    run(1, async |_| {
        let cluster = Cluster::new(2, 1);
        cluster.server.set_properties(|tape| {
            (tape.record_bytes_max, tape.writes_in_flight_max) = (1024, 1);
        });
        let cluster = cluster.started().await;
        let (entry, end) = (Bytes::from_iter((0..100_000).map(|n| n as u8)), cluster.end());
        let append = cluster.begin(0, entry.clone());
        cluster.wait_until("the first parts are stored", || cluster.end() > end).await;
        cluster.server.edit(|records| records.push("foreign".into()));
        append.await.unwrap().unwrap();
        cluster.log(1).read_index().await.unwrap();
        assert!(cluster.end() > end + 150, "the entry was not interrupted");
        assert!(cluster.entries(1) == [entry], "the follower has another entry");
    });
}

#[test]
fn lost_write_is_repeated_and_is_in_doubt_after_the_timeout() {
    run(1, async |_| {
        let cluster = Cluster::new(1, 1).started().await;
        cluster.server.set_faults(Faults { lost: 1.0, ..Faults::default() });
        let answer = cluster.log(0).append("a".into()).await;
        assert!(matches!(answer, Err(AppendError::InDoubt(_))), "{answer:?}");
        cluster.server.set_faults(Faults::default());
        cluster.assert_entries(&["a"]).await;
    });
}

#[test]
fn append_without_a_connection_is_refused_and_the_log_is_unavailable() {
    run(1, async |_| {
        let cluster = Cluster::new(1, 1).started().await;
        let log = cluster.log(0);
        cluster.server.isolate(&name(0));
        let why = "cannot reach the simulated server".to_owned();
        let refused = Err(AppendError::Refused(AppendRejection::Unavailable(why.clone())));
        assert_eq!(log.append("a".into()).await, refused);
        assert!(log.read_index().await.unwrap_err().message().contains(&why));
        assert_eq!(log.unavailable(), Some(why));
        cluster.server.heal();
        cluster.wait_until("the log is available", || log.unavailable().is_none()).await;
        cluster.append(0, &["b"]).await;
        cluster.assert_entries(&["b"]).await;
    });
}

#[test]
fn full_store_refuses_at_once() {
    run(1, async |host| {
        let cluster = Cluster::new(1, 1).started().await;
        cluster.server.reject_writes(Some(StoreError::Full("no room".to_owned())));
        let start = host.now();
        let refused = AppendError::Refused(AppendRejection::ServerFull("no room".to_owned()));
        assert_eq!(cluster.log(0).append("a".into()).await, Err(refused));
        assert!(host.now() - start < ms(10));
        host.sleep(ms(10_000)).await;
        assert!(cluster.log(0).degraded().is_some_and(|why| why.ends_with("no room")));
        cluster.server.reject_writes(None);
        cluster.append(0, &["b"]).await;
        assert_eq!(cluster.log(0).degraded(), None);
        cluster.assert_entries(&["b"]).await;
    });
}

#[test]
fn deposed_leader_refuses_its_pending_entry_if_the_store_syncs() {
    run(1, async |_| {
        let cluster = Cluster::new(2, 1).started().await;
        cluster.server.stall_reads(&name(0));
        cluster.server.isolate_from_peers(&name(0));
        cluster.wait_until("the follower claims", || cluster.leads(1)).await;
        let append = cluster.begin(0, "a");
        cluster.host.advance(ms(50)).await;
        cluster.server.heal();
        let not_leader = AppendRejection::NotLeader { term: 2, leader: Some(name(1)) };
        assert_eq!(append.await.unwrap(), Err(AppendError::Refused(not_leader)));
        cluster.assert_entries(&[]).await;
    });
}

#[test]
fn node_whose_applier_is_behind_its_claim_refuses_entries() {
    run(1, async |_| {
        let mut nodes = Nodes::new(2);
        for node in 0..2 {
            nodes.start(node).await;
            nodes.commit(1).await;
        }
        let log = Arc::clone(nodes.opened[0].as_ref().unwrap().replica.log());
        // The apply thread waits for the disk while the leadership moves away and back.
        nodes.machines[0].disk().set_sync_time(ms(2000)..=ms(2000));
        let slow = Arc::clone(&log);
        drop(spawn(&nodes.machines[0], async move { slow.snapshot().await }));
        nodes.server.isolate_from_peers(&name(0));
        wait_until(&*nodes.host, "node 1 leads", || nodes.journal(1).term() == 2).await;
        nodes.power_cut(1).await;
        let leads = || log.peers().members()[0].status.is_leader;
        wait_until(&*nodes.host, "node 0 follows", || !leads()).await;
        wait_until(&*nodes.host, "node 0 claims", leads).await;
        assert_eq!(log.term(), 1);
        let answer = log.append("prepared in term 1".into()).await;
        assert!(matches!(answer, Err(AppendError::Refused(_))), "{answer:?}");
    });
}

#[test]
fn append_does_not_name_an_error_that_has_passed() {
    run(1, async |host| {
        let cluster = Cluster::new(1, 1).started().await;
        cluster.server.reject_writes(Some(StoreError::Full("it is full".to_owned())));
        cluster.log(0).append(Bytes::from("refused")).await.unwrap_err();
        cluster.server.reject_writes(None);
        host.sleep(ms(4500)).await;
        // The node waits for the record at a taken place, without an error.
        cluster.server.stall_reads(&name(0));
        cluster.server.edit(|records| records.push(Bytes::from("of another program")));
        let error = cluster.log(0).append(Bytes::from("late")).await.unwrap_err();
        assert!(!format!("{error:?}").contains("it is full"), "{error:?}");
    });
}

#[test]
fn entry_is_split_by_a_limit_that_was_lowered() {
    run(1, async |_| {
        let cluster = Cluster::new(1, 1).started().await;
        let large: &str = "a".repeat(10_000).leak();
        cluster.server.set_properties(|it| it.record_bytes_max = 2048);
        cluster.append(0, &[large]).await;
        cluster.assert_entries(&[large]).await;
    });
}
