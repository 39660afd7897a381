use std::sync::Arc;
use std::time::{Duration, Instant};

use catga_mongodb::Mongo;
use catga_servers::MongoSet;
use catga_tape::Store;
pub(crate) use catga_tape::conformance::{assert_unusable, record};
use mongodb::Client;
use mongodb::bson::Document;

/// The collection of the tape 1 of the application `orders`.
pub(crate) const TAPE: &str = "catga_orders.tape_1";

/// Starts a replica set of that many members.
pub(crate) fn set(members: usize) -> MongoSet {
    MongoSet::start(members).expect("a replica set")
}

/// The store of the application `orders`, as another node opens it.
pub(crate) fn store(url: &str) -> Arc<dyn Store> {
    Mongo::new(url).store("orders").expect("a valid URL")
}

/// The URL of `database` in `set`.
pub(crate) fn url(set: &MongoSet, database: &str) -> String {
    set.url().replace("/?", &format!("/{database}?"))
}

/// Runs a command beside the log. By default, a write waits for a majority.
pub(crate) async fn execute(url: &str, database: &str, command: Document) -> Document {
    let client = Client::with_uri_str(url).await.expect("a client");
    let answer = client.database(database).run_command(command).await.expect("executed");
    assert!(!answer.contains_key("writeErrors"), "{answer}");
    answer
}

/// It pauses between two checks, as a node does between its attempts.
pub(crate) async fn wait_until(what: &str, holds: impl AsyncFn() -> bool) {
    let since = Instant::now();
    while !holds().await {
        assert!(since.elapsed() < Duration::from_secs(90), "still waiting until {what}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
