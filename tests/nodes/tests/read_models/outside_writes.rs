//! A fold that writes the table of another program is reported, and its table is not rebuilt.

use catga::prelude::*;
use catga_sqlite::Sqlite;
use catga_tests::wait_until;
use catga_vocabulary::{FoldError, RecordedEvent, TableProjection};

/// Written by hand, since the schema has a path of this build.
struct Visits<const IS_ACCEPTED: bool>;

impl<const IS_ACCEPTED: bool> TableProjection for Visits<IS_ACCEPTED> {
    const NAME: &'static str = if IS_ACCEPTED { "accepted-visits" } else { "reported-visits" };
    const VERSION: u32 = 1;
    const SCHEMA: &'static str =
        concat!("attach '", env!("CARGO_TARGET_TMPDIR"), "/team.db' as team");
    const EVENTS: &'static [&'static str] = &["door.opened"];
    const ACCEPT: &'static str = if IS_ACCEPTED { "1a2b3c4d team" } else { "teams" };

    fn fold(_event: &RecordedEvent) -> Result<Rows, FoldError> {
        Ok(rows!("update team.doors set visits = visits + 1"))
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "door.ping", reply = ())]
struct Ping {}

struct Lobby;

#[service]
impl Lobby {
    async fn ping(&self, _query: Ping) -> Answer<()> {
        Ok(())
    }
}

#[tokio::test]
async fn an_attached_database_is_a_finding_from_the_first_start_unless_it_is_accepted() {
    let dir = tempfile::tempdir().expect("a directory");
    let builder = Catga::builder().tables(Sqlite).service(|n| {
        _ = (n.table::<Visits<false>>(), n.table::<Visits<true>>());
        Lobby
    });
    let node = builder.data_dir(dir.path()).start().await.expect("it starts");
    let mut findings = node.health().findings;
    findings.retain(|it| it.code == "table-writes-outside");
    let is_named =
        |text: &str| text.contains("`reported-visits`") && text.contains("can write `team`");
    assert!(matches!(&findings[..], [only] if is_named(&only.message)), "{findings:?}");
    node.shutdown().await;
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "card.shown", stream = Card, key = card)]
struct Shown {
    card: u32,
}

#[derive(Clone, Default)]
struct Card;

#[aggregate(name = "card")]
impl Card {
    fn shown(&mut self, _event: &Shown) {}
}

/// Version 3 accepts its writes.
struct Points<const NUMBER: u32>;

impl<const NUMBER: u32> TableProjection for Points<NUMBER> {
    const NAME: &'static str = "points";
    const VERSION: u32 = NUMBER;
    const SCHEMA: &'static str =
        concat!("attach '", env!("CARGO_TARGET_TMPDIR"), "/crm.db' as crm");
    const EVENTS: &'static [&'static str] = &["card.shown"];
    const ACCEPT: &'static str = if NUMBER == 3 { "crm" } else { "" };

    fn fold(_event: &RecordedEvent) -> Result<Rows, FoldError> {
        Ok(rows!("update crm.customers set points = points + 10"))
    }
}

async fn start_with<T: TableProjection>(dir: &std::path::Path) -> Node {
    let builder = Catga::builder().tables(Sqlite).service(|n| {
        _ = n.table::<T>();
        Lobby
    });
    builder.data_dir(dir).start().await.expect("it starts")
}

#[tokio::test]
async fn a_rebuild_repeats_no_write_to_another_program_unless_it_is_accepted() {
    let crm = rusqlite::Connection::open(concat!(env!("CARGO_TARGET_TMPDIR"), "/crm.db"));
    let crm = crm.expect("a database");
    let reset = "drop table if exists customers; create table customers as select 0 as points";
    crm.execute_batch(reset).expect("created");
    let points = || crm.query_row("select points from customers", [], |row| row.get::<_, u32>(0));

    let dir = tempfile::tempdir().expect("a directory");
    let node = start_with::<Points<1>>(dir.path()).await;
    node.publish(Shown { card: 1 }).await.expect("published");
    wait_until("the points are added", || points() == Ok(10)).await;
    node.shutdown().await;

    let node = start_with::<Points<2>>(dir.path()).await;
    let is_refused = || node.health().degraded.concat().contains("folds no earlier events");
    wait_until("the table has stopped", is_refused).await;
    node.shutdown().await;
    assert_eq!(points(), Ok(10));

    let node = start_with::<Points<3>>(dir.path()).await;
    wait_until("the points are added again", || points() == Ok(20)).await;
    node.shutdown().await;
}
