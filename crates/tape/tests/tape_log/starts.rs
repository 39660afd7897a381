//! Starts, and the reasons why they fail.

use std::sync::Arc;

use catga_host::Host;
use catga_journal::Log;
use catga_tape::has_journal;
use catga_tape::simulated::Faults;
use catga_virtual_host::run;

use crate::cluster::{Cluster, ms, name};

async fn refusal(cluster: &mut Cluster, node: usize) -> String {
    cluster.try_start(node).await.expect_err("the start fails").to_string()
}

#[test]
fn nodes_that_start_at_once_create_one_journal() {
    run(1, async |host| {
        let mut cluster = Cluster::new(5, 1);
        let (store, _) = cluster.server.connect(&(host.clone() as Arc<dyn Host>), name(9));
        assert_eq!(has_journal(&*host, &*store).await, Ok(false));
        for (node, start) in [0, 1, 2, 3, 4].map(|node| (node, cluster.launch(node, name(node)))) {
            cluster.logs[node] = Some(Arc::new(start.await.unwrap().unwrap()));
        }
        cluster.append(cluster.leader().await, &["a"]).await;
        cluster.assert_entries(&["a"]).await;
        assert_eq!(has_journal(&*host, &*store).await, Ok(true));
    });
}

#[test]
fn second_process_of_a_name_is_refused_and_disturbs_nothing() {
    run(1, async |_| {
        let mut cluster = Cluster::new(2, 1);
        cluster.start(0).await;
        let fault = cluster.launch(1, name(0)).await.unwrap().unwrap_err();
        assert!(fault.message().starts_with("node1 runs already"), "{fault}");
        cluster.append(cluster.leader().await, &["a"]).await;
        assert_eq!(cluster.log(0).peers().members().len(), 1);
    });
}

#[test]
fn start_waits_for_the_store_and_fails_after_a_time_without_progress() {
    run(1, async |host| {
        let mut cluster = Cluster::new(1, 1);
        cluster.server.isolate(&name(0));
        assert!(refusal(&mut cluster, 0).await.contains("cannot reach the simulated server"));
        assert!((ms(60_000)..ms(62_000)).contains(&host.now()));
        cluster.configure = |options| options.start_wait = std::time::Duration::MAX;
        let start = cluster.launch(0, name(0));
        host.advance(ms(500_000)).await;
        cluster.server.heal();
        start.await.unwrap().expect("the store is back in time");
    });
}

#[test]
fn start_that_makes_progress_may_take_longer_than_its_wait() {
    run(1, async |host| {
        let mut cluster = Cluster::new(2, 1);
        cluster.start(0).await;
        cluster.append(cluster.leader().await, &["a"; 5]).await;
        let mut held_back = cluster.server.edit(|records| records[2..].to_vec());
        cluster.crash(0).await;
        // The node learns the end of the tape, and then gets its records one by one.
        cluster.configure = |options| options.timing.check_interval = ms(1_000_000);
        cluster.server.stall_reads(&name(1));
        let start = cluster.launch(1, name(1));
        host.advance(ms(100)).await;
        for place in 3..=7 {
            cluster.server.edit(|records| {
                records.truncate(place - 1);
                records.push(held_back.remove(0));
            });
            cluster.server.heal();
            host.advance(ms(20_000)).await;
        }
        start.await.unwrap().expect("each record was progress");
    });
}

#[test]
fn journal_of_another_application_or_a_newer_format_or_with_a_corrupt_record_is_refused() {
    run(1, async |_| {
        let mut cluster = Cluster::new(1, 1).started().await;
        cluster.append(0, &["a"]).await;
        cluster.crash(0).await;

        cluster.configure = |options| options.application = "bank".to_owned();
        assert!(refusal(&mut cluster, 0).await.contains("application `shop`, and this is `bank`"));
        cluster.configure = |_| {};

        let mut record = cluster.server.edit(|records| records[2].to_vec());
        record[12] = 2;
        cluster.server.edit(|records| records[2] = record.clone().into());
        let corrupt = refusal(&mut cluster, 0).await;
        assert!(corrupt.contains("place 3") && corrupt.contains("it is corrupt"), "{corrupt}");

        let checksum = xxhash_rust::xxh3::xxh3_64(&record[12..]);
        record[4..12].copy_from_slice(&checksum.to_le_bytes());
        cluster.server.edit(|records| records[2] = record.into());
        assert!(refusal(&mut cluster, 0).await.contains("(format 2, this build reads 1)"));

        cluster.server.edit(|records| records[0] = "foreign".into());
        assert!(refusal(&mut cluster, 0).await.contains("does not begin with its genesis record"));
        assert_eq!(cluster.end(), 3, "nothing was written");
    });
}

#[test]
fn lost_tape_is_never_created_again() {
    run(1, async |_| {
        let mut cluster = Cluster::new(2, 1).started().await;
        cluster.crash(1).await;
        cluster.server.lose_tapes();
        assert!(refusal(&mut cluster, 1).await.contains("has lost the journal"));
        let log = cluster.log(0);
        cluster.wait_until("the log is unavailable", || log.unavailable().is_some()).await;
    });
}

#[test]
pub(crate) fn applier_with_a_state_gets_only_the_later_entries() {
    run(1, async |_| {
        let mut cluster = Cluster::new(1, 1).started().await;
        cluster.append(0, &["a", "b"]).await;
        cluster.recorder.checkpoint(0);
        cluster.append(0, &["c"]).await;
        cluster.crash(0).await;
        cluster.started().await.assert_entries(&["a", "b", "c"]).await;
    });
}

#[test]
pub(crate) fn new_node_fetches_the_state_below_a_cut_from_a_peer() {
    run(1, async |_| {
        let mut cluster = Cluster::new(2, 1);
        cluster.start(0).await;
        cluster.append(cluster.leader().await, &["a", "b", "c"]).await;
        cluster.server.cut(cluster.end());
        cluster.start(1).await;
        cluster.append(0, &["d"]).await;
        cluster.assert_entries(&["a", "b", "c", "d"]).await;
        assert_eq!(cluster.recorder.installs(1), 1);

        for node in 0..2 {
            cluster.crash(node).await;
        }
        assert!(refusal(&mut cluster, 1).await.contains("no other node is running"));
    });
}

#[test]
fn snapshot_of_many_parts_arrives_though_messages_are_lost() {
    run(1, async |host| {
        let mut cluster = Cluster::new(2, 1);
        cluster.server.set_message_bytes_max(1024);
        cluster.start(0).await;
        let entry = "a".repeat(200_000);
        cluster.log(cluster.leader().await).append(entry.clone().into()).await.unwrap();
        cluster.server.cut(cluster.end());
        cluster.server.set_faults(Faults { lost: 0.05, ..Faults::default() });
        let start = catga_host::timeout(&*host, ms(200_000), cluster.start(1)).await;
        start.expect("the transfer ends");
        assert!(cluster.entries(1) == [entry]);
    });
}
