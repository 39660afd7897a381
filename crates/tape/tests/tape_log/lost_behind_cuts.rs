//! A cut that removes the records by which a node would notice that the store has lost others.

use catga_host::timeout;
use catga_virtual_host::run;

use crate::cluster::ms;
use crate::nodes::{Nodes, on_disk};

/// Node 0 has shut down with 5 events. The store has lost `lost` of them, and node 1 has added 6. Returns the last
/// place that node 0 has read.
async fn after_loss(lost: usize) -> (Nodes, u64) {
    let mut nodes = Nodes::new(2);
    nodes.start(0).await;
    nodes.commit(5).await;
    nodes.stop(0).await;
    let place = nodes.server.ends().last;
    nodes.server.lose_tail(lost);
    nodes.start(1).await;
    nodes.commit(6).await;
    (nodes, place)
}

#[test]
fn node_whose_window_is_cut_starts_only_if_the_store_has_lost_nothing() {
    for (lost, kept) in [0, 3].into_iter().flat_map(|lost| (0..3).map(move |kept| (lost, kept))) {
        run(1, async |_| {
            let (mut nodes, place) = after_loss(lost).await;
            nodes.server.cut(place + 1 - kept);
            if lost == 0 {
                nodes.start(0).await;
                assert_eq!(nodes.journal(0).checkpoint().taken_over, 0);
                nodes.assert_events(11).await;
            } else {
                let refusal = nodes.refusal(0, on_disk(0)).await;
                assert!(refusal.contains("has lost records"), "{refusal}");
            }
        });
    }
}

#[test]
fn node_does_not_start_if_the_rest_of_the_tape_confirms_nothing() {
    run(1, async |_| {
        let (mut nodes, place) = after_loss(3).await;
        nodes.server.edit(|records| records.push("other".into()));
        nodes.server.cut(place);
        let refusal = nodes.refusal(0, on_disk(0)).await;
        assert!(refusal.contains("cannot check"), "{refusal}");
    });
}

#[test]
fn node_with_a_state_fetches_no_snapshot_from_a_store_that_may_have_lost_its_entries() {
    run(1, async |_| {
        let (mut nodes, _) = after_loss(3).await;
        nodes.server.cut(u64::MAX);
        let refusal = nodes.refusal(0, on_disk(0)).await;
        assert!(refusal.contains("start this node with an empty one"), "{refusal}");
        nodes.try_start(0, on_disk(0).with_data_dir("/new")).await.unwrap();
        nodes.assert_events(8).await;
    });
}

#[test]
fn node_that_has_stopped_for_lost_entries_does_not_start_again() {
    run(1, async |_| {
        let mut nodes = Nodes::new(1);
        nodes.start(0).await;
        nodes.commit(5).await;
        // A repeated write has brought the last record back, behind another one.
        let place = nodes.server.ends().last;
        nodes.server.edit(|records| records[place as usize - 2] = "other".into());
        nodes.server.lose_tail(0);
        timeout(&*nodes.host, ms(1000), nodes.journal(0).failed()).await.expect("the node stops");
        nodes.stop(0).await;
        nodes.server.cut(place);
        let refusal = nodes.refusal(0, on_disk(0)).await;
        assert!(refusal.contains("/data/lost-entries has their entries"), "{refusal}");
    });
}
