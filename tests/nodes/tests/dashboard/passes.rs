//! The life of a pass: its creation, its end, and its use without a quorum.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::http::request::Parts;
use catga::DataDir;
use catga::http::{AuthenticationError, Principal, Role, Routes, Server};
use catga::prelude::*;
use catga::tools::{Which, restore};
use catga_host::Host;
use catga_testkit::{SkippingHost, run};
use catga_tests::copy_dir;
use futures_util::future::join_all;
use serde_json::{Value, json};

use crate::fixture::{Client, Site};

const HOUR: Duration = Duration::from_hours(1);

fn routes() -> Routes {
    Routes::new("Shop")
}

async fn create(client: &Client, query: &str) -> Value {
    let created = client.post(&format!("/cluster/passes?{query}")).await;
    assert_eq!(created.status, 201, "{}", created.text);
    created.json
}

fn text<'a>(pass: &'a Value, field: &str) -> &'a str {
    pass[field].as_str().expect("a text")
}

/// `ok`, or the code with which the node of `client` refuses `pass`.
async fn state(client: &Client, pass: &Value) -> String {
    let reply = client.with_pass(text(pass, "pass")).get("/cluster/whoami").await;
    assert!(matches!(reply.status, 200 | 401), "{}", reply.text);
    reply.json["code"].as_str().unwrap_or("ok").to_owned()
}

async fn revoke(client: &Client, pass: &Value) -> u16 {
    client.delete(&format!("/cluster/passes/{}", text(pass, "id"))).await.status
}

fn seconds_left(pass: &Value, node: &Node) -> u64 {
    let end: Timestamp = text(pass, "expiresAt").parse().expect("a time");
    (end.as_millis() - node.host().wall_ms()).div_ceil(1000)
}

#[test]
fn a_pass_revokes_itself_and_no_other() {
    run(1, async |host| {
        let site = Site::one(&host, Catga::builder(), routes()).await;
        let (own, other) = (create(&site[0], "role=viewer").await, create(&site[0], "").await);
        let holder = site[0].with_pass(text(&own, "pass"));
        assert_eq!(holder.json("/cluster/whoami").await["passId"], own["id"]);
        assert_eq!(revoke(&holder, &other).await, 403);
        assert_eq!(site[0].post("/cluster/logout").await.json["code"], "invalid-message");
        assert_eq!(holder.post("/cluster/logout").await.status, 204);
        assert_eq!(state(&site[0], &own).await, "pass-revoked");
        assert_eq!(state(&site[0], &other).await, "ok");
    });
}

#[test]
fn a_pass_works_at_every_node_until_it_is_revoked_or_expires() {
    run(1, async |host| {
        let site = Site::three(&host, |_| Catga::builder(), routes).await;
        let follower = (site.leader() + 1) % 3;
        let anna = create(&site[follower], "role=reader&name=Anna%20%E6%9D%8E").await;
        let brief = create(&site[0], "seconds=60").await;
        assert_eq!(seconds_left(&anna, &site.nodes[follower]), 12 * 3600);
        for number in 0..3 {
            let me = site[number].with_pass(text(&anna, "pass")).json("/cluster/whoami").await;
            let got = json!([me["name"], me["role"], me["isLocal"], me["application"]]);
            assert_eq!(got, json!(["Anna 李", "reader", false, "Shop"]));
            assert_eq!(me["expiresAt"], anna["expiresAt"]);
            assert_eq!(me["members"][2]["endpoint"], "http://node3:5001");
        }
        let listed = site[2].get("/cluster/passes").await;
        let items = &listed.json["items"];
        assert_eq!([&items[0]["id"], &items[1]["id"]], [&brief["id"], &anna["id"]]);
        assert!(!listed.text.contains(text(&anna, "pass")));

        let secret = text(&anna, "pass");
        let other = if secret.ends_with('0') { '1' } else { '0' };
        for altered in [&format!("{}{other}", &secret[..63]), &secret[1..], text(&anna, "id"), ""] {
            assert_eq!(state(&site[0], &json!({"pass": altered})).await, "pass-unknown");
        }
        assert_eq!([revoke(&site[follower], &anna).await, revoke(&site[0], &anna).await], [204; 2]);
        assert_eq!(revoke(&site[0], &json!({"id": "0000000000000000"})).await, 404);
        assert_eq!(state(&site[0], &anna).await, "pass-revoked");
        site.cluster.host(0).step_wall(Duration::from_secs(60));
        assert_eq!(state(&site[0], &brief).await, "pass-expired");
        assert_eq!(site[0].json("/cluster/passes").await["items"], json!([]));
    });
}

