//! What the nodes sample, how it is merged, and what outlasts a restart.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::applications::{Export, Import, MemoryCalls};
use catga::http::Routes;
use catga::prelude::*;
use catga_host::{Host, Open};
use catga_monitor::{Monitor, SeriesQuery, ServerFacts, Split};
use catga_operator_api::monitoring::{ChangeKind, ClusterSeries, Metric};
use catga_testkit::{VirtualHost, run};
use catga_tests::TestCluster;
use catga_tests::shop::{CreateOnlyOrder, CreateOrder, OrderCreated, order, shop};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use serde_json::json;

use crate::fixture::Site;

const STEP: Duration = Duration::from_secs(10);
const FILE: &str = "/data/series";

/// What the first release has saved after three orders. It is never changed.
const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../golden/charts/series");

contract! { Ordering: CreateOrder }

/// A node without peers, which can be stopped and started again.
struct Single {
    cluster: TestCluster,
    monitor: Monitor,
}

impl Single {
    async fn start(cluster: TestCluster, version: &str) -> Self {
        let node = cluster.start_alone(0, shop()).await.expect("the node starts");
        let facts = ServerFacts { version: version.to_owned(), ..ServerFacts::default() };
        Self { monitor: Monitor::start(&node, facts), cluster }
    }

    /// Starts a node, and lets it sample three orders.
    async fn with_orders(host: &Arc<VirtualHost>) -> Self {
        let single = Self::start(TestCluster::on_raft(host, 1, 1), "1.0").await;
        for customer in ["ann", "bo", "chen"] {
            order(single.monitor.node(), customer).await;
        }
        host.sleep(2 * STEP).await;
        single
    }

    async fn stop(self) -> TestCluster {
        self.monitor.stop().await;
        self.monitor.node().shutdown().await;
        self.cluster
    }

    fn commands(&self, seconds: u32) -> ClusterSeries {
        let query = SeriesQuery::new(seconds, 360).select(Metric::Commands, Split::None);
        self.monitor.own_series(&query.with_changes())
    }
}

fn total(series: &ClusterSeries, metric: Metric) -> f64 {
    series.of(metric).map(|line| line.total()).sum()
}

#[test]
fn each_command_counts_once_although_the_clocks_differ() {
    run(1, async |host| {
        let site = Site::three(&host, |_| shop(), || Routes::new("Shop")).await;
        let follower = (site.leader() + 1) % 3;
        site.cluster.host(follower).step_wall_back(Duration::from_secs(125));
        host.sleep(2 * STEP).await;
        for node in &site.nodes {
            order(node, "ann").await;
        }
        let second = site.nodes[0].send(CreateOnlyOrder { customer: "ann".into() }).await;
        second.expect_err("she has an order");
        host.sleep(2 * STEP).await;

        let select = "select=commands:subject&select=rejections&select=latency&select=faults&select=lag:subject";
        let series = site[0].json(&format!("/cluster/series?seconds=30&points=1&{select}")).await;
        let line = |metric, subject: Option<&str>, value| json!({ "metric": metric, "subject": subject, "part": null, "values": [value] });
        let expected = [
            line("commands", Some("order.create"), 3.0),
            line("commands", Some("order.create-only"), 1.0),
            line("rejections", None, 1.0),
            line("latency", None, 4.0),
            line("lag", Some("orders"), 0.0),
        ];
        assert_eq!(series["series"], json!(expected));

        for wrong in ["seconds=86401", "points=0", "select=nothing", "select=lag:x", "range=1h"] {
            let reply = site[0].get(&format!("/cluster/series?{wrong}")).await;
            assert_eq!(reply.status, 400, "{wrong}: {}", reply.text);
        }
    });
}

