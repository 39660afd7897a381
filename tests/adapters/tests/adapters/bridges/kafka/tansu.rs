//! The second broker. Only `cargo xtask test --long` builds it, and runs these tests.

use catga::bridges::Kafka;
use catga_servers::{Certificates, Tansu};
use rskafka::client::ClientBuilder;

use super::proxy::{Login, Proxy};
use super::{client, expect_conformance, expect_partition_of_key};
use crate::bridges::relay::{Relay, expect_outage};

async fn create(broker: &Tansu, topic: &str, partitions: i32) {
    let client = ClientBuilder::new(vec![broker.address()]).build().await.expect("connected");
    let controller = client.controller_client().expect("a controller");
    controller.create_topic(topic, partitions, 1, 30_000).await.expect("a topic");
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_conform_with_tls_and_a_password() {
    let (mut broker, files) = (Tansu::start().expect("a broker"), Certificates::generate());
    create(&broker, "checked", 3).await;
    create(&broker, "keyed", 7).await;
    broker.add_user("shop", "secret").expect("a user");
    broker.restart().expect("it starts again");
    let proxy = Proxy::start(&files, &broker.address(), Login::Broker).await;
    let anonymous = client(&proxy, &files);
    expect_conformance(&anonymous.clone().scram_sha256("shop", "secret")).await;
    expect_partition_of_key(&anonymous.clone().scram_sha512("shop", "secret"), 7).await;
    expect_outage(anonymous.scram_sha256("shop", "no secret").topic("checked"), "Sasl").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_counts_once_although_the_broker_is_killed() {
    let mut broker = Tansu::start().expect("a broker");
    create(&broker, "relay", 3).await;
    let topic = Kafka::new(broker.address()).message_bytes_max(65_536).topic("relay");
    let relay = Relay::start(topic.clone(), vec![(topic.into(), true)]).await;
    broker.kill().expect("killed");
    relay.during_outage().await;
    broker.restart().expect("it starts again");
    relay.finish().await;
}
