//! Inboxes of topics that other producers write.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catga::DataDir;
use catga::bridges::{Inbox, Kafka, KafkaTopic, Topic, bytes_of};
use catga::prelude::*;
use catga_broker::{Bookmark, Reading, Readings, Unavailable};
use catga_tests::copy_dir;
use futures_util::StreamExt;
use rdkafka::Offset;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::{FutureRecord, Producer};
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};

use super::cluster::{Cluster, TIMEOUT, booking, list};
use super::proxy::{Change, Proxy};
use crate::bridges::ledger::*;

async fn inbox(topic: KafkaTopic) -> Node {
    let inbox = Inbox::new(IN, topic).command::<Book>().ignore_others();
    ledger().take(inbox).start().await.expect("it starts")
}

fn committed(group: &BaseConsumer, partition: i32) -> Offset {
    let offsets = group.committed_offsets(list("t", partition, Offset::Invalid), TIMEOUT);
    offsets.expect("offsets").elements()[0].offset()
}

/// The next entry, or the next bookmark without one.
async fn next(readings: &mut Readings) -> Result<Reading, Unavailable> {
    loop {
        let reading = tokio::time::timeout(TIMEOUT, readings.next()).await.expect("in time");
        match reading.expect("it goes on")? {
            Reading::Waiting(_) | Reading::Adopted(_) => {}
            reading => return Ok(reading),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_codecs_tombstones_null_headers_and_gaps_are_read() {
    let cluster = Cluster::start(1, &[("t", 1)]);
    let (proxy, producer) = (Proxy::before(&cluster, None).await, cluster.producer(&[]));
    for (number, codec) in (1..).zip(["gzip", "snappy", "lz4", "zstd"]) {
        cluster.producer(&[("compression.type", codec)]).book(number).await;
    }
    let key = 200_i64.to_be_bytes();
    producer.send(FutureRecord::to("t").key(&key[..])).await;
    let headers = OwnedHeaders::new().insert(Header { key: "ce_type", value: None::<&str> });
    producer.send(FutureRecord::to("t").payload(&*booking(5)).headers(headers)).await;
    for number in [98, 99, 6] {
        producer.book(number).await;
    }
    proxy.changes.lock().extend([(6, Change::Compacted), (7, Change::Compacted)]);

    let topic = Kafka::new(proxy.address.to_string()).topic("t");
    let node = inbox(topic.clone()).await;
    assert_eq!(wait_until_counted(&node, 6).await, [1, 2, 3, 4, 5, 6]);
    assert_eq!(status(&node, IN).dead_letters, 0);
    let tombstone = topic.read("t:0", 4).await.expect("a partition").next().await;
    let tombstone = tombstone.expect("an entry").expect("read").message;
    assert_eq!(tombstone.key.as_deref().map(bytes_of), Some(key.to_vec()));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_committed_transactions_count_and_their_markers_are_no_lag() {
    let cluster = Cluster::start(1, &[("t", 1)]);
    let proxy = Proxy::before(&cluster, None).await;
    let producer = cluster.producer(&[("transactional.id", "shop")]);
    producer.0.init_transactions(TIMEOUT).expect("a producer id");
    for number in [1, 99, 2] {
        producer.0.begin_transaction().expect("begun");
        producer.book(number).await;
        match number {
            99 => producer.0.abort_transaction(TIMEOUT).expect("aborted"),
            _ => producer.0.commit_transaction(TIMEOUT).expect("committed"),
        }
    }
    proxy.changes.lock().insert(2, Change::Aborted);

    let topic = Kafka::new(proxy.address.to_string()).topic("t");
    let (node, group) = (inbox(topic).await, cluster.consumer(IN));
    assert_eq!(wait_until_counted(&node, 2).await, [1, 2]);
    wait_until(&node, "the group is at the end", async || {
        committed(&group, 0) == Offset::Offset(6)
    })
    .await;
    assert_eq!(status(&node, IN).behind, 0);
    node.shutdown().await;
}

/// The mock returns one batch for each fetch, so the transaction takes longer than a broker may be silent.
#[tokio::test(flavor = "multi_thread")]
async fn a_long_aborted_transaction_is_passed() {
    let cluster = Cluster::start(1, &[("t", 1)]);
    let producer = cluster.producer(&[("transactional.id", "import")]);
    producer.0.init_transactions(TIMEOUT).expect("a producer id");
    producer.0.begin_transaction().expect("begun");
    for _ in 0..100 {
        producer.book(99).await;
    }
    producer.0.abort_transaction(TIMEOUT).expect("aborted");
    cluster.producer(&[]).book(1).await;
    let proxy = Proxy::before(&cluster, None).await;
    proxy.changes.lock().extend((0..100).map(|offset| (offset, Change::Aborted)));
    cluster.mock.broker_round_trip_time(1, Duration::from_millis(200)).expect("set");

    let topic = Kafka::new(proxy.address.to_string()).topic("t");
    let mut readings = topic.resume("t:0", Bookmark::default()).await.expect("a partition");
    let first = next(&mut readings).await;
    assert!(matches!(&first, Ok(Reading::Entry(entry, _)) if entry.offset == 101), "{first:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_batch_stops_its_partition_until_it_is_skipped() {
    let cluster = Cluster::start(1, &[("t", 1)]);
    let producer = cluster.producer(&[]);
    let proxy = Proxy::before(&cluster, None).await;
    for number in 1..=3 {
        producer.book(number).await;
    }
    proxy.changes.lock().insert(1, Change::Damaged);
    let topic = Kafka::new(proxy.address.to_string()).topic("t");
    let mut readings = topic.resume("t:0", Bookmark::default()).await.expect("a partition");
    assert!(matches!(next(&mut readings).await, Ok(Reading::Entry(..))));
    let error = next(&mut readings).await.expect_err("it is damaged").to_string();
    assert!(error.contains("partition 0 at offset 1") && error.contains("CRC"), "{error}");

    let node = inbox(topic.skip_to(0, 2)).await;
    assert_eq!(wait_until_counted(&node, 1).await, [3]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_is_a_loss_also_if_the_partition_was_empty_when_it_was_opened() {
    let cluster = Cluster::start(1, &[("t", 1)]);
    let proxy = Proxy::before(&cluster, None).await;
    let topic = Kafka::new(proxy.address.to_string()).topic("t");
    let readings = topic.resume("t:0", Bookmark::default()).await.expect("a partition");
    let opening = tokio::time::timeout(TIMEOUT, readings.skip(1).next()).await.expect("in time");
    let Some(Ok(Reading::Adopted(proof))) = opening else { panic!("{opening:?}") };
    // The mock keeps 5 MiB.
    let (producer, body) = (cluster.producer(&[]), "x".repeat(900_000));
    for _ in 0..7 {
        producer.send(FutureRecord::to("t").payload(&*body)).await;
    }
    for (proof, is_loss) in [(proof, true), (0, false)] {
        let mut readings = topic.resume("t:0", Bookmark { offset: 0, proof }).await.expect("read");
        assert_eq!(matches!(next(&mut readings).await, Ok(Reading::Removed(_))), is_loss);
    }
}

/// `GOLDEN_UNREAD=DIR` writes the directory: the inbox has opened an empty partition.
#[tokio::test(flavor = "multi_thread")]
async fn a_stored_partition_knows_where_it_began() {
    let cluster = Cluster::start(1, &[("t", 1)]);
    let start = async |dir: &Path| {
        let inbox = Inbox::new(IN, Kafka::new(cluster.brokers()).topic("t")).command::<Book>();
        let builder = ledger().take(inbox.ignore_others()).name("golden");
        builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("it starts")
    };
    if let Some(dir) = std::env::var_os("GOLDEN_UNREAD") {
        let (node, group) = (start(dir.as_ref()).await, cluster.consumer(IN));
        wait_until(&node, "it is open", async || committed(&group, 0) == Offset::Offset(0)).await;
        node.shutdown().await;
        return;
    }
    let (producer, body) = (cluster.producer(&[]), "x".repeat(900_000));
    for _ in 0..7 {
        producer.send(FutureRecord::to("t").payload(&*body)).await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/bridges-unread"), dir.path());
    let node = start(dir.path()).await;
    let letters = wait_until_letters(&node, IN, 1).await;
    assert!(letters[0].error.contains("removed the offsets 0 to"), "{}", letters[0].error);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_replaced_between_two_fetches_is_noticed() {
    let clusters = [1, 3].map(|count| (Cluster::start(1, &[("t", 1)]), count));
    for (cluster, count) in &clusters {
        let producer = cluster.producer(&[]);
        for number in 0..*count {
            producer.book(10 * count + number).await;
        }
    }
    let proxy = Proxy::before(&clusters[0].0, None).await;
    let topic = Kafka::new(proxy.address.to_string()).topic("t");
    let mut readings = topic.resume("t:0", Bookmark::default()).await.expect("a partition");
    let Ok(Reading::Entry(_, bookmark)) = next(&mut readings).await else { panic!("no entry") };
    proxy.switch_to(&clusters[1].0);
    let mut error = next(&mut readings).await.expect_err("no record of the new topic");
    // A survey may meet the closed connection first, which is an outage.
    for _ in 0..5 {
        if error.divergence().is_none()
            && let Ok(mut readings) = topic.resume("t:0", bookmark).await
        {
            error = next(&mut readings).await.expect_err("no record of the new topic");
        }
    }
    assert!(error.divergence().is_some(), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn many_partitions_share_connections_and_one_that_hangs_stops_no_other() {
    let cluster = Cluster::start(1, &[("t", 60)]);
    let (proxy, producer) = (Proxy::before(&cluster, None).await, cluster.producer(&[]));
    let busy =
        serde_json::to_string(&Book { note: "busy".to_owned(), ..book("b", 1) }).expect("JSON");
    producer.send(FutureRecord::to("t").partition(0).payload(&*busy)).await;
    let node = inbox(Kafka::new(proxy.address.to_string()).topic("t").group("chosen")).await;
    for partition in 1..60 {
        producer.send(FutureRecord::to("t").partition(partition).payload(&*booking(2))).await;
    }
    wait_until_counted(&node, 59).await;
    let group = cluster.consumer("chosen");
    wait_until(&node, "the group has it", async || committed(&group, 59) == Offset::Offset(1))
        .await;
    assert_eq!(committed(&group, 0), Offset::Offset(0), "it is fetched, and not recorded");
    let connections = proxy.connections.load(Ordering::Relaxed);
    assert!(connections <= 15, "{connections}");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_offsets_of_another_consumer_are_neither_read_nor_replaced() {
    let cluster = Cluster::start(1, &[("t", 1)]);
    let (producer, group) = (cluster.producer(&[]), cluster.consumer(IN));
    for number in 1..=3 {
        producer.book(number).await;
    }
    group.commit(&list("t", 0, Offset::Offset(1)), CommitMode::Sync).expect("committed");
    let proxy = Proxy::before(&cluster, None).await;
    let node = inbox(Kafka::new(proxy.address.to_string()).topic("t")).await;
    assert_eq!(wait_until_counted(&node, 3).await, [1, 2, 3]);
    wait_until(&node, "the client of the group has ended", async || {
        proxy.group_clients_ended.load(Ordering::Relaxed) > 0
    })
    .await;
    assert_eq!(committed(&group, 0), Offset::Offset(1));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inbox_needs_no_group_and_shows_its_lag_while_it_cannot_fetch() {
    let cluster = Cluster::start(1, &[("t", 1)]);
    let deny = |key, error| cluster.mock.request_errors(key, &[error; 1_000]);
    deny(
        RDKafkaApiKey::FindCoordinator,
        RDKafkaRespErr::RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED,
    );
    let producer = cluster.producer(&[]);
    producer.book(1).await;
    // Before the first fetch, since the mock crashes for one without a leader.
    cluster.mock.partition_leader("t", 0, None).expect("no leader");
    let node = inbox(Kafka::new(cluster.brokers()).topic("t")).await;
    wait_until(&node, "the outage shows", async || is_degraded_by(&node, "it has no leader")).await;
    cluster.mock.partition_leader("t", 0, Some(1)).expect("a leader");
    wait_until_counted(&node, 1).await;

    deny(RDKafkaApiKey::Fetch, RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED);
    producer.book(2).await;
    wait_until(&node, "the denial shows", async || is_degraded_by(&node, "Topic authorization"))
        .await;
    wait_until(&node, "the lag shows", async || status(&node, IN).behind == 1).await;
    cluster.mock.clear_request_errors(RDKafkaApiKey::Fetch);
    assert_eq!(wait_until_counted(&node, 2).await, [1, 2]);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_is_read_after_a_denial_of_its_topic_although_another_kept_the_consumer() {
    let cluster = Cluster::start(1, &[("t", 2)]);
    let (producer, topic) = (cluster.producer(&[]), Kafka::new(cluster.brokers()).topic("t"));
    producer.send(FutureRecord::to("t").partition(1).payload("busy")).await;
    producer.book(1).await;
    let mut busy = topic.resume("t:1", Bookmark::default()).await.expect("a partition");
    let mut readings = topic.resume("t:0", Bookmark::default()).await.expect("a partition");
    assert!(matches!(next(&mut busy).await, Ok(Reading::Entry(..))));
    let Ok(Reading::Entry(_, after)) = next(&mut readings).await else { panic!("no entry") };

    let denial = RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED;
    cluster.mock.topic_error("t", denial).expect("denied");
    // The consumer then asks for the metadata.
    let unknown = RDKafkaRespErr::RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART;
    cluster.mock.request_errors(RDKafkaApiKey::Fetch, &[unknown]);
    next(&mut readings).await.expect_err("it is denied");
    drop(readings);
    assert!(topic.resume("t:0", after).await.is_err());
    cluster.mock.topic_error("t", RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR).expect("allowed");
    producer.book(2).await;
    let mut readings = topic.resume("t:0", after).await.expect("a partition");
    let second = next(&mut readings).await;
    assert!(matches!(&second, Ok(Reading::Entry(entry, _)) if entry.offset == 1), "{second:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_new_inbox_begins_where_its_topic_says() {
    let (cluster, dir) =
        (Cluster::start(1, &[("t", 2)]), tempfile::tempdir().expect("a directory"));
    let (producer, group) = (cluster.producer(&[]), cluster.consumer(IN));
    let start = async |topic: KafkaTopic| {
        let builder = ledger().take(Inbox::new(IN, topic).command::<Book>());
        builder.data_dir(DataDir::new(dir.path())).start().await.expect("it starts")
    };
    producer.book(1).await;
    producer.book(2).await;
    group.commit(&list("t", 0, Offset::Offset(1)), CommitMode::Sync).expect("committed");
    let topic = Kafka::new(cluster.brokers()).topic("t");
    let node = start(topic.clone().from_group()).await;
    assert_eq!(wait_until_counted(&node, 1).await, [2]);
    wait_until(&node, "the group follows", async || committed(&group, 0) == Offset::Offset(2))
        .await;
    node.shutdown().await;

    producer.send(FutureRecord::to("t").partition(1).payload(&*booking(3))).await;
    let node = start(topic.from_now()).await;
    assert_eq!(wait_until_counted(&node, 2).await, [2, 3]);
    assert_eq!(status(&node, IN).dead_letters, 0);
    node.shutdown().await;
}
