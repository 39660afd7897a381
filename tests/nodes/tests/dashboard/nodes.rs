//! Questions to all members, and `/cluster/nodes`.

use std::time::Duration;

use catga::http::{Role, Routes};
use catga::status::Finding;
use catga_host::Host;
use catga_monitor::{Monitor, ServerFacts};
use catga_runtime::{Question, Unanswered};
use catga_testkit::run;
use catga_tests::shop::{order, shop};
use catga_tests::{TestCluster, name};
use serde_json::{Value, json};

use crate::fixture::Site;

const SECOND: Duration = Duration::from_secs(1);
const ECHO: Question = Question { name: "echo", bytes_max: 20, wait: SECOND };

fn routes() -> Routes {
    Routes::new("Shop").version("1.8.0")
}

/// The value at `pointer` of each member.
fn each(nodes: &Value, pointer: &str) -> Vec<Value> {
    let members = nodes["nodes"].as_array().expect("a list").iter();
    members.map(|member| member.pointer(pointer).cloned().unwrap_or_default()).collect()
}

#[test]
fn each_backend_tells_the_reasons_for_a_missing_answer_apart() {
    for backend in 0..3 {
        run(1, async |host| {
            let cluster = match backend {
                0 => TestCluster::in_memory(&host),
                1 => TestCluster::on_raft(&host, 1, 3),
                _ => TestCluster::on_server(&host, 1, 3),
            };
            let nodes = cluster.start_all(|_| shop()).await;
            cluster
                .wait_until("3 members", || nodes[0].cluster().status().members.len() == 3)
                .await;
            let [first, second] =
                [0, 1].map(|it| Monitor::start(&nodes[it], ServerFacts::default()));
            let echo = |_, text: String| async move { text };
            let ask = async |text: &str| -> Vec<Result<String, Unanswered>> {
                first.ask_all(ECHO, &text).await.into_iter().map(|(_, answer)| answer).collect()
            };
            let (hello, no_routes) = (Ok("hello".to_owned()), Err(Unanswered::NoOperatorRoutes));

            first.answer(ECHO, echo);
            let expected = [hello.clone(), Err(Unanswered::Unreadable), no_routes.clone()];
            assert_eq!(ask("hello").await, expected, "backend {backend}");
            second.answer(ECHO, echo);
            assert_eq!(ask("hello").await, [hello.clone(), hello, no_routes]);
            assert_eq!(ask(&"long".repeat(9)).await[1], Err(Unanswered::TooLarge));
            let number = first.ask::<_, String>(&nodes[1].name(), ECHO, &7).await;
            assert_eq!(number, Err(Unanswered::Unreadable));
            cluster.kill(1).await;
            let gone = first.ask::<_, String>(&nodes[1].name(), ECHO, &"hello").await;
            assert_eq!(gone, Err(Unanswered::Silent), "backend {backend}");
        });
    }
}

#[test]
fn the_state_follows_the_loss_of_the_leader_and_of_the_quorum() {
    run(1, async |host| {
        let site = Site::three(&host, |_| shop(), routes).await;
        order(&site.nodes[0], "ann").await;
        let leader = site.leader();
        let (asked, third) = ((leader + 1) % 3, (leader + 2) % 3);
        let nodes = site[asked].json("/cluster/nodes").await;
        assert_eq!((&nodes["state"], &nodes["leader"]), (&json!("serving"), &json!(name(leader))));
        assert_eq!(each(&nodes, "/report/build/version"), ["1.8.0"; 3]);
        assert_eq!(each(&nodes, "/report/readers/0/name"), ["orders"; 3]);
        assert_eq!(each(&nodes, "/report/jobs").iter().filter(|it| !it.is_null()).count(), 1);

        site.cluster.kill(leader).await;
        assert_eq!(site[asked].json("/cluster/nodes").await, nodes, "it is cached");
        host.sleep(5 * SECOND).await;
        let nodes = site[asked].json("/cluster/nodes").await;
        assert_eq!(nodes["state"], "serving");
        assert_ne!(nodes["leader"], name(leader));
        assert_eq!(each(&nodes, "/missing")[leader], "silent");
        assert!(each(&nodes, "/unreachableSinceMs")[leader].is_u64());
        assert_eq!(each(&nodes, "/report")[leader], Value::Null);

        site.cluster.kill(third).await;
        host.sleep(2 * SECOND).await;
        let nodes = site[asked].json("/cluster/nodes").await;
        assert_eq!(nodes["state"], "no-quorum");
        assert_eq!(each(&nodes, "/missing")[asked], Value::Null);
        let series = site[asked].json("/cluster/series?changes").await;
        assert_eq!(series["missing"].as_array().map(Vec::len), Some(2));
        let changes = series["changes"].as_array().expect("a list");
        let newest = |kind| changes.iter().find(|it| it["kind"] == kind).expect(kind);
        assert_eq!(newest("leader")["parameters"]["before"], name(leader));
        assert_eq!(newest("unreachable")["node"], name(leader));
    });
}