#[test]
fn a_follower_that_has_stalled_does_not_lower_the_rate_of_the_cluster() {
    run(1, async |host| {
        let site = Site::three(&host, |_| shop(), || Routes::new("Shop")).await;
        let leader = site.leader();
        let follower = site.cluster.host((leader + 1) % 3);
        for second in 0..33 {
            match second {
                1 => follower.pause(),
                25 => follower.resume(),
                _ => {}
            }
            order(&site.nodes[leader], &format!("customer{second}")).await;
            host.sleep(Duration::from_secs(1)).await;
        }
        let series = site[leader].json("/cluster/series?seconds=20&select=commands").await;
        assert_eq!(series["missing"], json!([]));
        for point in 0..2 {
            let [count, seconds] = [&series["series"][0]["values"], &series["seconds"]]
                .map(|values| values[point].as_f64().expect("it was sampled"));
            assert!((0.75..1.25).contains(&(count / seconds)), "{series}");
        }
    });
}

#[test]
fn series_outlast_a_deployment_with_a_gap_and_a_mark() {
    run(1, async |host| {
        let cluster = Single::with_orders(&host).await.stop().await;
        host.sleep(6 * STEP).await;
        let single = Single::start(cluster, "1.1").await;
        order(single.monitor.node(), "dora").await;
        host.sleep(2 * STEP + STEP / 2).await;

        let series = single.commands(100);
        let (zero, gap) = (Some(0.0), None);
        let expected = [Some(3.0), zero, zero, gap, gap, gap, gap, gap, Some(1.0), zero];
        assert_eq!(series.series[0].values, expected);
        assert_eq!(total(&single.commands(86_400), Metric::Commands), 4.0);
        let kinds: Vec<_> = series.changes.iter().map(|change| change.kind).collect();
        assert_eq!(kinds, [ChangeKind::Build, ChangeKind::Stopped, ChangeKind::Started]);
        assert_eq!(series.changes[0].parameters["before"], "1.0");
    });
}

#[test]
fn a_killed_node_has_saved_its_series_within_five_minutes() {
    run(1, async |host| {
        let Single { cluster, monitor } = Single::with_orders(&host).await;
        host.sleep(30 * STEP).await;
        cluster.kill(0).await;
        drop(monitor);
        let single = Single::start(cluster, "1.0").await;
        host.sleep(STEP).await;
        assert_eq!(total(&single.commands(3600), Metric::Commands), 3.0);
    });
}

#[test]
fn a_corrupt_file_is_ignored_and_none_is_written_when_space_is_short() {
    run(1, async |host| {
        let cluster = Single::with_orders(&host).await.stop().await;
        let disk = cluster.host(0).disk().clone();
        let length = disk.contents(FILE).expect("it was saved").len() as u64;
        disk.flip_bit(FILE, length - 1).expect("it exists");
        let corrupt = disk.contents(FILE).expect("it exists");

        let single = Single::start(cluster, "1.0").await;
        order(single.monitor.node(), "dora").await;
        host.sleep(2 * STEP).await;
        assert_eq!(total(&single.commands(3600), Metric::Commands), 1.0);
        disk.set_capacity(disk.used_bytes() + (100 << 20));
        single.stop().await;
        assert_eq!(disk.contents(FILE).expect("it exists"), corrupt);
    });
}

#[test]
fn the_file_of_the_first_release_is_read() {
    run(1, async |host| {
        let cluster = Single::with_orders(&host).await.stop().await;
        let files = cluster.host(0).files();
        files.remove(Path::new(FILE)).expect("it was saved");
        let file = files.open(Path::new(FILE), Open::Create).expect("it is new");
        file.write_at(&std::fs::read(GOLDEN).expect("the golden file"), 0).expect("written");
        let single = Single::start(cluster, "2.0").await;
        host.sleep(STEP).await;
        let series = single.commands(3600);
        assert_eq!(total(&series, Metric::Commands), 3.0);
        assert_eq!(series.changes[0].parameters["before"], "1.0");
    });
}

