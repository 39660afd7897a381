//! The tests named `any_broker` use the brokers of `KAFKA_BROKERS` if it is set, and leave new topics there. All others
//! use the mock cluster. Tests with whole nodes are in `tests/adapters`.

use std::time::{Duration, Instant, UNIX_EPOCH};

use catga_broker::conformance::{Subject, suite};
use catga_broker::{BrokerMessage, Destination, Topic};
use catga_host::TokioHost;
use futures_util::{StreamExt, TryStreamExt};
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::{DefaultProducerContext, FutureProducer, FutureRecord};
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
use rdkafka::{Offset, TopicPartitionList};

use crate::{Kafka, KafkaTopic};

const TIMEOUT: Duration = Duration::from_secs(60);

type Mock = MockCluster<'static, DefaultProducerContext>;

#[test]
fn the_stored_name_of_a_topic_is_unchanged() {
    assert!(
        Kafka::new("localhost:9092").topic("orders").to_string().starts_with("topic orders at ")
    );
}

fn on_mock(partitions: i32) -> (Mock, KafkaTopic) {
    // Before the mock starts OpenSSL, which would then be freed at exit, under the threads of other clients.
    openssl_sys::init();
    let mock = MockCluster::new(1).expect("a cluster");
    mock.create_topic("t", partitions, 1).expect("a topic");
    let topic = Kafka::new(mock.bootstrap_servers()).topic("t");
    (mock, topic)
}

async fn on_any_broker(name: &str, partitions: i32) -> (Option<Mock>, KafkaTopic) {
    let Ok(brokers) = std::env::var("KAFKA_BROKERS") else {
        let (mock, topic) = on_mock(partitions);
        return (Some(mock), topic);
    };
    let name = format!("catga-{name}-{}", UNIX_EPOCH.elapsed().expect("a clock").as_nanos());
    let topic = Kafka::new(brokers).topic(&name);
    let admin: AdminClient<_> = client(&topic);
    let new = NewTopic::new(&name, partitions, TopicReplication::Fixed(-1));
    let created = admin.create_topics([&new], &AdminOptions::new()).await;
    created.expect("an answer").remove(0).expect("a topic");
    // A new partition has no leader at first.
    wait_until(async || starts(topic.clone().from_now()).await.is_ok()).await;
    (None, topic)
}

/// A client of another program, in the group of `topic`.
fn client<T: rdkafka::config::FromClientConfig>(topic: &KafkaTopic) -> T {
    let config = topic.cluster.config(&[("group.id", topic.group_name())]);
    config.expect("valid").create().expect("a client")
}

async fn send(topic: &KafkaTopic, partitions: &[i32], body: &str) {
    let producer: FutureProducer = client(topic);
    for partition in partitions {
        let record = FutureRecord::<str, _>::to(&topic.name).partition(*partition).payload(body);
        producer.send(record, TIMEOUT).await.expect("stored");
    }
}

/// Commits the offset 2 of the partitions 0 and 1 as another consumer.
async fn commit(topic: &KafkaTopic) -> (BaseConsumer, TopicPartitionList) {
    let consumer = client::<BaseConsumer>(topic);
    let mut list = TopicPartitionList::new();
    list.add_partition_range(&topic.name, 0, 1);
    list.set_all_offsets(Offset::Offset(2)).expect("an offset");
    // A new broker has no coordinator at first.
    wait_until(async || consumer.commit(&list, CommitMode::Sync).is_ok()).await;
    (consumer, list)
}

async fn starts(topic: KafkaTopic) -> Result<Vec<u64>, String> {
    let starts = topic.starts().expect("it is declared").await.map_err(|it| it.to_string())?;
    Ok(starts.into_iter().map(|(_, offset)| offset).collect())
}

