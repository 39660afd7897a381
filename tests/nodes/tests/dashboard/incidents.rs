//! What a node exports over HTTP, a test loads and replays.

mod commands;
mod fuzz;

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use catga::http::{Role, Routes};
use catga::prelude::*;
use catga::status::SagaState;
use catga::{Builder, Personal, RootKeys};
use catga_runtime::Incident;
use catga_testkit::{Given, Wait, given};

use crate::fixture::Site;

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../golden/incidents/version-1.json");

/// A key that a path would lose.
const KEY: &str = "../付款 #1";
const SAGA: &str =
    "/cluster/incident?command=room.book&key=..%2F%E4%BB%98%E6%AC%BE%20%231&principal=ann";

#[derive(Command, Serialize, Deserialize)]
#[command(name = "room.book")]
struct Book {
    room: u32,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "room.charge", reply = u64)]
struct Charge {
    room: u32,
    cents: u64,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "room.note")]
struct Note {
    room: u32,
    guest: String,
    bytes: usize,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "room.charged", stream = Room, key = room)]
struct Charged {
    room: u32,
    cents: u64,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "room.noted", stream = Room, key = room)]
struct Noted {
    room: u32,
    guest: Personal<String>,
    text: String,
}

#[derive(Clone, Default)]
struct Room {
    cents: u64,
    charged_by: Option<String>,
}

#[aggregate(name = "room")]
impl Room {
    fn charged(&mut self, event: &Charged, meta: &EventMeta) {
        self.cents += event.cents;
        self.charged_by = meta.principal.as_deref().map(str::to_owned);
    }

    fn noted(&mut self, _event: &Noted) {}
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Hotel {
    #[default]
    First,
    /// Charges another amount, so a recorded step has another input.
    Changed,
    /// Charges the difference in a new step.
    Mended,
}

#[service]
impl Hotel {
    async fn book(&self, cmd: Book, saga: &Saga) -> Answer<()> {
        let (room, cents) = (cmd.room, if *self == Self::Changed { 120 } else { 100 });
        saga.send(Charge { room, cents }).await?;
        if *self == Self::Mended {
            saga.send(Charge { room, cents: 20 }).named("surcharge").await?;
        }
        saga.sleep(Duration::from_secs(20)).named("stay").await;
        Ok(())
    }

    async fn charge(&self, cmd: Charge, tx: &mut Tx) -> Answer<u64> {
        let room = tx.open::<Room>(&cmd.room).await?;
        Ok(room.emit(Charged { room: cmd.room, cents: cmd.cents })?.cents)
    }

    async fn note(&self, cmd: Note, tx: &mut Tx) -> Answer<()> {
        let guest = tx.person("guest").await?.encrypt(&cmd.guest)?;
        tx.append(Noted { room: cmd.room, guest, text: "x".repeat(cmd.bytes) });
        Ok(())
    }
}

fn hotel(release: Hotel) -> Builder {
    Catga::builder().service(move |_| release)
}

fn given_file(text: &str) -> Given {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, text).expect("it is written");
    given().incident(&file)
}

fn failure<T>(test: impl FnOnce() -> T) -> String {
    let panic = catch_unwind(AssertUnwindSafe(|| drop(test()))).expect_err("the test fails");
    panic
        .downcast_ref::<String>()
        .cloned()
        .or(panic.downcast_ref::<&str>().map(|it| (*it).into()))
        .expect("a text")
}

async fn book(node: &Node) {
    let call = node.send(Book { room: 7 }).key(KEY).principal("ann");
    call.deadline(Duration::from_secs(1)).await.expect_err("the saga waits");
}

async fn wait_until_saga_is(node: &Node, state: SagaState) -> Option<String> {
    let saga = node.saga::<Book>(KEY).principal("ann");
    let summary = async || saga.status().await.expect("the saga exists").summary;
    let is_reached = async || summary().await.state == state;
    Wait::secs(60).every_ms(500).until_async(state.as_str(), is_reached).await;
    summary().await.reason
}

