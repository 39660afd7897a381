//! One journal grows into several: a list of one shard binds it to nothing, and an export divides it among shards.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use catga::admin::Pausable;
use catga::applications::{LeftBehind, ShardExport, Sharded};
use catga::bridges::{Inbox, MemoryBroker, Outbox};
use catga::errors::StartError;
use catga::host::Host;
use catga::{BlindIndex, Builder, DataDir, Personal, RootKeys, Unique, UniqueValue};
use catga_testkit::VirtualHost;
use parking_lot::Mutex;
use serde_json::json;

use super::bank::*;

mod lists;
mod own_streams;

const RECIPE: &str = "docs/recipes/grow-to-shards.md";
const EMAILS: Unique = Unique::new("guest.email");
const NAMES: BlindIndex = BlindIndex::new("guest.name");

#[derive(Event, Serialize, Deserialize)]
#[event(name = "guest.arrived", stream = Guest, key = guest)]
struct Arrived {
    guest: u64,
    name: Personal<String>,
}

#[derive(Clone, Default)]
struct Guest(Option<Personal<String>>);

#[aggregate(name = "guest")]
impl Guest {
    fn arrived(&mut self, event: &Arrived) {
        self.0 = Some(event.name.clone());
    }
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "counter.counted", stream = Counter, key = name)]
struct Counted {
    name: String,
}

#[derive(Clone, Default)]
struct Counter;

#[aggregate(name = "counter", ended = "1m")]
impl Counter {
    fn counted(&mut self, _event: &Counted) {}
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "invoice.issued", stream = Invoice, key = (account, number))]
struct Issued {
    account: u64,
    number: u64,
}

#[derive(Clone, Default)]
struct Invoice;

#[aggregate(name = "invoice")]
impl Invoice {
    fn issued(&mut self, _event: &Issued) {}
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.arrive")]
struct Arrive(u64);

/// Claims an address, hashes a name, and sets a timer.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.reserve")]
struct Reserve;

/// A saga that never ends.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "guest.wait")]
struct Wait;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "counter.end")]
struct EndCounter(String);

/// The name of the subscriber, for each delivery.
type Deliveries = Arc<Mutex<Vec<String>>>;

struct Reception;

#[service]
impl Reception {
    async fn arrive(&self, Arrive(guest): Arrive, tx: &mut Tx) -> Answer<()> {
        let name = tx.numbered_person(&guest).await?.encrypt(&format!("guest {guest}"))?;
        tx.append(Arrived { guest, name });
        Ok(())
    }

    async fn reserve(&self, _cmd: Reserve, tx: &mut Tx) -> Answer<()> {
        NAMES.hash(tx, "Ann").await?;
        tx.append(EMAILS.claimed("ann@example.com", &1_u64));
        tx.send(Book(1, -1)).named("fee").after(1000 * MINUTE);
        Ok(())
    }

    async fn wait(&self, _cmd: Wait, saga: &Saga) -> Answer<()> {
        saga.next::<Counted>("never").await?;
        Ok(())
    }

    async fn end(&self, EndCounter(name): EndCounter, tx: &mut Tx) -> Answer<()> {
        let mut counter = tx.load::<Counter>(&name).await?.expect("it exists");
        counter.end(Counted { name });
        Ok(())
    }
}

struct Mails(Deliveries);

#[service]
impl Mails {
    #[subscriber(name = "mail", each = "cluster", from = "start")]
    async fn mail(&self, _event: &Booked) -> Result<(), String> {
        self.0.lock().push("mail".to_owned());
        Ok(())
    }

    #[subscriber(name = "log", each = "node", from = "start")]
    async fn log(&self, _event: &Booked) -> Result<(), String> {
        self.0.lock().push("log".to_owned());
        Ok(())
    }
}

struct Search;

#[service]
impl Search {
    /// Fails for guest 13.
    #[subscriber(name = "search", each = "cluster", from = "start", imported_events)]
    async fn index(&self, event: &Arrived) -> Result<(), String> {
        if event.guest == 13 { Err("no room".to_owned()) } else { Ok(()) }
    }
}

fn future_shards() -> Shards {
    with_guests(hashed(4))
}

fn with_guests(shards: Shards) -> Shards {
    shards.streams::<Guest>()
}

fn with_portable_events(builder: Builder) -> Builder {
    let keys = RootKeys::parse(&"1".repeat(64)).expect("a key");
    builder.personal_data(keys).portable_events::<Account>().portable_events::<Guest>()
}

