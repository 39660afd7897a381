//! Snapshot transfer to replicas that are new or behind the purged log.

use catga_raft::Topic;

use super::nodes::{history_bytes, on_nodes};
use crate::support::{member, ms, name};

#[test]
fn follower_catches_up_after_log_was_trimmed() {
    on_nodes(async |nodes| {
        let follower = nodes.stop_lagging_follower().await;
        nodes.start(follower).await;
        nodes.wait_until_caught_up(follower).await;
        assert!(nodes.traffic.handled(Topic::Snapshot) > 5, "by a snapshot");
        nodes.check().await;
        // It writes its own checkpoints and restarts from them.
        nodes.commit(40).await;
        nodes.stop(follower, true).await;
        let before = nodes.traffic.handled(Topic::Snapshot);
        nodes.start(follower).await;
        nodes.wait_until_caught_up(follower).await;
        assert_eq!(nodes.traffic.handled(Topic::Snapshot), before, "no snapshot is needed");
    });
}

#[test]
fn new_learner_gets_whole_state() {
    on_nodes(async |nodes| {
        nodes.trim_log_behind(3, Some(30)).await;
        nodes.start(3).await;
        let (id, node) = member(3);
        let leader = nodes.at(nodes.leader().expect("one leads"));
        leader.log().raft().add_learner(id, node, false).await.expect("a learner");
        nodes.wait_until_caught_up(3).await;
        assert!(nodes.traffic.handled(Topic::Snapshot) > 5, "by a snapshot");
    });
}

#[test]
fn existing_files_are_not_sent_again() {
    on_nodes(async |nodes| {
        let follower = nodes.stop_lagging_follower().await;
        nodes.start(follower).await;
        nodes.wait_until_caught_up(follower).await;
        nodes.commit(200).await;
        nodes.wait_until_caught_up(follower).await;
        let held = history_bytes(&nodes.hosts[follower]);
        let last = nodes.at(follower).log().progress().last;
        nodes.stop(follower, false).await;
        nodes.trim_log_behind(follower, last).await;
        let before = nodes.traffic.snapshot_bytes();
        nodes.start(follower).await;
        nodes.wait_until_caught_up(follower).await;
        let sent = nodes.traffic.snapshot_bytes() - before;
        let whole = history_bytes(&nodes.hosts[follower]);
        assert!(held > whole / 2, "it had {held} of {whole}");
        assert!(sent > 0 && sent < whole, "{sent} bytes for a history of {whole}");
    });
}

#[test]
fn transfer_resumes_after_link_failure() {
    on_nodes(async |nodes| {
        let follower = nodes.stop_lagging_follower().await;
        nodes.commit(150).await;
        let leader = nodes.leader().expect("one leads");
        nodes.start(follower).await;
        for _ in 0..3 {
            nodes.wait_for_requests(30).await;
            nodes.network.cut(&name(leader), &name(follower));
            nodes.network.cut(&name(follower), &name(leader));
            tokio::time::sleep(ms(400)).await;
            nodes.network.heal_all();
        }
        nodes.wait_until_caught_up(follower).await;
        nodes.check_sent_once(follower);
    });
}

#[test]
fn new_leader_resumes_transfer() {
    on_nodes(async |nodes| {
        let follower = nodes.stop_lagging_follower().await;
        nodes.commit(150).await;
        let leader = nodes.leader().expect("one leads");
        nodes.start(follower).await;
        nodes.wait_for_requests(40).await;
        nodes.stop(leader, false).await;
        let another = || nodes.leader().is_some_and(|now| now != leader);
        nodes.wait_for("another leader", another).await;
        nodes.wait_until_caught_up(follower).await;
        nodes.check_sent_once(follower);
        nodes.start(leader).await;
        nodes.wait_until_caught_up(leader).await;
    });
}

#[test]
fn receiver_keeps_partial_snapshot_after_power_loss() {
    on_nodes(async |nodes| {
        let follower = nodes.stop_lagging_follower().await;
        nodes.commit(150).await;
        nodes.start(follower).await;
        for power in [true, false, true] {
            nodes.wait_for_requests(30).await;
            nodes.stop(follower, power).await;
            nodes.commit(2).await;
            nodes.start(follower).await;
        }
        nodes.wait_until_caught_up(follower).await;
        nodes.check_sent_once(follower);
    });
}

#[test]
fn corrupted_chunk_is_rejected_and_sent_again() {
    on_nodes(async |nodes| {
        let follower = nodes.stop_lagging_follower().await;
        nodes.traffic.flip_after(7);
        let before = nodes.traffic.handled(Topic::Snapshot);
        nodes.start(follower).await;
        nodes.wait_until_caught_up(follower).await;
        let flipped = nodes.traffic.has_flipped();
        assert!(flipped && nodes.traffic.handled(Topic::Snapshot) > before + 7);
    });
}
