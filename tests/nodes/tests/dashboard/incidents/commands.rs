//! An exported command has its recorded outcome again, whatever its service needs.

use std::time::Duration;

use catga::admin::People;
use catga::http::Routes;
use catga::prelude::*;
use catga::{Builder, Limits, NodeHandle, Personal, RootKeys};

use super::{Book, Charge, Charged, Hotel, Note, Room, failure, given_file, hotel};
use crate::fixture::Site;

/// Moves the bill of one room to another, for the fee that a third room has been charged.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "bill.move")]
struct MoveBill {
    from: u32,
    to: u32,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "bill.moved", stream = Bill, key = bill)]
struct BillMoved {
    bill: Uuid,
    clerk: Personal<String>,
    by: Option<String>,
    at: Timestamp,
    charges: u32,
}

#[derive(Clone, Default)]
struct Bill;

#[aggregate(name = "bill")]
impl Bill {
    fn moved(&mut self, _event: &BillMoved) {}
}

struct Charges;

#[table(name = "charges", version = 1, schema = "create table charges (room integer)")]
impl Charges {
    fn charged(event: &Charged) -> Rows {
        rows!("insert into charges values ($1)", event.room)
    }
}

struct Reception {
    charges: Table<Charges>,
    _people: People,
    _node: NodeHandle,
}

#[service]
impl Reception {
    async fn move_bill(&self, cmd: MoveBill, tx: &mut Tx) -> Answer<()> {
        let fee = tx.load::<Room>(&9_u32).await?.map_or(0, |room| room.cents);
        let cents = tx.load::<Room>(&cmd.from).await?.map_or(0, |room| room.cents);
        let counts: Vec<u32> = self.charges.rows("select count(*) from charges", ()).await?;
        let clerk = tx.person("clerk").await?.encrypt(&"Bo".to_owned())?;
        tx.append(Charged { room: cmd.from, cents: fee });
        tx.append(Charged { room: cmd.to, cents });
        let by = tx.context().principal.as_deref().map(str::to_owned);
        let moved = BillMoved { bill: tx.new_id(), clerk, by, at: tx.now(), charges: counts[0] };
        tx.append(moved);
        Ok(())
    }
}

fn reception() -> Builder {
    hotel(Hotel::First).service(|wiring| Reception {
        charges: wiring.table(),
        _people: wiring.people(),
        _node: wiring.node_handle(),
    })
}

#[test]
fn a_command_replays_its_outcome_with_a_table_people_and_a_node_handle() {
    let [written, named, all] = catga_testkit::run(1, async |host| {
        let builder = reception().personal_data(RootKeys::random());
        let site = Site::one(&host, builder, Routes::new("Hotel")).await;
        let node = &site.nodes[0];
        for (room, cents) in [(7, 100), (8, 10), (9, 1)] {
            node.send(Charge { room, cents }).await.expect("it is charged");
        }
        node.send(Note { room: 7, guest: "Ann".into(), bytes: 1 }).await.expect("it is noted");
        host.advance(Duration::from_secs(5)).await;
        node.send(MoveBill { from: 7, to: 8 }).principal("bo").await.expect("it is moved");
        let events = site[0].json("/cluster/history/events?name=bill.moved").await;
        let position = events["events"][0]["position"].as_str().expect("a position");
        let path = format!("/cluster/incident?before={position}");
        let export = async |more: &str| site[0].get(&format!("{path}{more}")).await.text;
        [export("").await, export("&stream=room/9").await, export("&all=true").await]
    });
    let command = || MoveBill { from: 7, to: 8 };
    given_file(&all).when_sent_to(reception(), command()).then_as_recorded();

    let other = || given_file(&all).when_sent_to(reception(), MoveBill { from: 8, to: 7 });
    assert!(failure(|| other().then_as_recorded()).contains("room/7"));
    assert!(failure(|| other().then_sends_nothing()).contains("after `when`"));

    // Without `all`, the file has each stream that the command has written, and no other.
    let past = given_file(&written);
    assert!(past.state::<Room>(&7).is_some() && past.state::<Room>(&8).is_some());
    let message = failure(|| past.when_sent_to(reception(), command()).then_as_recorded());
    assert!(message.contains("the file lacks: `room/9`. Export again"), "{message}");
    given_file(&named).when_sent_to(reception(), command()).then_as_recorded();
}