#[test]
fn a_finding_does_not_end_because_its_node_has_lost_the_quorum() {
    run(1, async |host| {
        let site = Site::three(&host, |_| shop(), routes).await;
        let leader = site.leader();
        let (node, clock, began) = (site.nodes[leader].clone(), host.clone(), host.now());
        site.nodes[leader].register_check(move || {
            let brief = (clock.now() < began + 15 * SECOND).then_some("brief");
            let of_leader = node.cluster().status().is_leader.then_some("of-leader");
            Some(brief.into_iter().chain(of_leader).map(|code| Finding::new(code, "")).collect())
        });
        host.sleep(25 * SECOND).await;
        site.cluster.isolate(leader);
        host.sleep(15 * SECOND).await;
        let series = site[leader].json("/cluster/series?changes").await;
        let changes = series["changes"].as_array().expect("a list").iter();
        let ended = changes.filter(|change| change["kind"] == "finding-ended");
        assert_eq!(ended.map(|it| &it["parameters"]["code"]).collect::<Vec<_>>(), ["brief"]);
    });
}

#[test]
fn the_findings_of_a_member_are_bounded_and_shown_on_the_clock_of_the_asked_node() {
    run(1, async |host| {
        let site = Site::three(&host, |_| shop(), routes).await;
        let (few, many) = ((site.leader() + 1) % 3, (site.leader() + 2) % 3);
        site.cluster.host(few).step_wall(Duration::from_secs(600));
        site.nodes[few].register_check(|| {
            Some(
                (0..150).map(|it| Finding::new("shelf-empty", "short").with("shelf", it)).collect(),
            )
        });
        site.nodes[many].register_check(|| {
            let finding = |it| Finding::new("shelf-empty", "长".repeat(5000)).with("shelf", it);
            Some((0..100).map(finding).collect())
        });
        let nodes = site[site.leader()].json("/cluster/nodes").await;
        let of = |number| -> Vec<&Value> {
            let all = nodes["findings"].as_array().expect("a list").iter();
            all.filter(|finding| finding["node"] == name(number)).collect()
        };
        assert_eq!((of(few).len(), &each(&nodes, "/report/omitted")[few]), (100, &json!(50)));
        assert!((1..100).contains(&of(many).len()), "{} fit into 64 KiB", of(many).len());
        assert_eq!(each(&nodes, "/clockOffsetMs")[few], 600_000);
        let ms = |value: &Value| value.as_u64().expect("a time");
        assert!(ms(&of(few)[0]["sinceMs"]).abs_diff(ms(&nodes["nowMs"])) < 1000);
    });
}

#[test]
fn a_viewer_gets_no_message_and_only_the_parameters_that_name_a_declaration() {
    run(1, async |host| {
        let site = Site::one(&host, shop(), routes()).await;
        site.nodes[0].register_check(|| {
            let secret = "ann@example.com";
            Some(vec![
                Finding::new("dead-letters", secret).with("subscriber", "mail").with("key", secret),
                Finding::new("work-failing", secret).with("kind", "task").with("name", secret),
                Finding::new("of-the-program", secret).with("subscriber", secret),
            ])
        });
        host.sleep(11 * SECOND).await;
        let viewer = site[0].as_role(Role::Viewer).await;
        for (path, code) in [("nodes", "of-the-program"), ("series?changes", "finding-began")] {
            let text = viewer.json(&format!("/cluster/{path}")).await.to_string();
            assert!(
                text.contains(code) && text.contains("mail") && !text.contains("ann@"),
                "{text}"
            );
        }
        let whole = site[0].as_role(Role::Reader).await.json("/cluster/nodes").await;
        assert_eq!(whole["findings"][0]["message"], "ann@example.com");
    });
}