#[test]
fn a_paused_saga_fails_its_test_for_the_same_reason_until_the_code_is_mended() {
    let (reason, file) = catga_testkit::run(1, async |host| {
        let mut site = Site::one(&host, hotel(Hotel::First), Routes::new("Hotel")).await;
        book(&site.nodes[0]).await;
        site.nodes[0].shutdown().await;
        site.start_again(0, hotel(Hotel::Changed), Routes::new("Hotel")).await;
        let reason = wait_until_saga_is(&site.nodes[0], SagaState::Paused).await;
        assert_eq!(site[0].as_role(Role::Viewer).await.get(SAGA).await.status, 403);
        let exported = site[0].as_role(Role::Reader).await.get(SAGA).await;
        assert_eq!(exported.status, 200, "{}", exported.text);
        // The same code continues the saga itself.
        site.nodes[0].shutdown().await;
        site.start_again(0, hotel(Hotel::Mended), Routes::new("Hotel")).await;
        wait_until_saga_is(&site.nodes[0], SagaState::Ended).await;
        (reason.expect("it has a reason"), exported.text)
    });
    let incident = given_file(&file);
    let replayed = incident.when_replayed(|| Hotel::Changed);
    assert_eq!(replayed.reason(), Some(&*reason));
    assert!(failure(|| replayed.then_continues()).contains(&reason));
    incident.when_replayed(|| Hotel::Mended).then_continues();
    let without_handlers = incident.when_replayed_on(Catga::builder());
    assert!(without_handlers.reason().is_some_and(|why| why.contains("room.book")));
}

#[test]
fn a_saga_that_has_ended_is_replayed_too() {
    let file = catga_testkit::run(1, async |host| {
        let site = Site::one(&host, hotel(Hotel::First), Routes::new("Hotel")).await;
        book(&site.nodes[0]).await;
        wait_until_saga_is(&site.nodes[0], SagaState::Ended).await;
        site[0].get(SAGA).await.text
    });
    given_file(&file).when_replayed(Hotel::default).then_continues();
    assert!(given_file(&file).when_replayed(|| Hotel::Changed).reason().is_some());
}

#[test]
fn a_handler_runs_over_the_streams_as_they_were() {
    let [latest, upto, before] = catga_testkit::run(1, async |host| {
        let site = Site::one(&host, hotel(Hotel::First), Routes::new("Hotel")).await;
        let (node, mut positions) = (&site.nodes[0], Vec::new());
        for (room, cents, caller) in
            [(7, 1, "ann"), (8, 10, "bo"), (7, 100, "cy"), (7, 1000, "di"), (9, 5, "ed")]
        {
            node.send(Charge { room, cents }).principal(caller).await.expect("it is charged");
            positions.push(node.position());
        }
        let export = async |end: &str| {
            let streams = "stream=room/7&stream=room/8&stream=room/7";
            site[0].get(&format!("/cluster/incident?{streams}{end}")).await.text
        };
        let third = positions[2];
        [
            export("").await,
            export(&format!("&position={third}")).await,
            export(&format!("&before={third}")).await,
        ]
    });
    for (file, cents, caller) in [(latest, 1101, "di"), (upto, 101, "cy"), (before, 1, "ann")] {
        let past = given_file(&file);
        assert_eq!(
            past.state::<Room>(&7).and_then(|room| room.charged_by).as_deref(),
            Some(caller)
        );
        assert!(past.state::<Room>(&9).is_none());
        past.when(&Hotel::First, Charge { room: 8, cents: 2 }).then_reply(12);
        past.event(Charged { room: 7, cents: 2 })
            .when(&Hotel::First, Charge { room: 7, cents: 3 })
            .then_reply(cents + 5)
            .then_conflicts_with([Charged { room: 7, cents: 1 }]);
    }
}

