//! Searches, groups, details and repairs of sagas.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use catga::http::Role;
use catga::http::Routes;
use catga::prelude::*;
use catga::status::SagaFilter;
use catga::{Personal, RootKeys};
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use futures_util::future::{join, try_join};
use serde_json::{Value, json};

use crate::fixture::{Client, Site};

#[derive(Clone, Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
enum Refused {
    #[error("booking {0} cannot be released today")]
    #[rejection(code = "release.closed")]
    Closed(u32),
    #[error("the trip is full")]
    #[rejection(code = "trip.full")]
    Full,
}

/// Calls a flaky partner, holds two seats at once, and is rejected if `is_full`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "trip", error = Refused)]
struct Trip {
    number: u32,
    is_full: bool,
}

/// Waits for an hour.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "trip.wait")]
struct Wait {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "hold", error = Refused)]
struct Hold {
    seat: u32,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "release", error = Refused)]
struct Release {
    seat: u32,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "enrol", reply = Personal<String>)]
struct Enrol {}

#[derive(Clone, Default)]
struct Agency {
    /// The number of calls that the partner still fails.
    outages: Arc<AtomicU32>,
    is_open: Arc<AtomicBool>,
}

#[service]
impl Agency {
    async fn trip(&self, cmd: Trip, saga: &Saga) -> Answer<(), Refused> {
        let ask = || async {
            match self.outages.try_update(Relaxed, Relaxed, |it| it.checked_sub(1)) {
                Ok(_) => Err(Fault::internal(format!("secret {}", "é".repeat(200))).into()),
                Err(_) => Answer::<(), Refused>::Ok(()),
            }
        };
        saga.run("ask", ask).await?;
        let hold = |seat| saga.send(Hold { seat }).compensate(Release { seat }).into_future();
        try_join(hold(cmd.number), hold(cmd.number + 100)).await?;
        if cmd.is_full { Err(Failure::Domain(Refused::Full)) } else { Ok(()) }
    }

    async fn wait(&self, _cmd: Wait, saga: &Saga) -> Answer<()> {
        saga.sleep(Duration::from_hours(1)).await;
        Ok(())
    }

    async fn hold(&self, _cmd: Hold, _tx: &mut Tx) -> Answer<(), Refused> {
        Ok(())
    }

    async fn release(&self, cmd: Release, _tx: &mut Tx) -> Answer<(), Refused> {
        match self.is_open.load(Relaxed) {
            true => Ok(()),
            false => Err(Failure::Domain(Refused::Closed(cmd.seat))),
        }
    }

    async fn enrol(&self, _cmd: Enrol, tx: &mut Tx) -> Answer<Personal<String>> {
        Ok(tx.numbered_person(&1_u32).await?.encrypt(&"Ann".to_owned())?)
    }
}

/// A node on which each of `keys` is stuck, `done` has ended, and `a` of another command waits.
async fn start(host: &Arc<VirtualHost>, agency: &Agency, keys: &[&str]) -> Site {
    let (service, root) = (agency.clone(), RootKeys::parse(&"01".repeat(32)).expect("a key"));
    let builder = Catga::builder().personal_data(root).service(|_| service);
    let site = Site::one(host, builder, Routes::new("Trips")).await;
    let node = &site.nodes[0];
    let done = node.send(Trip { number: 0, is_full: false }).key("done");
    done.deadline(Duration::from_secs(60)).await.expect("booked");
    for (key, number) in keys.iter().zip(1..) {
        node.send(Trip { number, is_full: true }).key(*key).await.expect_err("full");
    }
    node.send(Wait {}).key("a").deadline(Duration::from_secs(1)).await.expect_err("it waits");
    site
}

async fn keys(client: &Client, query: &str) -> Vec<String> {
    let (mut keys, mut from) = (Vec::new(), String::new());
    loop {
        let page = client.json(&format!("/cluster/sagas?{query}&limit=1&from={from}")).await;
        let name = |it: &Value| format!("{} {}", it["command"], it["key"]).replace('"', "");
        keys.extend(page["items"].as_array().expect("items").iter().map(name));
        let Some(next) = page["next"].as_str() else { return keys };
        from = next.replace('%', "%25");
    }
}