fn without_shards() -> Builder {
    Catga::builder().service(|_| Accounts(0))
}

fn alone(shards: &Shards, number: usize) -> Builder {
    shard(&MemoryCalls::new(), shards, number)
}

async fn start_in(builder: Builder, dir: &Path) -> Result<Node, StartError> {
    Box::pin(builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start()).await
}

async fn start_on(builder: Builder, host: &Arc<VirtualHost>) -> Node {
    Box::pin(builder.host(host.clone()).start()).await.expect("it starts")
}

/// Starts four empty shards.
async fn start_shards(host: &Arc<VirtualHost>, deliveries: &Deliveries) -> Vec<Node> {
    let calls = MemoryCalls::new();
    let mut nodes = Vec::new();
    for number in 0..4 {
        let mails = Mails(deliveries.clone());
        let builder = with_portable_events(shard(&calls, &future_shards(), number));
        nodes.push(start_on(builder.service(move |_| mails), host).await);
    }
    nodes
}

/// Books 3 cents on account 1, and returns its balance.
async fn book(builder: Builder, dir: &Path) -> i64 {
    let node = start_in(builder, dir).await.expect("it starts");
    let balance = node.send(Book(1, 3)).await.expect("booked");
    node.shutdown().await;
    balance
}

fn booking(account: u64) -> String {
    let data = json!({ "account": account, "cents": 1 });
    format!("{}\n", json!({ "name": "account.booked", "at": "2021-03-07T10:00:00Z", "data": data }))
}

/// The result of a whole export for four shards.
struct Exported {
    shards: [String; 4],
    unplaced: String,
    left_behind: Vec<LeftBehind>,
}

impl Exported {
    async fn by(mut export: ShardExport) -> Self {
        let mut shards = <[String; 4]>::default();
        let mut unplaced = String::new();
        while let Some(page) = export.next().await.expect("a page") {
            for (number, lines) in shards.iter_mut().enumerate() {
                *lines += page.of_shard(number);
            }
            unplaced += page.unplaced();
        }
        Self { shards, unplaced, left_behind: export.left_behind().await.expect("a report") }
    }

    async fn import_into(&self, nodes: &[Node]) {
        for (node, lines) in nodes.iter().zip(&self.shards) {
            node.import_events("move").read(lines.as_bytes()).await.expect("imported");
        }
    }
}

/// The kinds that block the move or not, each with its count and examples.
fn summary(left_behind: &[LeftBehind], blocks_move: bool) -> BTreeMap<&str, String> {
    let chosen = left_behind.iter().filter(|left| left.blocks_move == blocks_move);
    let describe = |left: &LeftBehind| {
        let mut examples = left.examples.clone();
        examples.sort();
        format!("{}: {}", left.count, examples.join(", "))
    };
    chosen.map(|left| (left.kind.as_str(), describe(left))).collect()
}

