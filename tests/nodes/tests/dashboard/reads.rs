//! What clients and operators read at a follower, with a quorum and without one.

use catga::http::{Routes, get};
use catga::prelude::*;
use catga::utoipa::{self, ToSchema};
use catga::{Builder, NodeHandle};
use catga_testkit::run;
use catga_tests::name;
use catga_tests::shop::{Runs, Sum, add, stock};
use serde_json::Value;

use crate::fixture::Site;

const HISTORY: &str = "/cluster/history/events?name=stock.added";

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "items.count", reply = u64)]
struct CountItems {}

struct Counter(NodeHandle);

#[service]
impl Counter {
    async fn count(&self, _query: CountItems) -> Answer<u64> {
        let node = self.0.get()?;
        node.ask(Sum).await
    }
}

fn builder(number: usize) -> Builder {
    stock(&name(number), &Runs::default()).service(|wiring| Counter(wiring.node_handle()))
}

fn routes() -> Routes {
    Routes::new("Shop").route("/items", get::<CountItems>())
}

fn event_count(page: &Value) -> usize {
    page["events"].as_array().expect("a list of events").len()
}

#[test]
fn a_follower_shows_each_write_and_without_a_quorum_serves_local_reads_and_operators() {
    run(1, async |host| {
        let site = Site::three(&host, builder, routes).await;
        let leader = &site.nodes[site.leader()];
        let number = (site.leader() + 1) % 3;
        let follower = &site[number];
        leader.send(add("a")).await.expect("it is added");
        assert_eq!(follower.json("/items").await, 1);
        leader.send(add("a")).await.expect("it is added");
        assert_eq!(event_count(&follower.json(HISTORY).await), 2);

        site.cluster.isolate(number);
        leader.send(add("a")).await.expect("it is added");
        let refusal = follower.get("/items").await;
        assert_eq!(refusal.status, 503, "{}", refusal.text);
        assert!(refusal.text.contains("`Catga-Read: local`"), "{}", refusal.text);
        let local = follower.clone().with_header("catga-read", "local");
        assert_eq!(local.json("/items").await, 2);
        assert_eq!(event_count(&follower.json(HISTORY).await), 2);
        assert_eq!(follower.get("/metrics").await.status, 200);
    });
}
