//! Slow commands, hot streams, profiles and the catalog.

mod advice;
mod hot_views;
mod workshop;

use std::time::Duration;

use catga::RootKeys;
use catga::applications::{Export, Import, MemoryCalls, Shards};
use catga::http::{Role, post};
use catga::prelude::*;
use catga_host::Host;
use catga_testkit::run;
use catga_tests::name;
use catga_tests::shop::{Add, StockAdded};
use futures_util::future::join_all;
use serde_json::{Value, json};

use self::workshop::{Peek, Plan, Sign, Work, routes, with_stages, workshop};
use crate::fixture::Site;

fn items(list: &Value) -> &[Value] {
    list.as_array().expect("a list")
}

fn number(value: &Value) -> f64 {
    value.as_f64().expect("a number")
}

#[test]
fn slow_and_failed_commands_of_all_nodes_are_listed_with_their_stages() {
    let _stages = with_stages();
    // With this seed, the leader's answer and its stages reach the follower before the commit does.
    run(2, async |host| {
        let site = Site::three(&host, |_| workshop(), routes).await;
        let (leader, follower) = (site.leader(), (site.leader() + 1) % 3);
        site.nodes[leader].send(Work::on("quick")).await.expect("it is done");
        let slow = Work { waits_ms: 300, ..Work::on("secret") };
        site.nodes[follower].send(slow).await.expect("it is done");
        site.nodes[leader].send(Work::failing("secret")).await.expect_err("it fails");
        site.nodes[leader].send(Plan { sleeps_ms: 1000 }).await.expect("a saga may take long");

        let listed = site[(leader + 2) % 3].json("/cluster/slow").await;
        let ([slow], [failed]) = (items(&listed["slow"]), items(&listed["failed"])) else {
            panic!("one of each: {listed:#}");
        };
        assert_eq!(
            [&slow["node"], &slow["forwardedTo"]],
            [&name(follower), &name(leader)],
            "{slow:#}"
        );
        let stages = items(&slow["stages"]);
        let handler = stages.iter().find(|it| it["name"] == "handler").expect("it has run");
        assert!(number(&handler["ms"]) >= 300.0 && slow["position"].is_string(), "{slow:#}");
        assert_eq!(stages.iter().map(|it| number(&it["ms"])).sum::<f64>(), slow["durationMs"]);
        assert_eq!([&failed["fault"], &failed["error"]], ["internal", "secret is broken"]);

        let seen = site[0].as_role(Role::Viewer).await.get("/cluster/slow").await;
        assert_eq!(seen.json["failed"][0]["fault"], "internal");
        assert!(!seen.text.contains("secret") && !seen.text.contains("position"), "{}", seen.text);

        site.cluster.kill(follower).await;
        let listed = site[leader].json("/cluster/slow?message=shop.work").await;
        assert_eq!(listed["missing"], json!([{ "node": name(follower), "reason": "silent" }]));
        assert_eq!(site[leader].json("/cluster/slow?message=other").await["failed"], json!([]));
    });
}

#[test]
fn a_list_takes_100_commands_a_second_and_keeps_the_last_256() {
    run(1, async |host| {
        let site = Site::one(&host, workshop(), routes()).await;
        for second in 0..3 {
            host.sleep(Duration::from_secs(1)).await;
            let fail = |_| site.nodes[0].send(Work::failing(&second.to_string())).into_future();
            join_all((0..110).map(fail)).await;
        }
        let listed = site[0].json("/cluster/slow").await;
        assert_eq!((items(&listed["failed"]).len(), number(&listed["skipped"])), (256, 30.0));
        assert_eq!(listed["hasStages"], false);
        let newest = site[0].json("/cluster/slow?limit=100").await;
        assert!(items(&newest["failed"]).iter().all(|it| it["error"] == "2 is broken"));
        assert_eq!(site[0].get("/cluster/slow?limit=257").await.status, 400);
    });
}