#[test]
fn wrong_options_create_no_pass() {
    run(1, async |host| {
        let site = Site::one(&host, Catga::builder(), routes()).await;
        let long = format!("name={}", "a".repeat(101));
        for query in
            ["role=admin", "seconds=0", "seconds=604801", "name=a%0Ab", "rol=viewer", &long]
        {
            assert_eq!(
                site[0].post(&format!("/cluster/passes?{query}")).await.status,
                400,
                "{query}"
            );
        }
        assert_eq!(site[0].json("/cluster/passes").await["items"], json!([]));
        assert_eq!(
            seconds_left(&create(&site[0], "seconds=604800").await, &site.nodes[0]),
            604_800
        );
    });
}

#[test]
fn beyond_256_passes_an_ended_one_gives_way_and_then_the_one_that_expires_first() {
    run(1, async |host| {
        let site = Site::one(&host, Catga::builder(), routes()).await;
        let (first, revoked) = (create(&site[0], "seconds=600").await, create(&site[0], "").await);
        let second = create(&site[0], "seconds=900").await;
        revoke(&site[0], &revoked).await;
        for _ in 3..=256 {
            create(&site[0], "").await;
        }
        assert_eq!(state(&site[0], &revoked).await, "pass-unknown");
        assert_eq!(state(&site[0], &first).await, "ok");
        for pass in join_all([(); 4].map(|()| create(&site[0], ""))).await {
            assert_eq!((&*state(&site[0], &pass).await, &pass["isLocal"]), ("ok", &json!(false)));
        }
        assert_eq!(
            [state(&site[0], &first).await, state(&site[0], &second).await],
            ["pass-unknown"; 2]
        );
        let listed = site[0].json("/cluster/passes").await;
        assert_eq!(listed["items"].as_array().map(Vec::len), Some(256));
    });
}

#[test]
fn without_a_quorum_passes_still_work_and_a_new_one_stays_at_its_node() {
    run(1, async |host| {
        let site = Site::three(&host, |_| Catga::builder(), routes).await;
        let (alone, other) = (site.leader(), (site.leader() + 1) % 3);
        let recorded = create(&site[alone], "").await;
        site.cluster.isolate(alone);
        // The first one is proposed while the node still leads.
        for _ in 0..2 {
            let local = create(&site[alone], "role=viewer").await;
            assert_eq!(local["isLocal"], true);
            assert_eq!(seconds_left(&local, &site.nodes[alone]), HOUR.as_secs());
            assert_eq!(state(&site[alone], &local).await, "ok");
            assert_eq!(state(&site[other], &local).await, "pass-unknown");
            assert_eq!(site[alone].json("/cluster/passes").await["items"][0]["id"], local["id"]);
            assert_eq!(revoke(&site[alone], &local).await, 204);
            assert_eq!(state(&site[alone], &local).await, "pass-revoked");
        }
        assert_eq!(revoke(&site[alone], &recorded).await, 503);
        assert_eq!(revoke(&site[other], &recorded).await, 204);
        assert_eq!(state(&site[alone], &recorded).await, "ok");
        site.cluster.heal();
        let position = site.nodes[other].position();
        let has_caught_up = || site.nodes[alone].position().offset >= position.offset;
        site.cluster.wait_until("the node has caught up", has_caught_up).await;
        assert_eq!(state(&site[alone], &recorded).await, "pass-revoked");
    });
}

#[test]
fn acknowledged_passes_and_revocations_outlast_power_cuts_and_partitions() {
    for seed in 0..catga_fuzz::by_tier(2, 40) {
        run(seed, async |host| {
            let mut site = Site::three(&host, |_| Catga::builder(), routes).await;
            let mut random = fastrand::Rng::with_seed(seed);
            // Each recorded pass, with the states that it may have.
            let mut passes: Vec<(Value, &[&str])> = Vec::new();
            for _ in 0..6 {
                let (victim, is_cut) = (random.usize(..3), random.bool());
                let (asked, delay) = ((victim + random.usize(1..3)) % 3, random.u64(..12));
                let fault = async {
                    host.sleep(Duration::from_millis(delay)).await;
                    match is_cut {
                        true => site.cluster.power_cut(victim).await,
                        false => site.cluster.isolate(victim),
                    }
                };
                let revocation = async {
                    let Some((pass, states)) = passes.last_mut().filter(|_| delay % 2 == 0) else {
                        return;
                    };
                    let is_revoked = revoke(&site[asked], pass).await == 204;
                    *states = if is_revoked { &["pass-revoked"] } else { &["ok", "pass-revoked"] };
                };
                let (pass, (), ()) = tokio::join!(create(&site[asked], ""), revocation, fault);
                assert_eq!(state(&site[asked], &pass).await, "ok");
                passes.extend((pass["isLocal"] == false).then_some((pass, &["ok"][..])));
                site.cluster.heal();
                if is_cut {
                    site.start_again(victim, Catga::builder(), routes()).await;
                }
            }
            assert!(passes.len() > 3, "most passes are recorded");
            let last = create(&site[0], "").await;
            for number in 0..3 {
                let has_caught_up = async || state(&site[number], &last).await == "ok";
                catga_testkit::Wait::secs(60)
                    .until_async("it has the last pass", has_caught_up)
                    .await;
                for (pass, states) in &passes {
                    let state = state(&site[number], pass).await;
                    assert!(states.contains(&&*state), "node {number}: {state} for {pass}");
                }
            }
        });
    }
}