#[test]
fn sagas_are_found_by_state_command_and_the_beginning_of_their_key() {
    run(1, async |host| {
        let agency = Agency::default();
        let site = start(&host, &agency, &["-", "a", "a/1", "b"]).await;
        let admin = &site[0];
        assert_eq!(keys(admin, "key=a").await, ["trip.wait a", "trip a", "trip a/1"]);
        assert_eq!(keys(admin, "key=a/").await, ["trip a/1"]);
        assert_eq!(keys(admin, "command=trip&key=a").await, ["trip a", "trip a/1"]);
        assert_eq!(keys(admin, "command=trip.wait").await, ["trip.wait a"]);
        assert_eq!(keys(admin, "key=a&state=waiting").await, ["trip.wait a"]);
        assert_eq!(admin.get("/cluster/sagas?command=tri").await.status, 400);

        agency.is_open.store(true, Relaxed);
        assert_eq!(admin.post("/cluster/sagas/trip/b/retry").await.status, 204);
        host.sleep(Duration::from_secs(1)).await;
        assert_eq!(keys(admin, "state=ended").await, ["trip b", "trip done"]);
        assert_eq!(keys(admin, "state=ended&key=d").await, ["trip done"]);
        let last = &admin.json("/cluster/sagas?state=ended").await["items"][0];
        assert_eq!([&last["outcome"], &last["answerCode"]], ["rejection", "trip.full"]);
        for wrong in ["state=ended&from=trip/a", "state=ended&group=cause", "group=key"] {
            assert_eq!(admin.get(&format!("/cluster/sagas?{wrong}")).await.status, 400, "{wrong}");
        }

        let (sagas, all) = (site.nodes[0].sagas(), SagaFilter::default());
        let cut = sagas.find(&all, "", 100, &|| true).await.expect("read");
        assert_eq!(
            (cut.items.len(), cut.next.as_deref(), cut.complete),
            (1, Some("trip/-"), false)
        );
        assert!(!sagas.groups(&all, &|| true).await.expect("read").complete);
    });
}

#[test]
fn sagas_with_one_cause_form_a_group_of_which_a_viewer_sees_only_the_count() {
    run(1, async |host| {
        let agency = Agency::default();
        let site = start(&host, &agency, &["a", "b"]).await;
        agency.outages.store(u32::MAX, Relaxed);
        let failing = site.nodes[0].send(Trip { number: 9, is_full: false }).key("c");
        failing.deadline(Duration::from_secs(1)).await.expect_err("it retries");

        let found = site[0].json("/cluster/sagas?group=cause").await;
        let [stuck, failing] = &found["groups"].as_array().expect("groups")[..] else {
            panic!("{found}")
        };
        assert!(stuck["cause"].to_string().contains("booking # cannot be released"), "{stuck}");
        assert!(failing["cause"].to_string().contains("secret"), "{failing}");
        let id = stuck["id"].as_str().expect("an id");
        assert_eq!(keys(&site[0], &format!("cause={id}")).await, ["trip a", "trip b"]);

        let viewer = site[0].as_role(Role::Viewer).await;
        let counted = viewer.json("/cluster/sagas").await;
        let groups = json!([
            { "command": "trip", "state": "failing", "code": "internal", "count": 1 },
            { "command": "trip", "state": "stuck", "code": "release.closed", "count": 2 },
        ]);
        assert_eq!(
            counted,
            json!({ "counts": found["counts"], "groups": groups, "complete": true })
        );
        assert_eq!(viewer.get("/cluster/sagas?key=a").await.status, 400);
        assert_eq!(viewer.get("/cluster/sagas/trip/a").await.status, 403);
    });
}

/// The query for the sagas that the first group has now.
async fn first_group(client: &Client) -> String {
    let group = &client.json("/cluster/sagas?group=cause").await["groups"][0];
    format!("cause={}&seen={}", group["id"], group["seen"]).replace('"', "")
}

#[test]
fn a_group_as_it_was_seen_has_no_saga_that_has_joined_it_or_moved_on() {
    run(1, async |host| {
        let site = start(&host, &Agency::default(), &["m", "n"]).await;
        let (admin, seen) = (&site[0], first_group(&site[0]).await);
        site.nodes[0].send(Trip { number: 9, is_full: true }).key("a").await.expect_err("full");
        assert_eq!(admin.post("/cluster/sagas/trip/m/skip").await.status, 204);
        host.sleep(Duration::from_secs(1)).await;
        assert_eq!(keys(admin, &seen).await, ["trip n"]);
        assert_eq!(keys(admin, &first_group(admin).await).await, ["trip a", "trip m", "trip n"]);
        for wrong in ["7", "1-0-1.0"] {
            assert_eq!(admin.get(&format!("/cluster/sagas?seen={wrong}")).await.status, 400);
        }
    });
}