#[test]
fn a_command_replays_its_outcome_without_a_node() {
    let [before, upto] = catga_testkit::run(1, async |host| {
        let site = Site::one(&host, hotel(Hotel::First), Routes::new("Hotel")).await;
        site.nodes[0].send(Charge { room: 7, cents: 3 }).await.expect("it is charged");
        let position = site.nodes[0].position();
        let export = async |end: &str| {
            site[0].get(&format!("/cluster/incident?stream=room/7&{end}={position}")).await.text
        };
        [export("before").await, export("position").await]
    });
    let replay =
        |file: &str, cents| given_file(file).when(&Hotel::First, Charge { room: 7, cents });
    replay(&before, 3).then_as_recorded();
    assert!(failure(|| replay(&before, 4).then_as_recorded()).contains(r#""cents":3"#));
    let elsewhere = || given_file(&before).when(&Hotel::First, Charge { room: 8, cents: 3 });
    assert!(failure(|| elsewhere().then_as_recorded()).contains("the file lacks: `room/8`."));
    assert!(failure(|| replay(&upto, 3).then_as_recorded()).contains("no recorded outcome"));
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "room.leave", error = CannotLeave)]
struct Leave {
    room: u32,
}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
enum CannotLeave {
    #[error("there is no such room")]
    #[rejection(code = "room.unknown")]
    Unknown,
    #[error("the bill is open")]
    #[rejection(code = "room.unpaid")]
    Unpaid,
}

struct Door;

#[service]
impl Door {
    async fn leave(&self, cmd: Leave, tx: &mut Tx) -> Answer<(), CannotLeave> {
        match tx.load::<Room>(&cmd.room).await? {
            Some(_) => Err(CannotLeave::Unpaid.into()),
            None => Err(CannotLeave::Unknown.into()),
        }
    }
}

#[test]
fn another_rejection_is_not_the_recorded_outcome() {
    let builder = || hotel(Hotel::First).service(|_| Door);
    let [empty, named] = catga_testkit::run(1, async |host| {
        let site = Site::one(&host, builder(), Routes::new("Hotel")).await;
        let node = &site.nodes[0];
        node.send(Charge { room: 7, cents: 3 }).await.expect("it is charged");
        node.send(Leave { room: 7 }).key("k").await.expect_err("it is rejected");
        let path = format!("/cluster/incident?before={}", node.position());
        [site[0].get(&path).await.text, site[0].get(&format!("{path}&stream=room/7")).await.text]
    });
    let replay = |file: &str| given_file(file).when_sent_to(builder(), Leave { room: 7 });
    replay(&named).then_as_recorded();
    let message = failure(|| replay(&empty).then_as_recorded());
    assert!(message.contains("the rejection `room.unpaid`"), "{message}");
    assert!(message.contains("the file lacks: `room/7`."), "{message}");
}

#[test]
fn a_forgotten_outcome_is_not_exported() {
    let file = catga_testkit::run(1, async |host| {
        let mut limits = Limits::default();
        limits.ended_sagas = Duration::from_secs(5);
        let site = Site::one(&host, hotel(Hotel::First).limits(limits), Routes::new("Hotel")).await;
        let booked = site.nodes[0].send(Book { room: 7 }).key("k").principal("ann");
        booked.deadline(Duration::from_secs(60)).await.expect("it is booked");
        let steps = site[0].json("/cluster/history/events?stream=catga.saga/room.book/k/ann").await;
        let position = steps["events"][0]["position"].as_str().expect("a position");
        host.advance(Duration::from_secs(120)).await;
        site[0].get(&format!("/cluster/incident?before={position}")).await.text
    });
    let replay = || given_file(&file).when(&Hotel::First, Charge { room: 7, cents: 3 });
    assert!(failure(|| replay().then_as_recorded()).contains("are forgotten"));
}

#[test]
fn a_stream_that_has_ended_takes_no_event_in_a_replay() {
    catga_testkit::given()
        .end(Charged { room: 7, cents: 3 })
        .when_sent_to(hotel(Hotel::First), Note { room: 7, guest: "Ann".into(), bytes: 1 })
        .then_fault(catga::FaultCode::StreamEnded);
}

#[test]
fn an_assigned_stream_has_its_tenant_in_a_replay() {
    let builder = || hotel(Hotel::First).separate_tenants();
    let command = || Charge { room: 7, cents: 3 };
    let file = catga_testkit::run(1, async |host| {
        let mut site = Site::one(&host, hotel(Hotel::First), Routes::new("Hotel")).await;
        site.nodes[0].send(command()).await.expect("it is charged");
        site.nodes[0].shutdown().await;
        site.start_again(0, builder(), Routes::new("Hotel")).await;
        let node = &site.nodes[0];
        node.tenants().assign_all("acme").await.expect("it is assigned");
        node.send(command()).tenant("acme").await.expect("it is charged");
        site[0].get(&format!("/cluster/incident?before={}", node.position())).await.text
    });
    given_file(&file).when_sent_to(builder(), command()).then_as_recorded().then_reply(6);
}
