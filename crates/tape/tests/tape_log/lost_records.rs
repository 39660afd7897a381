//! A store that loses or changes records that nodes have read.

use std::time::Duration;

use bytes::Bytes;
use catga_journal::{AppendError, Log};
use catga_tape::simulated::Faults;
use catga_virtual_host::run;

use crate::cluster::{Cluster, ms, name, without_syncs};

async fn started(nodes: usize) -> Cluster {
    let cluster = Cluster::new(nodes, 1);
    without_syncs(&cluster.server);
    cluster.started().await
}

async fn assert_stops(cluster: &Cluster, node: usize, place: u64, lost: &[&str]) {
    let fault = cluster.failure(node).await.expect("the node goes on with lost records");
    assert!(fault.message().contains(&format!("(from place {place})")), "{fault}");
    let entries = cluster.log(node).lost_entries().into_iter().map(|lost| lost.entry);
    assert_eq!(entries.collect::<Vec<_>>(), lost);
    assert!(cluster.log(node).read_index().await.is_err());
}

#[test]
fn nodes_write_a_lost_tail_again_byte_for_byte() {
    for is_noticed in [true, false] {
        run(1, async |_| {
            let cluster = started(3).await;
            cluster.append(0, &["a"; 150]).await;
            let before = cluster.server.edit(|records| records.clone());
            match is_noticed {
                true => cluster.server.lose_tail(before.len()),
                false => cluster.server.edit(|records| records.truncate(5)),
            }
            cluster.wait_until("the tape is whole", || cluster.end() >= before.len() as u64).await;
            assert!(cluster.server.edit(|records| *records == before));
            cluster.append(0, &["a"]).await;
            cluster.assert_entries(&["a"; 151]).await;
        });
    }
}

#[test]
pub(crate) fn no_node_claims_while_a_peer_has_records_that_the_tape_lacks() {
    assert_no_claim_behind_a_peer(ms(1));
}

#[test]
fn a_claim_waits_for_the_answer_of_a_distant_peer() {
    assert_no_claim_behind_a_peer(ms(75));
}

fn assert_no_claim_behind_a_peer(latency: Duration) {
    run(1, async |host| {
        let mut cluster = started(3).await;
        cluster.server.set_peer_latency(latency);
        host.advance(ms(1000)).await;
        cluster.server.isolate_from_store(&name(2));
        cluster.append(0, &["a", "b", "c"]).await;
        cluster.wait_until("node 1 has read", || cluster.entries(1).len() == 3).await;
        cluster.server.heal();
        cluster.server.isolate_from_store(&name(1));
        cluster.server.lose_tail(3);
        cluster.crash(0).await;
        host.advance(ms(3000)).await;
        assert!(!cluster.leads(2), "the node that is behind has claimed");
        cluster.server.heal();
        cluster.assert_entries(&["a", "b", "c"]).await;
    });
}

#[test]
pub(crate) fn node_stops_if_an_earlier_record_differs_though_the_last_is_the_same() {
    run(1, async |_| {
        let cluster = started(1).await;
        cluster.append(0, &["a", "b", "c"]).await;
        cluster.host.advance(ms(10)).await;
        cluster.server.edit(|records| records[3] = "other".into());
        cluster.server.lose_tail(0);
        assert_stops(&cluster, 0, 4, &["b", "c"]).await;
    });
}

#[test]
pub(crate) fn leader_stops_if_it_reads_another_record_than_was_acknowledged() {
    run(1, async |_| {
        let cluster = started(1).await;
        cluster.server.stall_reads(&name(0));
        cluster.append(0, &["a"]).await;
        cluster.server.edit(|records| records[2] = "other".into());
        cluster.server.heal();
        assert_stops(&cluster, 0, 3, &["a"]).await;
    });
}

#[test]
fn follower_notices_an_unannounced_loss_by_what_the_next_writer_has_read() {
    run(1, async |_| {
        let cluster = started(2).await;
        cluster.server.stall_reads(&name(0));
        cluster.server.edit(|records| records.push("lost".into()));
        cluster.host.advance(ms(10)).await;
        cluster.server.edit(|records| records[2] = "other".into());
        cluster.server.heal();
        cluster.append(0, &["a", "b"]).await;
        assert_stops(&cluster, 1, 3, &[]).await;
    });
}

#[test]
fn node_stops_if_the_loss_is_longer_than_what_it_retains() {
    run(1, async |_| {
        let mut cluster = Cluster::new(1, 1);
        cluster.configure = |options| options.retained_bytes = 1;
        let cluster = cluster.started().await;
        cluster.append(0, &["a", "b", "c"]).await;
        cluster.server.lose_tail(3);
        assert_stops(&cluster, 0, 3, &["c"]).await;
    });
}

#[test]
pub(crate) fn deposed_leader_is_in_doubt_since_the_store_may_lose_the_claim() {
    run(1, async |_| {
        let mut cluster = started(2).await;
        // The write of node 0 is delayed: it is taken off the tape before any node learns of it.
        (0..2).for_each(|node| cluster.server.stall_reads(&name(node)));
        cluster.server.set_faults(Faults { answer_lost: 1.0, ..Faults::default() });
        let append = cluster.begin(0, "a");
        cluster.wait_until("the record is stored", || cluster.end() == 3).await;
        let late: Bytes = cluster.server.edit(Vec::pop).expect("a record");
        cluster.server.set_faults(Faults::default());
        cluster.server.heal();
        cluster.server.isolate(&name(0));
        cluster.wait_until("node 1 claims", || cluster.leads(1)).await;
        cluster.server.heal();
        let answer = append.await.unwrap();
        for node in 0..2 {
            cluster.crash(node).await;
        }
        cluster.server.edit(|records| drop(records.splice(2.., [late])));
        cluster.start(0).await;
        cluster.assert_entries(&["a"]).await;
        assert!(matches!(answer, Err(AppendError::InDoubt(_))), "a refused entry counts");
    });
}

#[test]
fn wait_for_a_repair_begins_again_after_an_outage_of_the_store() {
    run(1, async |host| {
        let mut cluster = Cluster::new(1, 1);
        cluster.configure = |options| options.retained_bytes = 1;
        let cluster = cluster.started().await;
        cluster.append(0, &["a", "b", "c"]).await;
        let before = cluster.server.edit(|records| records.clone());
        cluster.server.lose_tail(3);
        host.advance(ms(1000)).await;
        cluster.server.isolate(&name(0));
        host.advance(ms(20_000)).await;
        cluster.server.heal();
        host.advance(ms(2000)).await;
        cluster.server.edit(|records| *records = before);
        cluster.assert_entries(&["a", "b", "c"]).await;
    });
}