async fn wait_until(mut is_true: impl AsyncFnMut() -> bool) {
    let since = Instant::now();
    while !is_true().await {
        assert!(since.elapsed() < TIMEOUT, "the condition is still false");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn a_topic_of_any_broker_conforms() {
    let (_mock, topic) = on_any_broker("conforms", 3).await;
    suite(&Subject::new(&TokioHost::current(), topic.clone(), topic).with_too_large(2 << 20)).await;
}

#[tokio::test]
async fn any_broker_returns_records_that_are_larger_than_a_fetch() {
    let (_mock, topic) = on_any_broker("large", 2).await;
    send(&topic, &[0, 1, 0, 1], &"x".repeat(500_000)).await;
    let read = async |number| {
        let entries = topic.read(&topic.partition_name(number), 0).await.expect("a partition");
        let sizes = entries.take(2).map_ok(|it| it.message.body.len()).try_collect::<Vec<_>>();
        assert_eq!(sizes.await, Ok(vec![500_000; 2]));
    };
    tokio::join!(read(0), read(1));
}

#[tokio::test]
async fn any_broker_tells_where_a_new_inbox_begins() {
    let (_mock, topic) = on_any_broker("starts", 3).await;
    send(&topic, &[0, 0, 0, 1, 1, 2], "x").await;
    commit(&topic).await;
    assert_eq!(starts(topic.clone().from_now()).await, Ok(vec![3, 2, 1]));
    assert_eq!(starts(topic.clone().from_group()).await, Ok(vec![2, 2, 0]));
    let error = starts(topic.group("misspelt").from_group()).await.expect_err("no offsets");
    assert!(error.contains("`misspelt` has no offsets"), "{error}");
}

#[tokio::test]
async fn any_broker_keeps_the_offsets_of_a_former_consumer_until_the_inbox_reaches_them() {
    let (_mock, topic) = on_any_broker("former", 2).await;
    let topic = topic.group("former");
    let (former, list) = commit(&topic).await;
    let inbox = topic.for_inbox("in").expect("a topic");
    let stored = |partition| {
        let all = former.committed_offsets(list.clone(), TIMEOUT).expect("offsets");
        all.find_partition(&topic.name, partition).and_then(|it| it.offset().to_raw())
    };
    // Its own offset falls after a restore.
    for offset in [3, 1] {
        inbox.recorded(&topic.partition_name(0), 1);
        inbox.recorded(&topic.partition_name(1), offset);
        wait_until(async || stored(1) == Some(offset.cast_signed())).await;
        assert_eq!(stored(0), Some(2));
    }
}

#[tokio::test]
async fn a_backlog_of_small_records_stays_in_the_broker() {
    let (_mock, topic) = on_mock(1);
    let mut publisher = topic.connect().await.expect("connected");
    for _ in 0..10 {
        let results = publisher.publish(&vec![BrokerMessage::default(); 500]).await;
        assert!(results.iter().all(Result::is_ok));
    }
    let mut claim = topic.clients.fetchers.claim(&topic, 0).expect("a consumer");
    claim.seek(0);
    wait_until(async || claim.position() >= Some(1_000)).await;
    assert!(claim.position() <= Some(1_500), "{:?}", claim.position());
}

#[tokio::test]
async fn a_timeout_names_the_refusal_that_the_client_has_retried() {
    let (mock, topic) = on_mock(1);
    let refusal = RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS;
    mock.request_errors(RDKafkaApiKey::Produce, &[refusal; 500]);
    let mut publisher = topic.connect().await.expect("connected");
    let results = format!("{:?}", publisher.publish(&[BrokerMessage::default()]).await);
    assert!(results.contains("Not enough in-sync replicas"), "{results}");
}

#[test]
fn a_property_takes_effect_or_is_refused_by_its_name() {
    let kafka = Kafka::new("127.0.0.1").property("queue.buffering.max.ms", "7");
    let config = kafka.config(&[("linger.ms", "1")]).expect("valid");
    assert_eq!(config.get("linger.ms"), Some("7"));
    for (name, value, expected) in [
        ("topic.acks", "1", "`acks`: the guarantees"),
        ("enable.auto.commit", "true", "the guarantees"),
        ("partitioner", "random", "the guarantees"),
        ("sasl.password", "secret", "use the methods"),
        ("ssl.keystore.password", "secret", "needs `Kafka::tls`"),
        ("client.name", "secret", "refuses its `client.name`"),
    ] {
        let why = Topic::check(&kafka.clone().property(name, value).topic("t")).expect_err(name);
        assert!(why.contains(expected) && !why.contains("secret"), "{why}");
    }
}
