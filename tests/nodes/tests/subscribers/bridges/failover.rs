//! Bridges of three nodes whose leader changes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use catga::bridges::{Inbox, MemoryBroker, Outbox, Source};
use catga::host::Host;
use catga::prelude::*;
use catga_fuzz::by_tier;
use catga_testkit::VirtualHost;
use catga_tests::TestCluster;
use catga_tests::ledger::*;
use catga_tests::shared_log::UnknownAppend;

const COUNT: u64 = 60;

/// If the nodes are balanced, the first one has no bridges, and leads at first.
async fn start(
    host: &Arc<VirtualHost>,
    broker: &MemoryBroker,
    source: &Source,
    is_balanced: bool,
) -> (TestCluster, [Node; 3]) {
    let cluster = TestCluster::in_memory(host);
    let builder = |number| {
        let builder = if is_balanced { ledger().balanced() } else { ledger() };
        if is_balanced && number == 0 {
            return builder;
        }
        let builder = builder.take(Inbox::new(IN, source.clone()).command::<Book>());
        builder.publish(Outbox::new(OUT, broker.topic("events")).event::<Booked>())
    };
    let nodes = cluster.start_all(builder).await;
    (cluster, nodes)
}

/// Each seventh message is poison.
async fn count_under_faults(host: Arc<VirtualHost>, is_queue: bool, is_balanced: bool) {
    let broker = MemoryBroker::new();
    let (queue, topic) = (broker.queue("commands"), broker.topic("commands"));
    let source = if is_queue { queue.clone().into() } else { topic.clone().into() };
    let (cluster, nodes) = start(&host, &broker, &source, is_balanced).await;
    let below = |end: u64| (host.random() % end) as usize;
    for number in 1..=COUNT {
        let id = number.to_string();
        let message = if number % 7 == 0 {
            message(&id, &"garbage")
        } else {
            message(&id, &book("a", number))
        };
        queue.push(message.clone());
        topic.push(message);
        match below(12) {
            0 | 1 => cluster.log().elect(Some(below(3))),
            2 => cluster.isolate(below(3)),
            3 | 4 => cluster.heal(),
            5 => cluster
                .log()
                .set_unknown_appends(below(3), [UnknownAppend::Committed, UnknownAppend::Lost]),
            6 => broker.stop(),
            _ => broker.resume(),
        }
        host.sleep(Duration::from_millis([0, 1, 300, 4000][below(4)])).await;
    }
    broker.resume();
    cluster.heal();
    cluster.log().elect(Some(0));
    host.sleep(Duration::from_secs(120)).await;
    let expected = Vec::from_iter((1..=COUNT).filter(|number| number % 7 != 0));
    assert_eq!(numbers(&nodes[1]).await, expected, "each once, in order");
    assert_eq!(
        nodes[2].letters().with_source(IN).all().await.expect("listed").len() as u64,
        COUNT / 7
    );
    let (mut published, mut seen) = (broker.topic("events").messages(), BTreeSet::new());
    published.retain(|message| seen.insert(message.id.clone()));
    assert_eq!(numbers_of(&published), expected, "each with one id, in order");
}

#[test]
fn each_message_counts_once_under_random_faults() {
    // The seeds 0, 1, 8 and 9 have a queue and a topic, each with and without balancing.
    for seed in (0..16).filter(|seed| seed % 8 < by_tier(2, 8)) {
        catga_testkit::run(seed, async |host| {
            count_under_faults(host, seed % 2 == 0, seed >= 8).await
        });
    }
}

#[test]
fn nothing_is_acknowledged_while_the_journal_is_unavailable() {
    catga_testkit::run(1, async |host| {
        let broker = MemoryBroker::new();
        let queue = broker.queue("commands");
        let (cluster, nodes) = start(&host, &broker, &queue.clone().into(), false).await;
        // The leader still believes that it leads.
        cluster.isolate(0);
        queue.push(message("1", &book("a", 1)));
        host.sleep(Duration::from_secs(3600)).await;
        assert_eq!(queue.messages().len(), 1);
        assert!(is_degraded_by(&nodes[0], "inbox `in` cannot continue"), "{:?}", nodes[0].health());
        cluster.heal();
        wait_until(&nodes[0], "it is acknowledged", async || queue.messages().is_empty()).await;
        assert_eq!(numbers(&nodes[0]).await, [1]);
        assert_eq!(nodes[0].letters().with_source(IN).all().await, Ok(Vec::new()));
    });
}
