//! Kafka, on the mock broker of librdkafka. [`tansu`] repeats the tests on a broker with files and users.

mod proxy;
mod tansu;

use catga::bridges::{Destination, Kafka, Topic};
use catga::host::TokioHost;
use catga_broker::conformance::{Subject, suite};
use catga_servers::{Certificates, MockKafka};
use futures_util::StreamExt;

use self::proxy::{Login, Proxy};
use crate::bridges::ledger::message;
use crate::bridges::relay::{Relay, TOO_LARGE, expect_outage};

/// A client without a login.
fn client(proxy: &Proxy, files: &Certificates) -> Kafka {
    let kafka = Kafka::new(proxy.address.to_string()).message_bytes_max(65_536);
    kafka
        .tls_identity(files.path("client.pem"), files.path("client.key"))
        .tls_ca(files.path("ca.pem"))
}

/// Runs the conformance suite on the topic `checked`.
async fn expect_conformance(kafka: &Kafka) {
    let (topic, host) = (kafka.topic("checked"), TokioHost::current());
    suite(&Subject::new(&host, topic.clone(), topic).with_too_large(TOO_LARGE)).await;
}

/// Checks that a key chooses the same of the `partitions` of the topic `keyed` as in Kafka's own client.
async fn expect_partition_of_key(kafka: &Kafka, partitions: usize) {
    // The hash of the key, from the tests of Kafka.
    let partition = 479_470_107 % partitions;
    let (topic, mut keyed) = (kafka.topic("keyed"), message("1", &1));
    keyed.key = Some("abc".to_owned());
    let mut publisher = topic.connect().await.expect("connected");
    for _ in 0..2 {
        assert_eq!(publisher.publish(std::slice::from_ref(&keyed)).await, [Ok(())]);
    }
    let topic = topic.skip_to(partition, 1);
    let mut entries = topic.read(&format!("keyed:{partition}"), 0).await.expect("a partition");
    let entry = tokio::time::timeout(std::time::Duration::from_secs(60), entries.next()).await;
    let entry = entry.expect("in time").expect("an entry").expect("read");
    assert_eq!((entry.offset, entry.message.key.as_deref()), (1, Some("abc")));
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_conform_with_tls_and_a_password() {
    let broker = MockKafka::start(&["checked", "keyed"]).expect("a broker");
    let files = Certificates::generate();
    let proxy = Proxy::start(&files, &broker.address(), Login::Proxy).await;
    let anonymous = client(&proxy, &files);
    let kafka = anonymous.clone().sasl_plain("shop", "secret");
    expect_conformance(&kafka).await;
    expect_partition_of_key(&kafka, 4).await;

    expect_outage(kafka.topic("none"), "no such topic").await;
    let others = Certificates::generate();
    expect_outage(kafka.tls_ca(others.path("ca.pem")).topic("checked"), "certificate").await;
    for (kafka, login) in [
        (anonymous.clone().sasl_plain("shop", "no secret"), "PLAIN \0shop\0no secret"),
        (anonymous.clone().scram_sha256("shop", "secret"), "SCRAM-SHA-256 n,,n=shop,"),
        (anonymous.scram_sha512("shop", "secret"), "SCRAM-SHA-512 n,,n=shop,"),
    ] {
        expect_outage(kafka.topic("checked"), "Sasl").await;
        let refused = proxy.refused.lock();
        assert!(refused.iter().any(|it| it.starts_with(login)), "{login}: {refused:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_counts_once_although_the_broker_is_cut_off() {
    let (broker, files) =
        (MockKafka::start(&["relay"]).expect("a broker"), Certificates::generate());
    let proxy = Proxy::start(&files, &broker.address(), Login::Proxy).await;
    let topic = client(&proxy, &files).sasl_plain("shop", "secret").topic("relay");
    let relay = Relay::start(topic.clone(), vec![(topic.into(), true)]).await;
    proxy.is_down.send_replace(true);
    relay.during_outage().await;
    proxy.is_down.send_replace(false);
    relay.finish().await;
}