#[test]
fn personal_data_stays_encrypted_and_wrong_requests_are_named() {
    catga_testkit::run(1, async |host| {
        let builder = hotel(Hotel::First).personal_data(RootKeys::random());
        let site = Site::one(&host, builder, Routes::new("Hotel")).await;
        let node = &site.nodes[0];
        node.send(Note { room: 7, guest: "Ann Secret".into(), bytes: 9 })
            .await
            .expect("it is noted");
        let file = site[0].get("/cluster/incident?stream=room/7").await.text;
        let payload = Incident::decode(file.as_bytes()).expect("a file").events.remove(0).payload;
        let payload = String::from_utf8_lossy(&payload);
        assert!(payload.contains("xxxxxxxxx") && !payload.contains("Secret"), "{payload}");

        let now = node.position();
        let future = catga::Position { offset: catga::history::Offset(now.offset.0 + 99), ..now };
        let restored = catga::Position { incarnation: now.incarnation ^ 1, ..now };
        for (query, status, detail) in [
            (String::new(), 400, "at least one `stream`"),
            ("command=room.book".into(), 400, "`command` and `key`"),
            ("command=room.book&key=none".into(), 404, "there is no saga"),
            (format!("command=room.book&key=k&position={now}"), 400, "applies to streams"),
            ("stream=room/8".into(), 404, "room/8"),
            ("stream=room/7&".repeat(101), 400, "at most 100"),
            ("stream=room/7&position=soon".into(), 400, "`soon`"),
            (format!("stream=room/7&position={now}&before={now}"), 400, "excludes"),
            (format!("stream=room/7&position={future}"), 404, "has applied up to"),
            (format!("stream=room/7&position={restored}"), 422, "another incarnation"),
        ] {
            let reply = site[0].get(&format!("/cluster/incident?{query}")).await;
            assert!(reply.status == status && reply.text.contains(detail), "{query}: {reply:?}");
        }
    });
}

#[test]
fn an_export_of_more_than_32_mib_is_rejected() {
    catga_testkit::run(1, async |host| {
        let builder = hotel(Hotel::First).personal_data(RootKeys::random()).host(host);
        let node = builder.start().await.expect("it starts");
        for _ in 0..66 {
            node.send(Note { room: 7, guest: String::new(), bytes: 512 << 10 })
                .await
                .expect("it is noted");
        }
        let server = catga::http::Server::new(node.clone(), Routes::new("Hotel"));
        let client = crate::fixture::Client::admin(0, &node, server).await;
        let reply = client.get("/cluster/incident?stream=room/7").await;
        assert!(reply.status == 400 && reply.text.contains("32 MiB"), "{}", reply.status);
    });
}

#[test]
fn a_file_of_version_1_stays_readable() {
    let past = given().incident(GOLDEN);
    past.when(&Hotel::First, Charge { room: 7, cents: 1 }).then_reply(101);
    past.when_replayed(Hotel::default).then_continues();
    assert!(past.when_replayed(|| Hotel::Changed).reason().is_some());
    let file = fs::read(GOLDEN).expect("the file");
    assert_eq!(Incident::decode(&file).expect("it is read").encode(), Some(file));
}

#[test]
fn mistakes_in_the_test_of_an_incident_are_named() {
    let golden = fs::read_to_string(GOLDEN).expect("the file");
    for (text, why) in [
        (r#"{"code": "unauthorized"}"#.to_owned(), "not an incident file"),
        (golden.replacen(r#""version": 1"#, r#""version": 2"#, 1), "it has version 2"),
        (golden.replace(r#""payload": ""#, r#""payload": "!"#), "it is damaged"),
    ] {
        let message = failure(|| given_file(&text));
        assert!(message.contains(why), "{message}");
    }
    assert!(failure(|| given().incident("no/such.json")).contains("no/such.json"));
    assert!(failure(|| given().when_replayed(Hotel::default)).contains("there is no saga"));
    let late = || given().event(Charged { room: 1, cents: 1 }).incident(GOLDEN);
    assert!(failure(late).contains("come first"));
}