#[test]
fn messages_series_and_answers_are_bounded() {
    run(1, async |host| {
        let node = Catga::builder().host(host.clone()).start().await.expect("it starts");
        let monitor = Monitor::start(&node, ServerFacts::default());
        let [commands, calls] = ["commands", "outside_attempts"].map(|name| {
            let family = Family::<[(&str, String); 2], Counter>::default();
            node.register_metrics(|registry| registry.register(name, "", family.clone()));
            family
        });
        let count = |family: &Family<_, Counter>, label, numbers| {
            for number in 0..numbers {
                let outcome = ("outcome", "ok".to_owned());
                family.get_or_create(&[(label, format!("\"{number}\\")), outcome]).inc();
            }
        };
        count(&commands, "message", 60);
        count(&calls, "name", 2100);
        host.sleep(STEP + STEP / 2).await;

        let ask = |metric, points| {
            monitor
                .own_series(&SeriesQuery::new(10 * points, points).select(metric, Split::Subject))
        };
        let messages = ask(Metric::Commands, 1).series;
        assert_eq!(messages[0].subject.as_deref(), Some("\"0\\"));
        assert_eq!((messages.len(), messages[50].subject.as_deref()), (51, Some("other")));
        assert_eq!(messages[50].total(), 10.0);
        let systems = ask(Metric::DependencyCalls, 1);
        // Seven more are those of the states of sagas and sends.
        assert_eq!((systems.series.len(), systems.truncated), (2000 - 51 - 7, true));
        assert!(!ask(Metric::Commands, 1).truncated, "none of these was dropped");
        let query = SeriesQuery::new(300, 30).select(Metric::DependencyCalls, Split::Subject);
        let large = monitor.series(&query).await;
        assert!(large.truncated && large.missing.is_empty() && !large.series.is_empty());

        commands.clear();
        count(&commands, "message", 1);
        commands.get_or_create(&[("message", "\"0\\".into()), ("outcome", "ok".into())]).inc_by(4);
        calls.clear();
        host.sleep(STEP).await;
        commands.clear();
        count(&commands, "message", 1);
        host.sleep(STEP).await;
        let restarted = &ask(Metric::Commands, 2).series[0];
        assert_eq!(restarted.values, [Some(4.0), Some(1.0)], "a count that begins again");
    });
}

#[test]
fn both_applications_count_their_calls_and_the_lag_of_a_copy() {
    run(1, async |host| {
        let calls = MemoryCalls::new();
        let export = Export::new().contract::<Ordering>().events::<(OrderCreated,)>();
        let callee = shop().export(export.caller("web").over(calls.of("shop")));
        let callee = callee.host(host.clone()).start().await.expect("it starts");
        let import = Import::new("shop", calls.of("web")).contract::<Ordering>();
        let caller = Catga::builder().import(import.events::<(OrderCreated,)>());
        let caller = caller.host(host.clone()).start().await.expect("it starts");
        let [shop, web] = [&callee, &caller].map(|it| Monitor::start(it, ServerFacts::default()));
        let metrics = [Metric::ImportCalls, Metric::ImportFaults, Metric::ImportLag];
        let metrics = metrics.into_iter().chain([Metric::ExportCalls, Metric::ExportLag]);
        let query =
            metrics.fold(SeriesQuery::new(600, 1), |all, it| all.select(it, Split::Subject));

        order(&caller, "ann").await;
        host.sleep(2 * STEP).await;
        let exported = shop.own_series(&query);
        assert_eq!(total(&exported, Metric::ExportCalls), 1.0);
        assert_eq!(exported.of(Metric::ExportLag).count(), 1);
        assert!(total(&web.own_series(&query), Metric::ImportLag) < 1.0);

        callee.shutdown().await;
        caller.send(CreateOrder::for_customer("bo")).await.expect_err("the shop is down");
        host.sleep(6 * STEP).await;
        let imported = web.own_series(&query);
        assert_eq!(
            [Metric::ImportCalls, Metric::ImportFaults].map(|it| total(&imported, it)),
            [2.0, 1.0]
        );
        assert!(total(&imported, Metric::ImportLag) > 20.0, "{imported:?}");
    });
}
