//! The consumer with which an inbox reads a stream.

use catga_broker::{Entries, Topic};
use catga_nats_adapter::JetStream;
use catga_servers::Nats;
use futures_util::StreamExt;
use serde_json::json;

use crate::fixture::{operate, wait_until};

/// Takes the first of 100 messages of a stream that allows one consumer.
async fn reading(url: &str) -> Entries {
    operate(url, "STREAM.CREATE.s", json!({ "name": "s", "max_consumers": 1 })).await;
    let client = async_nats::connect(url).await.expect("connected");
    for _ in 0..100 {
        client.request("s", "x".into()).await.expect("stored");
    }
    let mut entries = JetStream::new(url).stream("s").read("s", 0).await.expect("a stream");
    entries.next().await.expect("an entry").expect("read");
    entries
}

async fn wait_until_no_consumer(url: &str) {
    let count = async || operate(url, "CONSUMER.NAMES.s", json!({})).await["total"].take();
    wait_until(async || (count().await == 0).then_some(())).await;
}

#[tokio::test]
async fn a_reader_that_ends_deletes_its_consumer() {
    let server = Nats::start("").expect("a server");
    let url = server.url();
    let entries = reading(&url).await;
    // So that it does not expire instead.
    let mut consumer = operate(&url, "CONSUMER.LIST.s", json!({})).await["consumers"][0].take();
    consumer["config"]["inactive_threshold"] = json!(3_600_000_000_000_u64);
    let update = format!("CONSUMER.CREATE.s.{}", consumer["name"].as_str().expect("a name"));
    operate(&url, &update, json!({ "stream_name": "s", "config": consumer["config"] })).await;
    drop(entries);
    wait_until_no_consumer(&url).await;
}

#[tokio::test]
async fn a_consumer_expires_soon_and_a_slow_reader_goes_on_without_an_error() {
    let server = Nats::start("").expect("a server");
    let mut entries = reading(&server.url()).await;
    wait_until_no_consumer(&server.url()).await;
    for offset in 2..=100 {
        assert_eq!(entries.next().await.expect("an entry").expect("read").offset, offset);
    }
}