#[test]
fn a_hot_stream_stays_on_top_of_many_others_and_expires() {
    run(1, async |host| {
        let site = Site::one(&host, workshop(), routes()).await;
        let work = |shelf: &str, waits_ms| {
            site.nodes[0].send(Work { waits_ms, ..Work::on(shelf) }).into_future()
        };
        join_all((0..5).map(|_| work("hot", 10))).await;
        join_all((0..600).map(|number| work(&(number / 2).to_string(), 1))).await;

        let hot = site[0].json("/cluster/hot-streams").await;
        assert_eq!(items(&hot["items"]).len(), 32);
        let first = &hot["items"][0];
        assert_eq!((&first["name"], number(&first["commands"])), (&json!("shelf/hot"), 4.0));
        // The total includes the 300 streams, most of which are not kept.
        assert!(number(&hot["waitedMs"]) >= number(&first["waitedMs"]) + 300.0, "{hot:#}");
        let seen = site[0].as_role(Role::Viewer).await.get("/cluster/hot-streams").await;
        assert!(seen.json["items"][0]["category"] == "shelf" && !seen.text.contains("hot"));

        host.sleep(Duration::from_secs(60)).await;
        assert_eq!(site[0].json("/cluster/hot-streams").await["items"], json!([]));
    });
}

#[test]
fn an_erasure_hides_earlier_error_texts_and_stream_keys() {
    run(1, async |host| {
        let builder = workshop().personal_data(RootKeys::random());
        let site = Site::one(&host, builder, routes()).await;
        let node = &site.nodes[0];
        node.send(Sign { name: "anna".to_owned() }).await.expect("it is done");
        node.send(Work::failing("anna")).await.expect_err("it fails");
        let work = |_| node.send(Work { waits_ms: 1, ..Work::on("anna") }).into_future();
        join_all((0..2).map(work)).await;
        for path in ["/cluster/slow", "/cluster/hot-streams"] {
            assert!(site[0].get(path).await.text.contains("anna"), "{path}");
        }

        node.people().erase("anna", "she has asked").await.expect("she is erased");
        for path in ["/cluster/slow", "/cluster/hot-streams"] {
            assert!(!site[0].get(path).await.text.contains("anna"), "{path}");
        }
        assert_eq!(site[0].json("/cluster/slow").await["failed"][0]["fault"], "internal");
        node.send(Work::failing("later")).await.expect_err("it fails");
        assert_eq!(site[0].json("/cluster/slow").await["failed"][0]["error"], "later is broken");
    });
}

#[test]
fn a_profile_tells_busy_from_waiting_on_all_nodes_and_ends() {
    run(1, async |host| {
        let site = Site::three(&host, |_| workshop(), routes).await;
        let (leader, follower) = (&site.nodes[site.leader()], (site.leader() + 1) % 3);
        assert_eq!(site[0].json("/cluster/profile").await["profile"], Value::Null);
        for seconds in ["0", "31", "ten"] {
            let refused = site[0].post(&format!("/cluster/profile?seconds={seconds}")).await;
            assert_eq!(refused.status, 400);
        }
        let reader = site[0].as_role(Role::Reader).await;
        assert_eq!(reader.post("/cluster/profile").await.status, 403);
        assert_eq!(site[0].post("/cluster/profile?seconds=2").await.status, 202);
        assert_eq!(site[1].post("/cluster/profile").await.status, 409);

        let work = Work { waits_ms: 40, blocks_ms: 15, fold_ms: 2, ..Work::on("a") };
        leader.send(work).await.expect("it is done");
        site.nodes[follower].ask(Peek { blocks_ms: 3 }).await.expect("it is done");
        leader.send(Plan { sleeps_ms: 0 }).await.expect("it is done");
        host.sleep(Duration::from_secs(2)).await;
        leader.send(Work::on("late")).await.expect("it is done");

        let profile = &site[2].json("/cluster/profile").await["profile"];
        assert_eq!((&profile["isRunning"], items(&profile["nodes"]).len()), (&json!(false), 3));
        let of = |name: &str, field: &str| -> Vec<Value> {
            let frames = items(&profile["frames"]).iter().filter(|it| it["name"] == name);
            frames.map(|it| it[field].clone()).collect()
        };
        // The second call is the saga's, whose time does not include that of its handler.
        assert_eq!(of("shop.work", "calls"), [2], "{profile:#}");
        assert_eq!([of("shop.work", "busyMs"), of("shop.work", "longestMs")], [[20.0], [15.0]]);
        assert_eq!(of("shop.work", "longPolls"), [1]);
        assert!(number(&of("shop.work", "waitingMs")[0]) >= 40.0);
        assert_eq!(of("shop.plan", "busyMs"), [1.0]);
        assert_eq!(of("shop.peek", "busyMs"), [3.0]);
        assert_eq!(of("shop.peek", "node"), [name(follower)]);
        assert_eq!(of("tally", "busyMs"), [2.0; 3]);
        assert_eq!(of("mail", "kind"), ["subscriber"]);
        assert_eq!(site[1].post("/cluster/profile").await.status, 202);
    });
}

