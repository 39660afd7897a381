//! The history below `/cluster/history/`: trees of causes, streams, origins, and any id.

use std::sync::Arc;
use std::time::Duration;

use catga::applications::{Export, Import, MemoryCalls};
use catga::http::{Role, Routes};
use catga::prelude::*;
use catga::{Builder, Limits, Position, Schedule};
use catga_host::Host;
use catga_journal::EffectSearch;
use catga_runtime::Trails;
use catga_testkit::{VirtualHost, run};
use catga_vocabulary::Offset;
use serde_json::{Value, json};

use crate::fixture::{Client, Site};

const SECOND: Duration = Duration::from_secs(1);

/// Packs a parcel, screens it in a child saga, and fails to ship it.
#[derive(Clone, Command, Serialize, Deserialize)]
#[command(name = "parcel.deliver", error = NoCarrier)]
struct Deliver(String);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "parcel.screen", error = NoCarrier)]
struct Screen(String);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "parcel.ship", error = NoCarrier)]
struct Ship;

/// Records an event for each place.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "parcel.move", error = NoCarrier)]
struct Move(String, Vec<String>);

/// Sends so many commands.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "parcel.split")]
struct Split(u32);

/// Moves the parcel `held` now, and again in a minute.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "parcel.hold")]
struct Hold;

/// Moves a parcel in another application.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "parcel.export", error = NoCarrier)]
struct SendAbroad;

contract! { Depot: Move }

#[derive(Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
enum NoCarrier {
    #[error("no carrier")]
    #[rejection(code = "ship.no-carrier")]
    Nowhere,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "parcel.moved", stream = Parcel, key = parcel)]
struct Moved {
    parcel: String,
    place: String,
}

#[derive(Clone, Default, Serialize)]
struct Parcel {
    first: String,
    place: String,
}

#[aggregate(name = "parcel")]
impl Parcel {
    fn moved(&mut self, event: &Moved) {
        if self.first.is_empty() {
            self.first.clone_from(&event.place);
        }
        self.place.clone_from(&event.place);
    }
}

fn to(parcel: &str, place: &str) -> Move {
    Move(parcel.to_owned(), vec![place.to_owned()])
}

struct Post;

#[service]
impl Post {
    async fn deliver(&self, Deliver(parcel): Deliver, saga: &Saga) -> Answer<(), NoCarrier> {
        saga.send(to(&parcel, "packed")).compensate(to(&parcel, "returned")).await?;
        saga.send(Screen(parcel)).await?;
        saga.send(Ship).await
    }

    async fn screen(&self, Screen(parcel): Screen, saga: &Saga) -> Answer<(), NoCarrier> {
        saga.send(to(&parcel, "screened")).await
    }

    async fn ship(&self, _cmd: Ship) -> Answer<(), NoCarrier> {
        Err(NoCarrier::Nowhere.into())
    }

    async fn carry(&self, Move(parcel, places): Move, tx: &mut Tx) -> Answer<(), NoCarrier> {
        for place in places {
            if place == "lost" {
                return Err(Fault::invalid("no such place").into());
            }
            tx.append(Moved { parcel: parcel.clone(), place });
        }
        Ok(())
    }

    async fn hold(&self, _cmd: Hold, tx: &mut Tx) -> Answer<()> {
        tx.append(Moved { parcel: "held".into(), place: "shelf".into() });
        tx.send(to("held", "released")).after(60 * SECOND).named("release");
        Ok(())
    }

    async fn split(&self, Split(count): Split, tx: &mut Tx) -> Answer<()> {
        for part in 0..count {
            tx.send(to(&format!("part-{part}"), "split"));
        }
        Ok(())
    }
}

struct Desk;

#[service]
impl Desk {
    #[subscriber(name = "refunds", each = "cluster", from = "start", on_failure = "park")]
    async fn refund(&self, event: &Moved, tx: &mut Tx) -> Result<(), Fault> {
        match event.place.as_str() {
            "returned" => _ = tx.send(to("refund", "paid")),
            "dropped" => _ = tx.send(to("refund", "lost")),
            "released" => tx.append(Moved { parcel: "held".into(), place: "desk".into() }),
            "screened" => return Err(Fault::invalid("no scanner")),
            _ => {}
        }
        Ok(())
    }
}

