//! Runs the manual's recipe for read models in MongoDB.

use std::time::Duration;

use catga::aggregates::StreamName;
use catga::history::Offset;
use catga::{EventMeta, Position};
use catga_servers::MongoSet;

include!("mongo_read_model/recipe.rs");

#[test]
fn the_manual_shows_this_recipe() {
    let page = include_str!("../../../../docs/recipes/read-models-in-mongodb.md");
    let recipe = format!("```rust\n{}```\n", include_str!("mongo_read_model/recipe.rs"));
    assert!(page.contains(&recipe), "copy recipe.rs into the page");
}

async fn wait_until_stored(documents: &Collection<Document>, version: i64) -> Document {
    loop {
        match documents.find_one(doc! { "versions.sales-1": version }).await.expect("read") {
            Some(document) => return document,
            None => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_counts_once_and_one_of_a_restored_journal_is_an_error() {
    let set = MongoSet::start(1).expect("a replica set");
    let documents = open_sales(&set.url()).await.expect("a client");
    let node = start(documents.clone()).await.expect("it starts");
    let sold = |cents| Sold { sku: "tea".to_owned(), cents };
    for cents in [250, 100] {
        node.publish(sold(cents)).await.expect("recorded");
    }
    let stored = tokio::time::timeout(Duration::from_secs(60), wait_until_stored(&documents, 2));
    let stored = stored.await.expect("both events are stored");
    node.shutdown().await;
    assert_eq!(stored.get_i64("cents").ok(), Some(350));
    assert_eq!(stored.get_str("_id").ok(), Some("article/tea"));

    let text = |field| stored.get_str(field).expect("a text");
    let journal = u64::from_str_radix(text("journal"), 16).expect("an incarnation");
    let sales = Sales { documents: documents.clone() };
    let delivery = |stream, incarnation, version, at| {
        let position = Position { incarnation, partition: 0, offset: Offset(version) };
        let stream = StreamName::from_stored(stream);
        let meta = EventMeta::new(position, stream, version, Timestamp::from_millis(at));
        Delivery::new("sales-1", Some(meta), 2)
    };
    let deliver = async |incarnation, version, at| {
        sales.sold(&sold(1), &delivery("article/tea", incarnation, version, at)).await
    };
    for version in [1, 2] {
        deliver(journal, version, 0).await.expect("a repetition succeeds");
        let error = deliver(journal ^ 1, version + 1, 0).await.expect_err("another incarnation");
        assert!(error.to_string().contains("build the documents again"), "{error}");
        deliver(journal, version, 1 << 50).await.expect_err("a version that is used again");
    }
    assert_eq!(documents.find_one(doc! {}).await.expect("read").as_ref(), Some(&stored));

    let position = Position { incarnation: journal, partition: 0, offset: Offset(1) };
    let meta = EventMeta::new(
        position,
        StreamName::from_stored(text("_id")),
        1,
        Timestamp::from_millis(0),
    );
    let overtaken = Delivery::new("refunds", Some(meta), 1);
    for _ in 0..2 {
        apply_once(&documents, &overtaken, doc! { "$inc": { "cents": -30_i64 } })
            .await
            .expect("applied");
    }
    let refunded = documents.find_one(doc! {}).await.expect("read").expect("a document");
    assert_eq!(refunded.get_i64("cents").ok(), Some(320));

    let database = documents.client().database("shop");
    let ignoring_case =
        doc! { "create": "caseless", "collation": { "locale": "en", "strength": 2 } };
    database.run_command(ignoring_case).await.expect("created");
    let sales = Sales { documents: database.collection("caseless") };
    sales.sold(&sold(1), &delivery("article/aB", 1, 1, 0)).await.expect("stored");
    for version in [1, 2] {
        let other = sales.sold(&sold(1), &delivery("article/Ab", 1, version, 0)).await;
        other.expect_err("it must not count as an event of the first stream");
    }
}