contract! { WorkApi: Work }
contract! { StockApi: Add }

#[test]
fn the_catalog_has_handlers_routes_readers_imports_and_exports() {
    run(1, async |host| {
        let calls = MemoryCalls::new();
        let export = Export::new().contract::<WorkApi>().events::<(StockAdded,)>();
        let builder = workshop()
            .export(export.caller("office").over(calls.of("shop")))
            .import(Import::new("stock", calls.of("shop")).contract::<StockApi>())
            .index(catga::Unique::new("shop.serial"))
            .schedule("nightly", "0 3 1 1 *", Work::default)
            .singleton("poller", |_node, _lease| std::future::pending());
        let routes = routes().route("/work", post::<Work>().for_operators());
        let site = Site::one(&host, builder, routes).await;

        let catalog = site[0].as_role(Role::Viewer).await.json("/cluster/catalog").await;
        let messages = items(&catalog["messages"]).iter();
        let messages =
            messages.map(|it| json!([it["name"], it["kind"], it["handler"], it["owner"]]));
        let expected = json!([
            ["shop.peek", "query", "plain", "Workshop"],
            ["shop.plan", "command", "saga", "Workshop"],
            ["shop.sign", "command", "transaction", "Workshop"],
            ["shop.work", "command", "transaction", "Workshop"],
            ["stock.add", "command", "import", "stock"],
        ]);
        assert_eq!(messages.collect::<Value>(), expected);
        let route = &catalog["messages"][3]["routes"][0];
        assert_eq!([&route["method"], &route["path"]], ["POST", "/work"]);
        let readers = json!([{ "kind": "projection", "name": "tally" }, { "kind": "subscriber", "name": "mail" }]);
        // The list also has the events of the other tests in this executable.
        let event = items(&catalog["events"]).iter().find(|it| it["name"] == "stock.added");
        let event = event.expect("it is listed");
        let facts = json!([event["version"], event["category"], event["storedVersions"]]);
        assert_eq!(facts, json!([1, "shelf", []]));
        let of_views = items(&event["readers"]).iter().filter(|it| it["kind"] != "aggregate");
        assert_eq!(of_views.cloned().collect::<Value>(), readers);
        assert_eq!(catalog["indexes"], json!([{ "name": "shop.serial", "kind": "unique" }]));
        let schedule =
            json!({ "name": "nightly", "cron": "0 3 1 1 * UTC", "command": "shop.work" });
        assert_eq!(catalog["schedules"], json!([schedule]));
        assert_eq!(catalog["singletons"], json!(["poller"]));
        assert_eq!(catalog["imports"], json!([{ "application": "stock", "names": ["stock.add"] }]));
        let names = ["shop.work", "stock.added"];
        assert_eq!(catalog["exports"], json!([{ "application": "office", "names": names }]));
    });
}

#[test]
fn the_catalog_of_a_shard_names_it_and_the_others() {
    run(1, async |host| {
        let (shards, calls) = (Shards::hashed("shop", 2), MemoryCalls::new().of("shop-0"));
        let export = Export::new().trusted_shards(&shards).over(calls.clone());
        let builder = Catga::builder().shard(0, Import::sharded(shards, |_| calls.clone()));
        let site = Site::one(&host, builder.export(export), routes()).await;

        let catalog = site[0].as_role(Role::Viewer).await.json("/cluster/catalog").await;
        assert_eq!(catalog["shard"], "shop-0");
        assert_eq!(catalog["shards"], json!({ "shop": ["shop-0", "shop-1"] }));
    });
}
