//! Each cause gets its own advice and no other.

use std::sync::Arc;
use std::time::Duration;

use catga::http::{Role, Server};
use catga_host::Host;
use catga_testkit::{SkippingHost, VirtualHost, run};
use catga_tests::{ms, name, wait_until};
use futures_util::future::join_all;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use serde_json::{Value, json};

use super::workshop::{FOLD, HELD_FOLD, SLOW_MAIL, Work, routes, with_stages, workshop};
use super::{items, number};
use crate::fixture::{Client, Site};

/// Sends copies of `work` to the leader: in each of `rounds` one to each of `streams`, at the same time.
async fn send(site: &Site, (rounds, streams): (usize, usize), work: Work) {
    let leader = &site.nodes[site.leader()];
    let send = |number: usize| leader.send(Work { shelf: number.to_string(), ..work.clone() });
    for _ in 0..rounds {
        let answers = join_all((0..streams).map(|number| send(number).into_future())).await;
        assert!(answers.iter().all(Result::is_ok), "{answers:?}");
    }
}

/// The advice, once the series have all commands.
async fn advice(host: &Arc<VirtualHost>, site: &Site) -> Vec<Value> {
    host.sleep(Duration::from_secs(15)).await;
    items(&site[0].json("/cluster/advice").await["advice"]).to_vec()
}

/// The parameters of the only advice, which has `code`.
fn only(advice: &[Value], code: &str) -> Value {
    assert!(advice.len() == 1 && advice[0]["code"] == code, "{:#}", json!(advice));
    advice[0]["parameters"].clone()
}

#[test]
fn a_healthy_cluster_gets_no_advice_until_its_network_is_slow() {
    let _stages = with_stages();
    run(1, async |host| {
        let site = Site::three_quiet(&host, |_| workshop(), routes).await;
        assert_eq!(site[0].post("/cluster/profile").await.status, 202);
        // A handler that waits for another system holds no thread.
        send(&site, (5, 22), Work { waits_ms: 30, blocks_ms: 1, ..Work::default() }).await;
        assert_eq!(advice(&host, &site).await, [Value::Null; 0]);
        assert_eq!(site[0].json("/cluster/advice").await["commands"], 110.0);

        site.cluster.network().set_latency(ms(30)..=ms(30));
        send(&site, (5, 22), Work::default()).await;
        let found = only(&advice(&host, &site).await, "slow-network");
        assert!(
            found["commands"] == 220.0 && (25.0..40.0).contains(&number(&found["ms"])),
            "{found}"
        );
    });
}

#[test]
fn slow_disks_of_followers_are_not_taken_for_a_slow_network() {
    let _stages = with_stages();
    run(1, async |host| {
        let site = Site::three_quiet(&host, |_| workshop(), routes).await;
        let followers: Vec<_> = (0..3).filter(|number| *number != site.leader()).collect();
        for follower in &followers {
            site.cluster.host(*follower).disk().set_sync_time(ms(110)..=ms(110));
        }
        send(&site, (35, 3), Work::default()).await;
        let advice = advice(&host, &site).await;
        assert_eq!(advice.len(), 2, "{advice:?}");
        for (advice, follower) in advice.chunks(1).zip(followers) {
            let found = only(advice, "slow-disk");
            assert!(found["node"] == name(follower) && found["ms"] == 100, "{found}");
        }
    });
}

#[test]
fn a_disk_is_slow_after_100_slow_syncs_unless_the_processor_is_busy() {
    run(1, async |host| {
        let site = Site::one(&host, workshop(), routes()).await;
        site.cluster.host(0).disk().set_sync_time(ms(12)..=ms(12));
        send(&site, (60, 2), Work::default()).await;
        assert_eq!(advice(&host, &site).await, [Value::Null; 0]);

        send(&site, (50, 1), Work::default()).await;
        let found = only(&advice(&host, &site).await, "slow-disk");
        assert!(found["ms"] == 10 && number(&found["syncs"]) >= 110.0, "{found}");

        let seconds = Family::<[(&str, &str); 1], Counter>::default();
        seconds.get_or_create(&[("state", "waiting")]).inc_by(30);
        site.nodes[0].register_metrics(|it| it.register("processor_seconds", "", seconds));
        assert_eq!(only(&advice(&host, &site).await, "busy-processor")["node"], name(0));
    });
}

