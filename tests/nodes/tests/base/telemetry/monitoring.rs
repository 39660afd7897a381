//! The dashboard and the alert rules name only metrics and labels that a node has.

use std::time::Duration;

use catga::admin::Pausable;
use catga::status::Finding;
use catga_testkit::run;
use catga_tests::TestCluster;
use serde_json::Value;

use super::traced::{TracedNodes, subscriber};

const DASHBOARD: &str = include_str!("../../../../../deploy/monitoring/grafana-dashboard.json");
const ALERTS: &str = include_str!("../../../../../deploy/monitoring/prometheus-alerts.yml");

/// The labels that Prometheus adds to each series.
const TARGET_LABELS: [&str; 2] = ["instance", "job"];

/// The query of each panel and rule, with the text that shows its labels.
fn queries() -> Vec<(String, String)> {
    let dashboard: Value = serde_json::from_str(DASHBOARD).expect("JSON");
    let list = |value: &Value| value.as_array().cloned().expect("a list");
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    let targets = list(&dashboard["panels"]).into_iter().flat_map(|panel| list(&panel["targets"]));
    let rules = ALERTS.split("- alert: ").skip(1).map(|rule| {
        let field =
            |name| rule.lines().find_map(|line| line.trim().strip_prefix(name)).expect(name);
        (field("expr: ").to_owned(), field("summary: ").replace("$labels.", ""))
    });
    targets.map(|it| (text(&it["expr"]), text(&it["legendFormat"]))).chain(rules).collect()
}

/// The parts of `text` between `start` and the next `end`, split at commas.
fn lists<'a>(text: &'a str, start: &'a str, end: char) -> impl Iterator<Item = &'a str> {
    let lists = text.split(start).skip(1).filter_map(move |rest| rest.split(end).next());
    lists.flat_map(|list| list.split(',')).map(str::trim)
}

#[test]
fn the_dashboard_and_the_alerts_fit_the_page_of_a_node() {
    let (dispatch, _telemetry, _) = subscriber(&[]);
    let page = run(5, async |host| {
        let traced = TracedNodes::start(TestCluster::on_raft(&host, 5, 3), [&dispatch; 3]).await;
        for product in ["tea", "unpaid", "broken"] {
            traced.order(traced.leader(), (product, 1), "").await;
        }
        // A backlog of jobs.
        let pauses = traced.nodes[traced.leader()].pauses();
        pauses.pause(Pausable::Sends, "order.fulfil", "ann", "").await.expect("paused");
        traced.order(traced.leader(), ("tea", 1), "").await;
        // The leader counts the open sagas and jobs from time to time.
        tokio::time::sleep(Duration::from_secs(20)).await;
        traced.nodes[traced.leader()]
            .register_check(|| Some(vec![Finding::new("shelf-empty", "")]));
        let backed_up = catga_tests::shop::shop().backup_every(Duration::from_secs(60), "/backups");
        let other = TestCluster::on_raft(&host, 6, 1);
        let files = catga_host::Host::files(&**other.host(0));
        files.create_dir("/backups".as_ref()).await.expect("created");
        let backed_up = other.start_alone(0, backed_up).await.expect("it starts");
        traced.metrics(traced.leader()).await + &backed_up.metrics_text()
    });
    let queries = queries();
    assert!(queries.len() > 25, "{queries:?}");
    for (query, legend) in &queries {
        let words = query.split(|char: char| !char.is_ascii_alphanumeric() && char != '_');
        let metrics: Vec<_> =
            words.filter(|it| it.starts_with("catga_") || it.starts_with("http_server_")).collect();
        assert!(!metrics.is_empty(), "{query}");
        for metric in metrics {
            let is_series = |line: &&str| line.split(['{', ' ']).next() == Some(metric);
            let series = page.lines().filter(is_series).collect::<String>();
            assert!(!series.is_empty(), "no {metric} in {page}");
            let matchers = lists(query, "{", '}');
            for used in matchers.chain(lists(query, "by (", ')')).chain(lists(legend, "{{", '}')) {
                let label = used.split(['=', '!']).next().expect("a name");
                // An exact value must exist too.
                let wanted =
                    if used.contains("=\"") { used.to_owned() } else { format!("{label}=") };
                let has = |before| series.contains(&format!("{before}{wanted}"));
                assert!(
                    TARGET_LABELS.contains(&label) || has('{') || has(','),
                    "{metric} has no {wanted}"
                );
            }
        }
    }
}