struct Customs;

#[service]
impl Customs {
    async fn export(&self, _cmd: SendAbroad, saga: &Saga) -> Answer<(), NoCarrier> {
        saga.send(to("p-1", "abroad")).await
    }
}

fn post() -> Builder {
    Catga::builder().service(|_| Post)
}

async fn site(host: &Arc<VirtualHost>, builder: Builder) -> Site {
    Site::one(host, builder, Routes::new("Post").history::<Parcel>()).await
}

pub(crate) fn encoded(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

async fn events(client: &Client, stream: &str) -> Vec<Value> {
    let page = client.json(&format!("/cluster/history/events?stream={}", encoded(stream))).await;
    page["events"].as_array().expect("events").clone()
}

async fn tree_of(client: &Client, event: &Value) -> Value {
    let position = event["position"].as_str().expect("a position");
    client.json(&format!("/cluster/history/causes/{position}")).await
}

/// A line for each cause, indented by its depth.
fn drawn(tree: &Value) -> Vec<String> {
    fn below(tree: &Value, parent: &Value, depth: usize) -> Vec<String> {
        let causes = tree["causes"].as_array().expect("causes").iter();
        let lines = causes.filter(|cause| cause["parent"] == *parent).flat_map(|cause| {
            let words = ["kind", "name", "state"].map(|field| cause[field].as_str());
            let words: Vec<_> = words.into_iter().flatten().filter(|it| *it != "done").collect();
            let line = " ".repeat(depth) + &words.join(" ");
            std::iter::once(line).chain(below(tree, &cause["id"], depth + 1))
        });
        lines.collect()
    }
    below(tree, &Value::Null, 0)
}

#[test]
fn each_effect_of_a_saga_has_the_same_tree_with_its_child_compensation_and_sends() {
    run(1, async |host| {
        let site = site(&host, post().service(|_| Desk)).await;
        let sent = site.nodes[0].send(Deliver("p-1".into())).key("d-1").principal("ann");
        sent.await.expect_err("there is no carrier");
        host.sleep(3 * SECOND).await;
        let moves = events(&site[0], "parcel/p-1").await;
        let tree = tree_of(&site[0], &moves[0]).await;
        let expected = [
            "saga parcel.deliver rejected",
            " step parcel.move",
            "  event parcel.moved",
            "   subscriber refunds",
            " step parcel.screen",
            "  saga parcel.screen",
            "   step parcel.move",
            "    event parcel.moved",
            "     subscriber refunds dead-letter",
            " step parcel.ship rejected",
            " compensation parcel.move",
            "  event parcel.moved",
            "   subscriber refunds parked",
        ];
        assert_eq!(drawn(&tree), expected);
        assert_eq!((&tree["gaps"], &tree["next"]), (&json!([]), &Value::Null));
        assert_eq!(tree["causes"][0]["error"], "ship.no-carrier");
        assert_eq!(tree["effects"][0]["principal"], "ann");

        let letter =
            &site.nodes[0].letters().with_source("refunds").all().await.expect("its dead letters")
                [0];
        let discarded = site.nodes[0].letters().discard(&letter.id);
        discarded.await.expect("it is discarded");
        host.sleep(3 * SECOND).await;
        let tree = tree_of(&site[0], &events(&site[0], "parcel/refund").await[0]).await;
        let refund = [
            "   subscriber refunds",
            "    send parcel.move",
            "     event parcel.moved",
            "      subscriber refunds",
        ];
        assert_eq!(drawn(&tree)[8], "     subscriber refunds dropped");
        assert_eq!(drawn(&tree)[12..], refund);
        for effect in tree["effects"].as_array().expect("effects") {
            assert_eq!(tree_of(&site[0], effect).await["causes"], tree["causes"], "{effect}");
        }
        let began = &events(&site[0], "catga.saga/parcel.deliver/d-1/ann").await[0];
        assert_eq!(began["data"]["input"], "p-1");
    });
}

#[test]
fn send_that_has_given_up_is_a_dead_letter_until_it_is_discarded() {
    run(1, async |host| {
        let site = site(&host, post().service(|_| Desk)).await;
        let moves = Move("p-1".into(), vec!["dropped".into()]);
        site.nodes[0].send(moves).key("m-1").await.expect("it moves");
        host.sleep(3 * SECOND).await;
        let event = &events(&site[0], "parcel/p-1").await[0];
        let tree = tree_of(&site[0], event).await;
        let expected = [
            "command parcel.move",
            " event parcel.moved",
            "  subscriber refunds",
            "   send parcel.move dead-letter",
        ];
        assert_eq!(drawn(&tree), expected);
        let name = tree["causes"][3]["detail"].as_str().expect("the name of the send");
        assert_eq!(site[0].delete(&format!("/cluster/sends/{name}")).await.status, 204);
        assert_eq!(drawn(&tree_of(&site[0], event).await)[3], "   send parcel.move dropped");
    });
}

#[test]
fn steps_of_a_scheduled_saga_are_placed_although_they_have_no_cause() {
    run(1, async |host| {
        let each_minute = Schedule::new("screening", "* * * * *", |_| Screen("p-1".into()));
        let site = site(&host, post().schedule_with(each_minute)).await;
        host.sleep(62 * SECOND).await;
        let tree = tree_of(&site[0], &events(&site[0], "parcel/p-1").await[0]).await;
        let expected =
            ["send", " saga parcel.screen", "  step parcel.move", "   event parcel.moved"];
        assert_eq!(drawn(&tree), expected);
    });
}

#[test]
fn background_work_is_told_from_the_calls_of_its_principal() {
    run(1, async |host| {
        let each_minute = Schedule::new("round", "* * * * *", |_| to("round", "van"));
        let site = site(&host, post().service(|_| Desk).schedule_with(each_minute)).await;
        let node = &site.nodes[0];
        for _ in 0..2 {
            node.send(Hold).principal("ann").await.expect("it is held");
        }
        node.send(Split(1)).principal("ann").await.expect("it is split");
        node.send(Deliver("p-1".into())).key("d-1").principal("ann").await.expect_err("no carrier");
        host.sleep(65 * SECOND).await;
        let job = |kind: &str, name: &str| json!({"kind": kind, "name": name});
        for (stream, index, job) in [
            // It has replaced a timer.
            ("parcel/held", 1, Value::Null),
            ("parcel/held", 2, job("timer", "release")),
            ("parcel/held", 3, job("subscriber", "refunds")),
            ("catga.saga/parcel.deliver/d-1/ann", 0, Value::Null),
            ("parcel/p-1", 0, job("step", "parcel.deliver")),
            ("parcel/p-1", 1, job("step", "parcel.screen")),
            ("parcel/p-1", 2, job("compensation", "parcel.deliver")),
        ] {
            let event = &events(&site[0], stream).await[index];
            assert_eq!((&event["job"], &event["principal"]), (&job, &json!("ann")), "{event}");
        }
        assert_eq!(events(&site[0], "parcel/part-0").await[0]["job"]["kind"], "send");
        let scheduled = tree_of(&site[0], &events(&site[0], "parcel/round").await[0]).await;
        assert_eq!(scheduled["effects"][0]["job"]["kind"], "schedule");
    });
}

#[test]
fn large_tree_comes_in_pages_of_500_effects() {
    run(1, async |host| {
        let site = site(&host, post()).await;
        site.nodes[0].send(Split(510)).await.expect("it is split");
        host.sleep(5 * SECOND).await;
        let first = tree_of(&site[0], &events(&site[0], "parcel/part-0").await[0]).await;
        let [position, next] = ["position", "next"].map(|it| first[it].as_str().expect("set"));
        let rest = site[0].json(&format!("/cluster/history/causes/{position}?after={next}")).await;
        let count = |page: &Value| page["effects"].as_array().map(Vec::len);
        assert_eq!(
            (count(&first), count(&rest), &rest["next"]),
            (Some(500), Some(11), &Value::Null)
        );
        let causes = rest["causes"].as_array().expect("causes");
        assert!(causes.len() == 22 && causes.iter().all(|it| it["state"] == "done"), "{rest}");
        let streams = site[0].json("/cluster/history/streams?category=parcel").await;
        assert_eq!(streams["items"].as_array().map(Vec::len), Some(100));
    });
}

#[test]
fn wrong_position_is_named_and_a_forgotten_saga_leaves_no_key_in_its_tree() {
    run(1, async |host| {
        let mut limits = Limits::default();
        limits.ended_sagas = 5 * SECOND;
        let site = site(&host, post().limits(limits)).await;
        let sent = site.nodes[0].send(Deliver("p-1".into())).key("tour-1").principal("ann");
        sent.await.expect_err("there is no carrier");
        let began = events(&site[0], "catga.saga/parcel.deliver/tour-1/ann").await.remove(0);
        let began: Position = began["position"].as_str().expect("set").parse().expect("valid");
        host.sleep(120 * SECOND).await;
        for (position, status, code) in [
            (began, 410, "position-forgotten"),
            (Position { offset: Offset(u64::MAX), ..began }, 404, "position-future"),
            (Position { partition: 1, ..began }, 404, "position-other-partition"),
            (Position { incarnation: began.incarnation ^ 1, ..began }, 404, "position-unknown"),
            (Position { offset: Offset(0), ..began }, 404, "position-unknown"),
        ] {
            let reply = site[0].get(&format!("/cluster/history/causes/{position}")).await;
            assert_eq!((reply.status, &reply.json["code"]), (status, &json!(code)), "{position}");
        }
        assert_eq!(site[0].get("/cluster/history/causes/17").await.status, 400);
        let tree = tree_of(&site[0], &events(&site[0], "parcel/p-1").await[0]).await;
        assert_eq!(tree["gaps"], json!(["forgotten"]));
        assert_eq!(drawn(&tree)[..3], ["forgotten", " command", "  event parcel.moved"]);
        let root = json!([tree["causes"][0], tree["effects"][0]]).to_string();
        assert!(!root.contains("ann") && !root.contains("tour-1"), "{root}");
    });
}

#[test]
fn any_id_is_found_and_any_key_has_states_with_origins() {
    run(1, async |host| {
        let site = site(&host, post()).await;
        let (node, reader) = (&site.nodes[0], site[0].as_role(Role::Reader).await);
        let find = async |id: &str| {
            reader.json(&format!("/cluster/history/find?id={}", encoded(id))).await
        };
        for key in ["1042", "..", "a/b 50% #\"<b>付款", "-x", "17-2-5"] {
            let moves = Move(key.to_owned(), vec!["Oslo".into(), "Rome".into(), "Rome".into()]);
            node.send(moves).correlation(format!("visit {key}")).await.expect("it moves");
            let found = find(key).await;
            assert_eq!(
                (&found["streams"][0]["version"], &found["position"]),
                (&json!(3), &Value::Null)
            );
            let stream = found["streams"][0]["stream"].as_str().expect("a stream");
            assert_eq!(find(stream).await["streams"], found["streams"]);
            assert_eq!(find(&format!(" {key} ")).await["streams"], found["streams"]);
            let query = format!("stream={}&origins=true", encoded(stream));
            let state = reader.json(&format!("/cluster/history/state?{query}")).await;
            assert_eq!(state["origins"], json!({"fields": {"": 1, "/place": 2}, "unsearched": 0}));
            let event = &events(&reader, stream).await[0];
            for id in ["messageId", "position"] {
                assert_eq!(
                    find(event[id].as_str().expect("set")).await["position"],
                    event["position"]
                );
            }
            let of_event = format!("{}.0", event["position"].as_str().expect("set"));
            assert_eq!(find(&of_event).await["position"], event["position"]);
            assert_eq!(find(&format!("visit {key}")).await["correlated"]["stream"], stream);
        }
        for key in ["s-1", "s-10"] {
            node.send(Screen("p-1".into())).key(key).principal("ann").await.expect("it ends");
        }
        let sagas = &find("s-1").await["sagas"];
        assert_eq!(json!([sagas[0]["key"], sagas[1]]), json!(["s-1", null]));
        let nothing = find("9.9").await;
        assert_eq!(json!([nothing["position"], nothing["complete"]]), json!([null, true]));

        let long = Move("long".into(), (0..1100).map(|place| format!("place {place}")).collect());
        node.send(long).await.expect("it moves");
        let state = reader.json("/cluster/history/state?stream=parcel/long&origins").await;
        assert_eq!(state["origins"], json!({"fields": {"/place": 1100}, "unsearched": 100}));
        let viewer = site[0].as_role(Role::Viewer).await;
        assert_eq!(viewer.get("/cluster/history/find?id=1042").await.status, 403);
    });
}

#[test]
fn remote_step_and_copied_event_link_to_the_tree_that_the_call_began() {
    run(1, async |host| {
        let calls = MemoryCalls::new();
        let export = Export::new().contract::<Depot>().events::<(Moved,)>();
        let export = export.caller("customs").over(calls.of("depot"));
        let depot = site(&host, post().export(export)).await;
        let import =
            Import::new("depot", calls.of("customs")).contract::<Depot>().events::<(Moved,)>();
        let customs = Catga::builder().service(|_| Customs).import(import);
        let customs = site(&host, customs).await;
        customs.nodes[0].send(SendAbroad).key("e-1").await.expect("it is abroad");
        host.sleep(5 * SECOND).await;
        let original = &events(&depot[0], "parcel/p-1").await[0];
        let link = json!({"application": "depot", "position": original["position"]});
        let saga =
            tree_of(&customs[0], &events(&customs[0], "catga.saga/parcel.export/e-1").await[0])
                .await;
        assert_eq!(saga["causes"][1]["remote"], link);
        let copy = tree_of(&customs[0], &events(&customs[0], "parcel/p-1").await[0]).await;
        assert_eq!(drawn(&copy), ["copy", " event parcel.moved"]);
        assert_eq!(copy["causes"][0]["remote"], link);
        let call = tree_of(&depot[0], original).await;
        assert_eq!(drawn(&call), ["call parcel.move", " event parcel.moved"]);
        assert_eq!(call["causes"][0]["remote"]["application"], "customs");
    });
}

/// The number of effects that the searches for the cause at `offset` and for its one effect examine.
async fn examined(node: &Node, offset: Offset) -> u64 {
    let (journal, end) = (Trails(node).journal(), node.position().offset);
    let all = async |search: &mut EffectSearch| {
        let mut found = Vec::new();
        while !search.is_done() {
            found.extend(journal.find_effect(search).await.expect("it is readable"));
        }
        assert_eq!(found.len(), 1, "{search:?}");
        found.remove(0)
    };
    let id = all(&mut EffectSearch::between(Offset(offset.0 - 1), offset)).await.id;
    let [mut back, mut forward] = [(); 2].map(|()| EffectSearch::between(Offset::ZERO, end));
    (back.is_back, back.ids, forward.causes) = (true, [id].into(), [id].into());
    assert_eq!(all(&mut back).await.offset, offset);
    assert_eq!(all(&mut forward).await.metadata.causation, Some(id));
    back.examined + forward.examined
}

#[test]
fn summaries_spare_a_search_most_effects_and_a_corrupt_one_is_rebuilt() {
    run(1, async |host| {
        let mut site = site(&host, post()).await;
        let (mut cause, filler) = (Offset::ZERO, vec![String::new(); 16]);
        // A summary ends after 65,536 events.
        for round in 0..17 {
            let node = &site.nodes[0];
            if round == 8 {
                cause = node.position().offset.next();
                node.send(Split(1)).await.expect("it is split");
            }
            let moves = (0..256).map(|it| node.send(Move(it.to_string(), filler.clone())));
            futures_util::future::try_join_all(moves).await.expect("they move");
        }
        let all = 2 * site.nodes[0].position().offset.0;
        let restart = async |site: &mut Site| {
            site.nodes[0].shutdown().await;
            site.start_again(0, post(), Routes::new("Post")).await;
            host.sleep(SECOND).await;
        };
        assert!(examined(&site.nodes[0], cause).await >= all);
        restart(&mut site).await;
        assert!(examined(&site.nodes[0], cause).await < all / 3);

        let dir = site.nodes[0].data_dir().expect("it has a disk").join("journal/summaries");
        let machine = Arc::clone(site.cluster.host(0));
        let names = machine.files().list(&dir).expect("the summaries");
        let name = names.iter().find(|name| name.ends_with(".causes")).expect("one of causes");
        machine.disk().flip_bit(dir.join(name), 2000).expect("it exists");
        restart(&mut site).await;
        assert!(examined(&site.nodes[0], cause).await >= all);
        restart(&mut site).await;
        assert!(examined(&site.nodes[0], cause).await < all / 3);
    });
}

#[test]
fn scans_take_turns_and_the_ninth_that_waits_is_rejected() {
    run(1, async |host| {
        let scans = catga_monitor::Scans::new(host.clone());
        let scan = || {
            let clock = Arc::clone(&host);
            scans.run(move |budget| async move {
                let began = clock.now();
                while !budget.is_spent() {
                    clock.sleep(SECOND / 4).await;
                }
                (began, clock.now())
            })
        };
        let mut ran = futures_util::future::join_all((0..9).map(|_| scan())).await;
        assert_eq!(
            ran.pop().and_then(Result::err).map(|it| it.code()),
            Some(catga::FaultCode::Overloaded)
        );
        let times: Vec<_> =
            ran.into_iter().flat_map(|it| <[_; 2]>::from(it.expect("it runs"))).collect();
        assert!(times.is_sorted() && (times[15] - times[0]).as_secs() == 8, "{times:?}");
        assert!(scan().await.is_ok());
    });
}

#[test]
fn late_event_of_a_large_transaction_is_found_by_its_version_and_is_in_its_tree() {
    run(1, async |host| {
        let site = site(&host, post()).await;
        for _ in 0..2 {
            let places = vec!["van".to_owned(); 1000];
            site.nodes[0].send(Move("p-1".into(), places)).await.expect("it moves");
        }
        let from = async |version: u64| {
            let path =
                format!("/cluster/history/events?stream=parcel/p-1&limit=1&version={version}");
            site[0].json(&path).await["events"][0].clone()
        };
        for version in [1, 17, 1000, 1001, 2000] {
            assert_eq!(from(version).await["version"], version);
        }
        assert_eq!(from(2001).await, Value::Null);
        let page =
            async |query: &str| site[0].json(&format!("/cluster/history/events{query}")).await;
        let first = page("?stream=parcel/p-1&limit=1&version=17").await;
        let next = first["next"].as_str().expect("a link");
        assert_eq!(page(next).await["events"][0]["version"], 18);
        let both = site[0].get(&format!("/cluster/history/events{next}&version=17")).await;
        assert!(both.text.contains("version: excludes `after`"), "{}", both.text);
        let newest = page("?stream=parcel/p-1&limit=1&version=1999&backwards").await;
        assert!(newest["next"].as_str().expect("a link").contains("version=1999"));

        let event = from(970).await;
        let place = format!("{}.{}", event["position"].as_str().expect("set"), event["index"]);
        let tree = site[0].json(&format!("/cluster/history/causes/{place}")).await;
        let causes = tree["causes"].as_array().expect("causes");
        assert_eq!(causes.len(), 102);
        assert_eq!(causes[101]["event"]["version"], 970);
        assert_eq!(tree["gaps"], json!(["more-events"]));
    });
}

#[test]
fn late_event_of_a_large_transaction_has_its_own_consequences_and_no_others() {
    run(1, async |host| {
        let site = site(&host, post().service(|_| Desk)).await;
        let places = vec!["released".to_owned(); 102];
        site.nodes[0].send(Move("p-1".into(), places)).await.expect("it moves");
        host.sleep(3 * SECOND).await;
        let moves = events(&site[0], "parcel/p-1").await;
        let position = moves[0]["position"].as_str().expect("a position");
        for (index, has_consequence) in [(100, true), (101, false)] {
            let tree = site[0].json(&format!("/cluster/history/causes/{position}.{index}")).await;
            let causes = tree["causes"].as_array().expect("causes");
            let asked = causes.iter().find(|cause| cause["event"]["index"] == index);
            let delivery =
                format!("{}/refunds", asked.expect("it is placed")["id"].as_str().expect("an id"));
            assert_eq!(causes.iter().any(|cause| cause["parent"] == delivery), has_consequence);
        }
    });
}