#[test]
fn a_hot_stream_gets_advice_after_100_commands() {
    let _stages = with_stages();
    run(1, async |host| {
        let site = Site::one(&host, workshop(), routes()).await;
        let work = |_| site.nodes[0].send(Work { waits_ms: 2, ..Work::on("cup") }).into_future();
        join_all((0..60).map(work)).await;
        assert_eq!(advice(&host, &site).await, [Value::Null; 0]);

        join_all((0..60).map(work)).await;
        let found = only(&advice(&host, &site).await, "hot-stream");
        assert_eq!(
            json!([found["name"], found["commands"], found["percent"]]),
            json!(["shelf/cup", 118, 100.0])
        );
        let seen = site[0].as_role(Role::Viewer).await.get("/cluster/advice").await;
        assert!(seen.text.contains("hot-stream") && !seen.text.contains("cup"), "{}", seen.text);
    });
}

#[test]
fn a_profile_finds_a_blocking_handler() {
    run(1, async |host| {
        let site = Site::one(&host, workshop(), routes()).await;
        send(&site, (100, 1), Work { blocks_ms: 12, ..Work::default() }).await;
        assert_eq!(advice(&host, &site).await, [Value::Null; 0]);

        assert_eq!(site[0].post("/cluster/profile?seconds=1").await.status, 202);
        send(&site, (10, 1), Work { blocks_ms: 12, ..Work::default() }).await;
        let found = only(&advice(&host, &site).await, "blocking-code");
        assert_eq!(
            json!([found["name"], found["longPolls"], found["ms"]]),
            json!(["shop.work", 10, 12.0])
        );
    });
}

/// In virtual time a fold would hold the thread of the commands too. With one worker it gets a thread of its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_slow_fold_is_named() {
    let (_stages, host) = (with_stages(), SkippingHost::current());
    let node = workshop().host(Arc::new(host.clone())).start().await.expect("it starts");
    let client = Client::admin(0, &node, Server::new(node.clone(), routes())).await;
    // They wait, so that all have passed `catch_up` before the first fold.
    let all = (0..100).map(|it| Work { waits_ms: 50, ..Work::on(&format!("{HELD_FOLD}{it}")) });
    let hold = async {
        wait_until("half are applied", || node.projections()[0].behind >= 50).await;
        // The commands that have their verdicts wait in `show` meanwhile.
        for _ in 0..50 {
            wait_until_polled().await;
            host.skip(ms(10));
        }
        FOLD.get_or_init(|| ());
    };
    tokio::join!(join_all(all.map(|work| node.send(work).into_future())), hold);

    let advice = wait_until_advised(&host, &client).await;
    let found = only(items(&advice), "slow-view");
    assert_eq!([&found["view"], &found["message"]], ["tally", "shop.work"]);
}

/// Gives the other tasks a moment of real time.
async fn wait_until_polled() {
    tokio::time::sleep(ms(2)).await;
}

/// Skips time until the series have the commands, and returns the advice.
async fn wait_until_advised(host: &SkippingHost, client: &Client) -> Value {
    for _ in 0..500 {
        host.skip(ms(200));
        wait_until_polled().await;
        let answer = client.json("/cluster/advice").await;
        if answer["commands"] == 100.0 {
            return answer["advice"].clone();
        }
    }
    panic!("the series lack the commands");
}

#[test]
fn a_lag_gets_advice_once_it_has_grown_for_five_minutes() {
    run(1, async |host| {
        let site = Site::one(&host, workshop(), routes()).await;
        let work_for = async |minutes: u64| {
            for _ in 0..minutes * 30 {
                site.nodes[0].send(Work::on(SLOW_MAIL)).await.expect("it is done");
                host.sleep(Duration::from_secs(2)).await;
            }
        };
        work_for(4).await;
        assert_eq!(site[0].json("/cluster/advice").await["advice"], json!([]));
        work_for(2).await;
        let found = only(items(&site[0].json("/cluster/advice").await["advice"]), "growing-lag");
        assert!(found["reader"] == "mail" && number(&found["to"]) > 100.0, "{found}");
    });
}