#[test]
fn a_saga_that_keeps_failing_stays_in_the_group_as_it_was_seen() {
    run(1, async |host| {
        let agency = Agency::default();
        let site = start(&host, &agency, &[]).await;
        agency.outages.store(u32::MAX, Relaxed);
        let fail = async |key: &str| {
            let trip = site.nodes[0].send(Trip { number: 9, is_full: false }).key(key);
            trip.deadline(Duration::from_secs(10)).await.expect_err("it retries");
        };
        fail("m").await;
        let seen = first_group(&site[0]).await;
        fail("a").await;
        host.sleep(Duration::from_secs(600)).await;
        assert_eq!(keys(&site[0], &seen).await, ["trip m"]);
    });
}

#[test]
fn a_retry_or_a_cancel_that_arrives_twice_counts_once() {
    run(1, async |host| {
        let site = start(&host, &Agency::default(), &["a"]).await;
        for (saga, action) in [("trip/a", "retry?"), ("trip.wait/a", "cancel?reason=late&")] {
            let path = format!("/cluster/sagas/{saga}");
            let request =
                format!("{path}/{action}version={}", site[0].json(&path).await["version"]);
            assert_eq!(site[0].post(&request).await.status, 204);
            host.sleep(Duration::from_secs(1)).await;
            let once = site[0].json(&path).await;
            assert_eq!(site[0].post(&request).await.status, 409);
            assert_eq!(site[0].json(&path).await, once);
        }
    });
}

#[test]
fn the_empty_key_of_earlier_releases_does_not_name_the_saga_of_a_dash() {
    run(1, async |host| {
        let site = start(&host, &Agency::default(), &["-"]).await;
        assert_eq!(site[0].post("/cluster/sagas/trip/-/skip?key=").await.status, 404);
        assert_eq!(site[0].json("/cluster/sagas/trip/-").await["repairs"], json!([]));
    });
}

#[test]
fn two_clicks_skip_one_compensation_and_the_saga_records_the_operator() {
    run(1, async |host| {
        let site = start(&host, &Agency::default(), &[".."]).await;
        let operator = site[0].as_role(Role::Operator).await;
        let before = operator.json("/cluster/sagas/trip/-?key=..").await;
        assert_eq!(before["actions"], json!(["retry", "skip", "replace"]));
        let [first, second] = [&before["steps"][1], &before["steps"][2]];
        assert!(second["firstVersion"].as_u64() < first["lastVersion"].as_u64(), "{before}");
        assert_eq!(second["compensationInput"], json!({ "seat": 101 }));
        assert_eq!([&second["compensationCode"], &before["code"]], ["release.closed"; 2]);

        let skip = format!("/cluster/sagas/trip/-/skip?key=..&version={}", before["version"]);
        let (one, other) = join(operator.post(&skip), operator.post(&skip)).await;
        assert_eq!(one.status + other.status, 204 + 409, "{one:?} {other:?}");
        host.sleep(Duration::from_secs(1)).await;
        assert_eq!(operator.post(&skip).await.status, 409);

        let after = operator.json("/cluster/sagas/trip/-?key=..").await;
        let [first, second] = [&after["steps"][1], &after["steps"][2]];
        assert_eq!(
            [&first["compensationState"], &second["compensationState"]],
            ["stuck", "skipped"]
        );
        assert_eq!(first["compensationBegan"], second["compensationEnded"]);
        assert_eq!(second["compensationFailures"]["count"], 1);
        let at = &second["compensationEnded"];
        let repair = json!({ "at": at, "action": "skip", "step": 2, "operator": "operator" });
        assert_eq!(after["repairs"], json!([repair]));

        assert_eq!(operator.get("/cluster/sagas/trip/done?key=..").await.status, 400);
        let cancel = "/cluster/sagas/trip.wait/a/cancel?reason=late&version=";
        assert_eq!(operator.post(&format!("{cancel}1")).await.status, 409);
        assert_eq!(operator.post(&format!("{cancel}2")).await.status, 204);
        host.sleep(Duration::from_secs(1)).await;
        let cancelled = operator.json("/cluster/sagas/trip.wait/a").await;
        assert!(cancelled["answer"].to_string().contains("operator: late"), "{cancelled}");
        assert!(cancelled["steps"][0]["abandoned"].is_string(), "{cancelled}");
    });
}

