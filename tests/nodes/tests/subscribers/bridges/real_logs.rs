//! Bridges of three nodes on a Raft log and on a tape, whose leaders lose their power.

use std::collections::BTreeSet;
use std::time::Duration;

use catga::bridges::{Inbox, MemoryBroker, Outbox, Source};
use catga::host::Host;
use catga::prelude::*;
use catga_tests::ledger::*;
use catga_tests::{TestCluster, leader};
use futures_util::future::join_all;

const ROUNDS: u64 = 3;
const PER_ROUND: u64 = 20;

fn count_across_leaders(is_on_tape: bool, is_queue: bool) {
    catga_testkit::run(1, async |host| {
        let cluster = match is_on_tape {
            true => TestCluster::on_server(&host, 1, 3),
            false => TestCluster::on_raft(&host, 1, 3),
        };
        let broker = MemoryBroker::new();
        let (queue, topic) = (broker.queue("commands"), broker.topic("commands"));
        let source: Source = if is_queue { queue.clone().into() } else { topic.clone().into() };
        let start = |number| {
            let builder = ledger().take(Inbox::new(IN, source.clone()).command::<Book>());
            let outbox = Outbox::new(OUT, broker.topic("events")).event::<Booked>();
            cluster.start(number, builder.publish(outbox))
        };
        let mut nodes = join_all((0..3).map(&start)).await;
        for round in 0..ROUNDS {
            let leads = |node: &Node| node.cluster().status().is_leader;
            cluster.wait_until("a node leads", || nodes.iter().any(leads)).await;
            let leader = leader(&nodes);
            let before = nodes[leader].position();
            for number in round * PER_ROUND + 1..=(round + 1) * PER_ROUND {
                let message = message(&number.to_string(), &book("a", number));
                queue.push(message.clone());
                topic.push(message);
            }
            cluster.wait_until("some have counted", || nodes[leader].position() > before).await;
            let counted = nodes[leader].position().offset.0 - before.offset.0;
            assert!(counted < PER_ROUND, "the leader fails while it takes messages");

            cluster.power_cut(leader).await;
            drop(nodes.remove(leader));
            cluster.wait_until("another node leads", || nodes.iter().any(leads)).await;
            cluster.host(leader).power_on();
            nodes.insert(leader, start(leader).await);
            host.sleep(Duration::from_secs(10)).await;
        }
        let expected = Vec::from_iter(1..=ROUNDS * PER_ROUND);
        for node in &nodes {
            assert_eq!(numbers(node).await, expected, "each once, in order");
        }
        let (mut published, mut seen) = (broker.topic("events").messages(), BTreeSet::new());
        published.retain(|message| seen.insert(message.id.clone()));
        assert_eq!(numbers_of(&published), expected, "each with one id, in order");
    });
}

#[test]
fn each_message_counts_once_across_the_leaders_of_a_raft_cluster() {
    count_across_leaders(false, false);
}

#[test]
fn each_message_counts_once_across_the_leaders_of_a_tape() {
    count_across_leaders(true, false);
    count_across_leaders(true, true);
}