async fn by_header(request: &Parts) -> Result<Option<Principal>, AuthenticationError> {
    let user = request.headers.get("x-user").and_then(|user| user.to_str().ok());
    Ok(user.map(|user| Principal::new(user).with_grants((user == "anna").then_some("ops"))))
}

#[test]
fn a_caller_with_the_operator_grant_gets_an_hour_in_its_own_name() {
    run(1, async |host| {
        let node = Catga::builder().host(host).start().await.expect("it starts");
        let server = Server::new(node.clone(), routes().callers(by_header)).operators("ops");
        let admin = Client::admin(0, &node, server).await;
        let [anna, bob] = ["anna", "bob"].map(|user| admin.anonymous().with_header("x-user", user));
        let pass = create(&anna, "seconds=86400").await;
        assert_eq!((text(&pass, "name"), seconds_left(&pass, &node)), ("anna", HOUR.as_secs()));
        assert_eq!(anna.json("/cluster/whoami").await["name"], "anna");
        assert_eq!(anna.post("/cluster/passes?name=bob").await.status, 400);
        assert_eq!(bob.post("/cluster/passes").await.status, 403);
        // The pass decides alone, whatever else a proxy adds.
        let viewer = admin.as_role(Role::Viewer).await.with_header("x-user", "anna");
        assert_eq!(viewer.post("/cluster/passes").await.json["code"], "role-too-low");
        let forged = anna.with_header("sec-fetch-site", "cross-site").with_header("cookie", "a=b");
        assert_eq!(forged.post("/cluster/passes").await.status, 403);
    });
}

/// Starts a node whose clock shows the same time in every run, since the stored passes expire.
async fn open(dir: &Path) -> (Node, Client) {
    let host = SkippingHost::current();
    let time: Timestamp = "2200-01-01T00:00:00Z".parse().expect("a time");
    host.skip(Duration::from_millis(time.as_millis() - host.wall_ms()));
    let builder = Catga::builder().name("golden").host(Arc::new(host));
    let node =
        builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("it starts");
    let client = Client::admin(0, &node, Server::new(node.clone(), routes())).await;
    (node, client)
}

/// `GOLDEN_PASSES=DIR` writes such a directory.
#[tokio::test]
async fn stored_passes_keep_working_and_a_restore_ends_them() {
    if let Some(dir) = std::env::var_os("GOLDEN_PASSES") {
        let (node, client) = open(&Path::new(&dir).join("data")).await;
        let passes = [create(&client, "role=reader&name=anna").await, create(&client, "").await];
        revoke(&client, &passes[1]).await;
        std::fs::write(Path::new(&dir).join("passes.json"), json!(passes).to_string())
            .expect("written");
        node.shutdown().await;
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/passes"), dir);
    let passes = std::fs::read(dir.join("passes.json")).expect("read");
    let [anna, revoked]: [Value; 2] = serde_json::from_slice(&passes).expect("two passes");
    let (node, client) = open(&dir.join("data")).await;
    let me = client.with_pass(text(&anna, "pass")).json("/cluster/whoami").await;
    assert_eq!(
        ["name", "role", "expiresAt"].map(|it| &me[it]),
        ["name", "role", "expiresAt"].map(|it| &anna[it])
    );
    assert_eq!(state(&client, &revoked).await, "pass-revoked");
    node.backup(dir.join("backups")).await.expect("a backup");
    node.shutdown().await;

    restore(dir.join("backups"), Which::Latest, dir.join("restored"), "golden")
        .await
        .expect("restored");
    let (node, client) = open(&dir.join("restored")).await;
    assert_eq!(state(&client, &anna).await, "pass-unknown");
    assert_eq!(client.json("/cluster/passes").await["items"], json!([]));
    assert_eq!(state(&client, &create(&client, "").await).await, "ok");
    node.shutdown().await;
}