fn expected<const N: usize>(kinds: [(&'static str, &str); N]) -> BTreeMap<&'static str, String> {
    kinds.into_iter().map(|(kind, text)| (kind, text.to_owned())).collect()
}

#[tokio::test]
async fn the_only_shard_goes_on_without_shards_or_as_the_first_of_a_placed_list() {
    let root = tempfile::tempdir().expect("a directory");
    let dir = root.path();
    assert_eq!(book(alone(&hashed(1), 0), dir).await, 3);
    assert_eq!(book(without_shards(), dir).await, 6);
    assert_eq!(book(alone(&keyed(Shards::hashed("renamed", 1)), 0), dir).await, 9);

    let elsewhere = keyed(Shards::placed("accounts", ["eu", "us"], |_| Some(1)));
    assert_refused(start_in(alone(&elsewhere, 0), dir).await, "`account/1`");
    assert_refused(start_in(alone(&elsewhere, 1), dir).await, "no data moves");

    assert_eq!(book(alone(&placed(2), 0), dir).await, 12);
    assert_refused(start_in(without_shards(), dir).await, "this journal is a shard");
    assert_refused(start_in(alone(&hashed(1), 0), dir).await, "no data moves");
}

#[tokio::test]
async fn the_only_shard_becomes_one_of_four_only_without_streams_of_the_others() {
    let root = tempfile::tempdir().expect("a directory");
    let dir = &root.path().join("booked");
    book(alone(&hashed(1), 0), dir).await;
    for number in [0, 1] {
        assert_refused(start_in(alone(&hashed(4), number), dir).await, RECIPE);
    }
    assert_eq!(book(alone(&hashed(1), 0), dir).await, 6);

    // No command has run here, and the stream of another shard begins late.
    let dir = &root.path().join("imported");
    let portable = |count| with_portable_events(alone(&with_guests(hashed(count)), 0));
    let node = start_in(portable(1), dir).await.expect("it starts");
    let lines = booking(0).repeat(1100) + &booking(1);
    node.import_events("old").read(lines.as_bytes()).await.expect("imported");
    node.shutdown().await;
    assert_refused(start_in(portable(4), dir).await, RECIPE);

    // The program no longer declares a stream that it has stored, so that stream may belong to another shard.
    let dir = &root.path().join("undeclared");
    let counting = hashed(1).streams::<Counter>();
    let node = start_in(alone(&counting, 0), dir).await.expect("it starts");
    node.append([Counted { name: "visits".into() }]).await.expect("appended");
    node.shutdown().await;
    assert_refused(start_in(alone(&hashed(4), 0), dir).await, RECIPE);

    let dir = &root.path().join("empty");
    for count in [1, 4] {
        start_in(alone(&hashed(count), 0), dir).await.expect("it starts").shutdown().await;
    }
    assert_refused(start_in(alone(&hashed(1), 0), dir).await, "of the 4 hashed shards");
}

#[test]
fn each_event_is_in_exactly_one_part_of_the_export() {
    run(1, async |host| {
        let builder = with_portable_events(without_shards()).portable_events::<Counter>();
        let old = start_on(builder, &host).await;
        let bookings: String = (0..2500).map(|number| booking(number % 300)).collect();
        old.import_events("old").read(bookings.as_bytes()).await.expect("imported");
        old.send(Book(1, 5)).await.expect("booked");
        for name in ["visits", "orders"] {
            old.append([Counted { name: name.into() }]).await.expect("appended");
        }

        let exported = Exported::by(old.export_for_shards(&future_shards())).await;
        let mut whole = old.export_events();
        let mut all = Vec::new();
        while let Some(lines) = whole.next().await.expect("a page") {
            all.extend(lines.lines().map(str::to_owned));
        }
        assert_eq!(all.len(), 2503);
        for (number, lines) in exported.shards.iter().enumerate() {
            let is_own = |line: &&String| {
                let line: serde_json::Value = serde_json::from_str(line).expect("JSON");
                let account = line["data"]["account"].as_u64();
                account.and_then(|account| future_shards().number_of(&account)) == Some(number)
            };
            assert!(lines.lines().eq(all.iter().filter(is_own)), "shard {number}");
        }
        assert!(exported.unplaced.lines().eq(&all[2501..]));
        let blocking = summary(&exported.left_behind, true);
        assert_eq!(blocking, expected([("unplaced-events", "2: counter/visits")]));

        // A function may give a key no shard.
        let regions = Shards::placed("accounts", ["eu", "us"], |key| (key != "299").then_some(0));
        let regions = keyed(regions).streams::<Counter>();
        let left_behind = old.export_for_shards(&regions).left_behind().await.expect("a report");
        assert_eq!(summary(&left_behind, true), expected([("unplaced-events", "8: account/299")]));
        assert!(old.export_for_shards(&hashed(0)).next().await.is_err());
    });
}

#[test]
fn after_the_move_shards_have_the_cents_and_the_people_and_send_no_mail_again() {
    run(1, async |host| {
        let deliveries = Deliveries::default();
        let mails = Mails(deliveries.clone());
        let builder = with_portable_events(without_shards()).index(NAMES).service(|_| Reception);
        let old = start_on(builder.service(move |_| mails), &host).await;
        for account in 0..4 {
            old.send(Book(account, 100)).await.expect("booked");
            old.send(Arrive(account)).await.expect("arrived");
        }
        old.send(Transfer(1, 2)).await.expect("transferred");
        old.people().erase(&3_u64, "her wish").await.expect("erased");
        host.sleep(MINUTE).await;
        assert_eq!(deliveries.lock().drain(..).count(), 12);

        let exported = Exported::by(old.export_for_shards(&future_shards()).decrypted()).await;
        assert_eq!(summary(&exported.left_behind, true), expected([]));
        let nodes = start_shards(&host, &deliveries).await;
        let misdirected = nodes[0].import_events("wrong").read(exported.shards[1].as_bytes()).await;
        assert_eq!(misdirected.expect_err("it is not its shard").code(), FaultCode::WrongShard);
        exported.import_into(&nodes).await;
        host.sleep(MINUTE).await;
        assert_eq!(*deliveries.lock(), [""; 0]);

        assert_eq!(nodes[0].send(Transfer(2, 3)).await, Ok(105));
        host.sleep(MINUTE).await;
        assert_eq!(deliveries.lock().len(), 4);
        for (account, cents) in [(0, 100), (1, 95), (2, 100), (3, 105)] {
            assert_eq!(nodes[1].send(Book(account, 0)).await, Ok(cents));
        }

        for (guest, name) in [(2_u64, Some("guest 2".to_owned())), (3, None)] {
            let page = nodes[guest as usize].events().of::<Arrived>().page(1).await.expect("read");
            let arrived: Arrived = page.events[0].decode().expect("an arrival");
            assert_eq!(nodes[0].people().decrypt(&arrived.name).await, Ok(name));
        }
    });
}

#[test]
fn the_export_loses_no_owner_that_was_assigned() {
    run(1, async |host| {
        let start = async |builder: Builder| {
            let builder = builder.portable_events::<Counter>().host(host.clone());
            Box::pin(builder.data_dir(DataDir::new("old")).start()).await.expect("it starts")
        };
        let old = start(without_shards()).await;
        old.append([Counted { name: "visits".into() }]).await.expect("appended");
        old.shutdown().await;

        let old = start(without_shards().separate_tenants()).await;
        old.tenants().assign::<Counter>("visits", "acme").await.expect("assigned");
        let shards = future_shards().streams::<Counter>();
        let left_behind = old.export_for_shards(&shards).left_behind().await.expect("a report");
        assert!(summary(&left_behind, false).is_empty());
        let lines = old.export_events().all_tenants().next().await.expect("read").expect("lines");
        assert!(lines.contains(r#""tenant":"acme""#), "{lines}");
    });
}

#[test]
fn the_export_names_all_that_it_leaves_behind() {
    run(1, async |host| {
        let broker = MemoryBroker::new();
        let calls = MemoryCalls::new();
        let export = Export::new().events::<(Booked,)>().caller("reports").over(calls.of("old"));
        let builder = with_portable_events(without_shards())
            .aggregate::<Counter>()
            .index(EMAILS)
            .index(NAMES)
            .service(|_| Reception)
            .service(|_| Mails(Deliveries::default()))
            .service(|_| Search)
            .publish(Outbox::new("feed", broker.topic("feed")).event::<Booked>().imported_events())
            .take(Inbox::new("orders", broker.queue("orders")).command::<Book>())
            .schedule("interest", "0 0 1 1 *", || Book(1, 1))
            .export(export)
            .data_dir(DataDir::new("old"));
        let old = Box::pin(builder.host(host.clone()).start()).await.expect("it starts");
        let import = Import::new("old", calls.of("reports")).events::<(Booked,)>();
        let reports = Catga::builder().portable_events::<Counter>().import(import);
        let reports = start_on(reports, &host).await;

        // The first event of this stream is forgotten.
        old.append([Counted { name: "visits".into() }]).await.expect("appended");
        old.send(EndCounter("visits".into())).await.expect("ended");
        host.sleep(30 * MINUTE).await;

        old.send(Book(1, 100)).key("first").await.expect("booked");
        old.send(Reserve).await.expect("reserved");
        for guest in [1, 13] {
            old.send(Arrive(guest)).await.expect("arrived");
        }
        old.people().erase(&1_u64, "her wish").await.expect("erased");
        let waiting = old.send(Wait).key("w-1").deadline(SECOND).await;
        assert!(waiting.is_err());
        host.sleep(5 * MINUTE).await;
        old.pauses().pause(Pausable::Subscriber, "mail", "ann", "").await.expect("paused");
        old.send(Book(2, 100)).await.expect("booked");

        let mut export = old.export_for_shards(&future_shards());
        export.next().await.expect("a page");
        old.send(Book(3, 100)).await.expect("booked");
        host.sleep(MINUTE).await;
        let left_behind = export.left_behind().await.expect("a report");
        let blocking = [
            ("not-portable-events", "1: counter.counted"),
            ("unique-values", "1: guest.email"),
            ("encrypted-events", "2: guest.arrived"),
            ("later-events", "1: account.booked"),
            ("open-sagas", "1: guest.wait/w-1"),
            ("sends", "1: fee"),
            ("undelivered-events", "3: mail, search"),
        ];
        assert_eq!(summary(&left_behind, true), expected(blocking));
        let notices = [
            ("schedules", "1: interest"),
            ("idempotency-keys", "1: account.book"),
            ("cursors", "2: log, mail"),
            ("repeating-subscribers", "2: feed, search"),
            ("inboxes", "1: orders"),
            ("importers", "1: reports"),
            ("pauses", "1: mail"),
            ("forgotten-streams", "1: counter/visits"),
            ("erased-people", "1: 1"),
            ("blind-indexes", "1: guest.name"),
        ];
        assert_eq!(summary(&left_behind, false), expected(notices));
        assert!(left_behind.is_sorted_by_key(|left| !left.blocks_move));

        reports.append([Counted { name: "read".into() }]).key("k").await.expect("appended");
        let of_reports = reports.export_for_shards(&future_shards()).left_behind().await;
        let of_reports = of_reports.expect("a report");
        // That journal is in memory, where keys have no examples.
        let notices = [("copies", "1: old"), ("idempotency-keys", "1: ")];
        assert_eq!(summary(&of_reports, false), expected(notices));

        let recipe = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(RECIPE);
        let recipe = std::fs::read_to_string(recipe).expect("the recipe exists");
        for left in left_behind.iter().chain(&of_reports) {
            assert!(recipe.contains(&format!("`{}`", left.kind)), "{}", left.kind);
        }
    });
}

#[test]
fn unique_values_move_if_the_shards_place_them_and_are_else_named_without_their_values() {
    run(1, async |host| {
        let builder = Catga::builder().index(EMAILS).portable_events::<UniqueValue>();
        let old = start_on(builder, &host).await;
        old.append([EMAILS.claimed("ann@example.com", &1_u64)]).await.expect("claimed");
        let exported = Exported::by(old.export_for_shards(&future_shards())).await;
        assert_eq!(exported.unplaced.lines().count(), 1);
        let blocking = summary(&exported.left_behind, true);
        assert_eq!(blocking, expected([("unique-values", "1: guest.email")]));

        let shards = future_shards().index(EMAILS, Sharded::ByKey);
        let exported = Exported::by(old.export_for_shards(&shards)).await;
        assert_eq!(summary(&exported.left_behind, true), expected([]));
        let owner = shards.number_of("ann@example.com").expect("a shard");
        assert_eq!(exported.shards[owner].lines().count(), 1);
    });
}

#[test]
fn the_export_follows_each_way_to_place_a_stream() {
    run(1, async |host| {
        let old = start_on(Catga::builder().portable_events::<Invoice>(), &host).await;
        for number in 0..20 {
            old.append([Issued { account: 2, number }]).await.expect("appended");
        }
        let line_counts = async |shards: Shards| {
            let exported = Exported::by(old.export_for_shards(&shards)).await;
            let of_shards = exported.shards.each_ref().map(|lines| lines.lines().count());
            (of_shards, exported.unplaced.lines().count())
        };

        let declared = |sharded| hashed(4).aggregate::<Invoice>(sharded);
        assert_eq!(line_counts(declared(Sharded::ByFirstPart)).await, ([0, 0, 20, 0], 0));
        assert_eq!(line_counts(declared(Sharded::At("3"))).await, ([0, 0, 0, 20], 0));
        assert_eq!(line_counts(declared(Sharded::PerShard)).await, ([0; 4], 20));

        let mut by_whole_keys = [0; 4];
        for number in 0..20_u64 {
            by_whole_keys[hashed(4).number_of(&(2_u64, number)).expect("a shard")] += 1;
        }
        assert_eq!(line_counts(declared(Sharded::ByKey)).await, (by_whole_keys, 0));
    });
}

#[tokio::test]
async fn only_a_shard_makes_its_first_backup_beside_the_folders_of_other_shards() {
    let calls = MemoryCalls::new();
    for (builder, is_shard) in [(shard(&calls, &placed(2), 0), true), (without_shards(), false)] {
        let dir = tempfile::tempdir().expect("a directory");
        let backups = dir.path().join("backups");
        std::fs::create_dir_all(backups.join("us")).expect("the folder of the second shard");
        let node = start_in(builder, &dir.path().join("data")).await.expect("it starts");
        let mut witness = None;
        if is_shard {
            witness =
                Some(Box::pin(shard(&calls, &placed(2), 1).start()).await.expect("it starts"));
        }
        node.send(Book(0, 100)).await.expect("booked");
        drop(witness);
        let made = node.backup(catga::admin::Backups::new(backups)).await;
        assert_eq!(made.is_ok(), is_shard, "{made:?}");
    }
}