#[test]
fn a_finished_step_keeps_its_failures_until_a_person_is_erased() {
    run(1, async |host| {
        let agency = Agency::default();
        agency.outages.store(2, Relaxed);
        let site = start(&host, &agency, &[]).await;
        let (node, path) = (&site.nodes[0], "/cluster/sagas/trip/done");
        let steps = &site[0].json(path).await["steps"];
        let (failures, error) = (&steps[0]["failures"], &steps[0]["failures"]["lastError"]);
        assert_eq!(failures["count"], 2);
        let error = error.as_str().expect("a text");
        assert!(
            error.starts_with("internal: secret é") && (250..=256).contains(&error.len()),
            "{error}"
        );
        assert!(steps[1].get("failures").is_none());

        let events = node.events().page(1000).await.expect("readable").events;
        assert!(events.iter().all(|it| !String::from_utf8_lossy(&it.payload).contains("secret")));
        let completed = events.iter().find(|it| &*it.name == "catga.saga.step-completed");
        let described = node.sagas().describe(completed.expect("a result")).await;
        let described = described.expect("readable").expect("of a saga");
        assert_eq!(described.json["failures"], *failures);
        assert_eq!(described.plan.expect("a plan").name, "ask");

        node.send(Enrol {}).await.expect("enrolled");
        node.people().erase(&1_u32, "asked").await.expect("erased");
        let status = site[0].get(path).await.text;
        assert!(status.contains("withheld") && !status.contains("secret"), "{status}");
    });
}

/// The properties of `schema` and of its parts, and whether each is required.
fn properties<'d>(document: &'d Value, schema: &'d Value) -> Vec<(&'d str, &'d Value, bool)> {
    if let Some(name) = schema["$ref"].as_str() {
        return properties(document, document.pointer(&name[1..]).expect(name));
    }
    let parts = ["allOf", "oneOf"].into_iter().filter_map(|it| schema[it].as_array()).flatten();
    let inherited = parts.flat_map(|part| properties(document, part));
    let is_required =
        |name: &str| schema["required"].as_array().is_some_and(|it| it.contains(&name.into()));
    let own = schema["properties"].as_object().into_iter().flatten();
    own.map(|(name, of)| (name.as_str(), of, is_required(name))).chain(inherited).collect()
}

fn assert_described(document: &Value, schema: &Value, value: &Value) {
    let known = properties(document, schema);
    match value {
        Value::Array(items) => {
            items.iter().for_each(|item| assert_described(document, &schema["items"], item));
        }
        // A payload has no properties in the schema, and an answer has one of three.
        Value::Object(fields) if !known.is_empty() && !known.iter().any(|it| it.0 == "reply") => {
            for (name, field) in fields {
                let (_, of, _) = known.iter().find(|it| it.0 == name).expect(name);
                assert_described(document, of, field);
            }
            let missing = known.iter().find(|it| it.2 && !fields.contains_key(it.0));
            assert_eq!(missing, None, "{value}");
        }
        _ => {}
    }
}

#[test]
fn the_schemas_describe_the_responses() {
    run(1, async |host| {
        let agency = Agency::default();
        agency.outages.store(1, Relaxed);
        let site = start(&host, &agency, &["a"]).await;
        assert_eq!(site[0].post("/cluster/sagas/trip/a/skip").await.status, 204);
        host.sleep(Duration::from_secs(1)).await;
        let document = site[0].json("/openapi.json").await;
        for (name, path) in [
            ("CatgaSagaRun", "/trip/a"),
            ("CatgaSagaRun", "/trip/done"),
            ("CatgaSagaPage", ""),
            ("CatgaSagaPage", "?state=ended"),
            ("CatgaSagaGroups", "?group=cause"),
        ] {
            let schema = &document["components"]["schemas"][name];
            assert!(!properties(&document, schema).is_empty(), "{name}");
            assert_described(
                &document,
                schema,
                &site[0].json(&format!("/cluster/sagas{path}")).await,
            );
        }
    });
}
