//! Events that are imported with their original times, and exported as JSON lines.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use catga::bridges::{MemoryBroker, Outbox};
use catga::history::{At, ImportProgress};
use catga::host::Host;
use catga::prelude::*;
use catga::{Builder, DataDir, FaultCode, Past, Personal, RootKeys, Unique, UniqueValue};
use catga_testkit::{VirtualHost, Wait, run};
use catga_tests::{TestCluster, copy_dir, fault, leader, ms};
use catga_vocabulary::CurrentCall;
use parking_lot::Mutex;
use serde_json::{Value, json};

const MARCH: &str = "2021-03-07T10:00:00Z";
const IBANS: Unique = Unique::new("account.iban");

#[derive(Event, Serialize, Deserialize)]
#[event(name = "account.opened", stream = Account, key = account)]
struct Opened {
    account: u64,
    owner: Option<Personal<(String, Timestamp)>>,
    age: Option<Personal<u8>>,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "account.paid", version = 2, stream = Account, key = account, past = PaidV1)]
struct Paid {
    account: u64,
    cents: u64,
}

#[derive(Past, Deserialize)]
#[past(name = "account.paid", version = 1)]
struct PaidV1 {
    account: u64,
    euros: u64,
}

impl From<PaidV1> for Paid {
    fn from(past: PaidV1) -> Self {
        Self { account: past.account, cents: past.euros.checked_mul(100).expect("too rich") }
    }
}

#[derive(Clone)]
struct Account(Vec<u64>, Option<Personal<(String, Timestamp)>>);

#[aggregate(name = "account", ended = "1m")]
impl Account {
    fn opened(event: &Opened) -> Self {
        Self(Vec::new(), event.owner.clone())
    }

    fn paid(&mut self, event: &Paid) {
        self.0.push(event.cents);
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Total(u64);

#[projection(name = "total", version = 1)]
impl Total {
    fn paid(&mut self, event: &Paid) {
        self.0 += event.cents;
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "total.get", reply = u64)]
struct GetTotal;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.await", reply = u64)]
struct AwaitPayment {
    takes_imported: bool,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "account.check", reply = bool)]
struct BelongsToAnn(u64);

type Got = Arc<Mutex<Vec<(&'static str, u64)>>>;

struct Bank(View<Total>, Got);

#[service]
impl Bank {
    async fn total(&self, _: GetTotal) -> Answer<u64> {
        Ok(self.0.read(|total| total.0)?)
    }

    async fn belongs_to_ann(&self, cmd: BelongsToAnn, tx: &mut Tx) -> Answer<bool> {
        let account = tx.load::<Account>(&cmd.0).await?.expect("it exists");
        let ann = tx.person(&("customer", 1)).await?.encrypt(&("Ann".to_owned(), time(MARCH)))?;
        Ok(account.1 == Some(ann))
    }

    async fn await_payment(&self, cmd: AwaitPayment, saga: &Saga) -> Answer<u64> {
        let next = saga.next::<Paid>(&1);
        Ok(if cmd.takes_imported { next.imported_events() } else { next }.await?.cents)
    }

    #[subscriber(name = "mail", each = "cluster", from = "start")]
    async fn mail(&self, event: &Paid) -> Result<(), String> {
        self.1.lock().push(("mail", event.cents));
        Ok(())
    }

    #[subscriber(name = "log", each = "node", from = "start")]
    async fn log(&self, event: &Paid) -> Result<(), String> {
        self.1.lock().push(("log", event.cents));
        Ok(())
    }

    #[subscriber(name = "search", each = "cluster", from = "start", imported_events)]
    async fn search(&self, event: &Paid) -> Result<(), String> {
        self.1.lock().push(("search", event.cents));
        Ok(())
    }
}

fn bank(got: Got) -> Builder {
    Catga::builder().portable_events::<Account>().service(|it| Bank(it.projection(), got))
}

async fn start(host: &Arc<VirtualHost>) -> Node {
    let builder = bank(Got::default()).personal_data(RootKeys::random());
    builder.host(host.clone()).start().await.expect("it starts")
}

fn time(text: &str) -> Timestamp {
    text.parse().expect("a time")
}

fn opened(account: u64) -> Value {
    json!({ "name": "account.opened", "at": MARCH, "data": { "account": account } })
}

fn paid(account: u64, cents: u64) -> Value {
    json!({ "name": "account.paid", "at": MARCH, "data": { "account": account, "cents": cents } })
}

fn with(mut line: Value, field: &str, value: impl Into<Value>) -> Value {
    line[field] = value.into();
    line
}

fn file(lines: impl IntoIterator<Item = Value>) -> String {
    lines.into_iter().map(|line| line.to_string() + "\n").collect()
}

/// Opens three accounts, and pays them `0..count` cents in turn.
fn payments(count: u64) -> String {
    file((0..3).map(opened).chain((0..count).map(|cents| paid(cents % 3, cents))))
}

/// The numbers of imported and of skipped events.
async fn import(node: &Node, name: &str, text: &str) -> Result<(u64, u64), Fault> {
    node.import_events(name).read(text.as_bytes()).await.map(|it| (it.imported, it.skipped))
}

async fn export(node: &Node) -> String {
    let (mut export, mut text) = (node.export_events().decrypted(), String::new());
    while let Some(lines) = export.next().await.expect("exported") {
        text += &lines;
    }
    text
}

async fn cents(node: &Node, at: At) -> Vec<u64> {
    node.state::<Account>(&1).at(at).await.expect("a state").state.0
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, Fault>, line: u64, why: &str) {
    let fault = result.expect_err(why);
    let text = fault.message();
    assert!(text.starts_with(&format!("line {line}: ")) && text.contains(why), "{why}: {text}");
}

#[test]
fn a_timestamp_works_like_other_times() {
    let march = time(MARCH);
    assert_eq!(march + Duration::from_secs(90) - ms(500), time("2021-03-07T10:01:29.5Z"));
    assert_eq!(
        [march - Duration::MAX, march + Duration::MAX],
        [0, u64::MAX].map(Timestamp::from_millis)
    );
    assert_eq!(Timestamp::try_from(SystemTime::from(march)).ok(), Some(march));
    assert!(Timestamp::try_from(SystemTime::UNIX_EPOCH - ms(1)).is_err());
}

#[test]
fn an_append_keeps_its_original_time_at_each_member() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(|_| bank(Got::default())).await;
        import(&nodes[0], "old", &payments(0)).await.expect("imported");
        for (node, cents) in nodes.iter().zip(1..) {
            let pay = |at| {
                node.append([Paid { account: 1, cents }]).original_time(at).key(cents.to_string())
            };
            let at = time(&format!("202{cents}-06-01T00:00Z"));
            assert_eq!(Ok(pay(at).await.expect("paid")), pay(at).await);
            assert_eq!(
                pay(at + ms(1)).await.map_err(|it| it.code()),
                Err(FaultCode::PayloadMismatch)
            );
            assert!(
                pay(time("2999-01-01T00:00Z"))
                    .await
                    .is_err_and(|it| it.message().contains("future"))
            );
        }
        let end_of_2022 = time("2022-12-31T00:00Z");
        assert_eq!(cents(&nodes[2], At::Time(end_of_2022)).await, [1, 2]);
        let later = nodes[2].events().of::<Paid>().since(end_of_2022).page(9).await.expect("read");
        assert!(matches!(&later.events[..], [only] if only.is_imported()));
        cluster.stop(&nodes).await;
    });
}

#[test]
fn views_fold_imported_events_and_other_readers_must_ask_for_them() {
    run(1, async |host| {
        let (got, broker) = (Got::default(), MemoryBroker::new());
        let outbox = |name| Outbox::new(name, broker.topic(name)).event::<Paid>().from_start();
        let builder =
            bank(got.clone()).publish(outbox("new")).publish(outbox("all").imported_events());
        let node = builder.host(host.clone()).start().await.expect("it starts");
        let wait = |takes_imported| node.send(AwaitPayment { takes_imported }).into_future();
        let (new, any, ()) = tokio::join!(wait(false), wait(true), async {
            host.sleep(ms(500)).await;
            import(&node, "old", &file([opened(1), paid(1, 5)])).await.expect("imported");
            assert_eq!(node.ask(GetTotal).await, Ok(5));
            node.append([Paid { account: 1, cents: 7 }]).await.expect("paid");
        });
        assert_eq!((new, any), (Ok(7), Ok(5)));
        host.sleep(ms(5000)).await;
        got.lock().sort_unstable();
        assert_eq!(*got.lock(), [("log", 7), ("mail", 7), ("search", 5), ("search", 7)]);
        assert_eq!(["new", "all"].map(|it| broker.topic(it).messages().len()), [1, 2]);
    });
}

#[test]
fn a_corrected_file_continues_and_another_file_is_refused() {
    run(1, async |host| {
        let (node, good) = (start(&host).await, payments(2500));
        let bad = good.replace(r#""cents":1500"#, r#""cents":"x""#);
        assert_refused(import(&node, "old", &bad).await, 1504, "expected u64");
        for other in [payments(1000), good.replace(r#""cents":7}"#, r#""cents":8}"#), String::new()]
        {
            let refused = import(&node, "old", &other).await.map_err(|it| it.code());
            assert_eq!(refused, Err(FaultCode::PayloadMismatch));
        }
        let saved = good
            .replace('\n', "\r\n \r\n")
            .replace(',', ", ")
            .replace(MARCH, "2021-03-07 11:00+01");
        let (saved, mut reports) = (format!("\u{feff}{}", saved.trim_end()), Vec::new());
        let report = |it: ImportProgress| reports.push((it.lines, it.skipped, it.imported));
        node.import_events("old")
            .on_progress(report)
            .read(saved.as_bytes())
            .await
            .expect("imported");
        assert!(reports.len() > 2 && reports.last() == Some(&(5005, 1503, 1000)), "{reports:?}");
        let spawned = node.clone();
        let longer = tokio::spawn(async move { import(&spawned, "old", &payments(2501)).await });
        assert_eq!(longer.await.expect("it ends"), Ok((1, 2503)));
        assert_eq!(cents(&node, At::Latest).await, Vec::from_iter((1..2501).step_by(3)));
    });
}

#[test]
fn an_import_appends_to_the_stream_of_another_only_on_purpose() {
    run(1, async |host| {
        let node = start(&host).await;
        node.append([Opened { account: 1, owner: None, age: None }]).await.expect("opened");
        let text = file([paid(1, 5)]);
        assert_eq!(import(&node, "old bank", &text).await, Ok((1, 0)));
        let stored = node.events().of::<Paid>().page(1).await.expect("read").events;
        assert!(stored[0].tags.contains(&Tag::new("catga.import", "old bank")));

        // Later events hide no import, also if they fill several pages.
        for later_events in [0, 300] {
            for _ in 0..later_events {
                node.append([Paid { account: 1, cents: 0 }]).await.expect("paid");
            }
            let fault = import(&node, "again", &text).await.expect_err("it is recorded");
            assert_eq!(fault.code(), FaultCode::PayloadMismatch);
            assert!(fault.message().contains("account/1 has events of the import `old bank`"));
        }
        assert_eq!(import(&node, "old bank", &file([paid(1, 5), paid(1, 6)])).await, Ok((1, 1)));

        let more = file([opened(2), paid(1, 7)]);
        import(&node, "more", &more).await.expect_err("its second line is for that stream");
        let done = node.import_events("more").append().read(more.as_bytes()).await;
        assert_eq!(done.map(|it| (it.imported, it.skipped)), Ok((1, 1)));
        assert_eq!(node.ask(GetTotal).await, Ok(5 + 6 + 7));
    });
}

#[test]
fn two_followers_import_one_file_once_while_the_leader_fails() {
    for is_on_raft in [true, false] {
        run(1, async |host| {
            let cluster = match is_on_raft {
                true => TestCluster::on_raft(&host, 1, 3),
                false => TestCluster::on_server(&host, 1, 3),
            };
            let (nodes, text) = (cluster.start_all(|_| bank(Got::default())).await, payments(3000));
            import(&nodes[0], "old", &payments(0)).await.expect("imported");
            let first = leader(&nodes);
            let [one, other] = [1, 2].map(|it| &nodes[(first + it) % 3]);
            let cut = |it: ImportProgress| {
                if it.imported > 0 {
                    cluster.isolate(first);
                }
            };
            let cutting = one.import_events("old").on_progress(cut).read(text.as_bytes());
            let (cutting, beside, ()) = tokio::join!(cutting, import(other, "old", &text), async {
                for key in 0..20 {
                    let pay = one.append([Paid { account: 2, cents: 0 }]).key(key.to_string());
                    pay.deadline(Duration::from_secs(30)).await.expect("paid");
                }
            });
            assert_eq!(
                (cutting.map(|it| it.lines), beside.map(|it| it.0 + it.1)),
                (Ok(3003), Ok(3003))
            );
            assert_eq!(cents(one, At::Latest).await, Vec::from_iter((1..3000).step_by(3)));
            assert_eq!(other.ask(GetTotal).await, Ok((0..3000).sum()));
            assert_eq!(export(other).await.lines().count(), 3023);
        });
    }
}

#[test]
fn a_bad_line_is_named_and_ends_the_import() {
    let data = |line, data| with(line, "data", data);
    let cases = [
        (with(paid(1, 1), "name", "account.payed"), "`account.paid` in schema 2"),
        (with(paid(1, 1), "schema", 3), "this schema"),
        (with(paid(1, 1), "tennant", "x"), "unknown field `tennant`"),
        (with(paid(1, 1), "stream", "account/2"), "account/1"),
        (with(paid(1, 1), "at", "03/07/2021 10:00 UTC"), "ambiguous"),
        (with(paid(1, 1), "at", 20_210_307), "ambiguous"),
        (with(paid(1, 1), "at", "2021-03-07 10:00"), "no zone"),
        (with(paid(1, 1), "at", "2021-03-07 10:00 CST"), "unclear zone"),
        (with(paid(1, 1), "at", "Sun, 07 Mar 2021 10:00:00 CET"), "unclear zone"),
        (with(paid(1, 1), "at", "2021-10-31 02:30 Europe/Berlin"), "repeated"),
        (with(paid(1, 1), "at", "2921-03-07T10:00Z"), "future"),
        (data(paid(1, 1), json!({ "account": 1, "cent": 1 })), "no field `cent`"),
        (
            data(with(paid(1, 1), "schema", 1), json!({ "account": 1, "euros": u64::MAX })),
            "too rich",
        ),
        (data(opened(3), json!({ "account": 3, "age": 40 })), "write a personal field"),
        (data(opened(3), json!({ "account": 3, "age": { "person": 3, "plain": "x" } })), "as `u8`"),
        (opened(1), "which exists"),
        (paid(2, 1), "has ended"),
        (paid(3, 1), "does not exist"),
        (json!([paid(1, 1)]), "one whole JSON object"),
    ];
    run(1, async |host| {
        let before = file([opened(1), with(opened(2), "boundary", "end")]);
        for (line, why) in cases {
            let (node, text) = (start(&host).await, format!("{before}\n{line}\n{}", paid(1, 9)));
            assert_refused(import(&node, "old", &text).await, 4, why);
            assert_eq!(export(&node).await.lines().count(), 2, "{why}");
            node.shutdown().await;
        }
        let node = start(&host).await;
        let wide: Vec<_> = before.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_refused(node.import_events("old").read(&wide[..]).await, 1, "UTF-16");
        assert_refused(
            node.import_events("old").read(tokio::io::repeat(b'x')).await,
            1,
            "more than",
        );
    });
}

#[test]
fn a_line_gives_its_stream_a_tenant_and_a_tenant_exports_only_its_own() {
    run(1, async |host| {
        let builder = bank(Got::default()).separate_tenants().host(host);
        let node = builder.start().await.expect("it starts");
        let north = with(opened(1), "tenant", "north");
        let south = with(opened(2), "tenant", "south");
        let lines = file([north, south, with(paid(1, 1), "tenant", "south")]);
        assert_refused(import(&node, "old", &lines).await, 3, "another tenant");
        assert_eq!(import(&node, "unowned", &file([opened(3)])).await, Ok((1, 0)));

        let mut context = catga::Context::default();
        context.tenant = Some("north".into());
        let incomplete =
            CurrentCall::of(&context).scope(async { node.export_events().next().await });
        assert_eq!(
            incomplete.await.expect_err("a stream has no owner").code(),
            FaultCode::WrongState
        );
        node.tenants().assign::<Account>(&3, "south").await.expect("assigned");
        let text = CurrentCall::of(&context).scope(export(&node)).await;
        assert!(text.lines().count() == 1 && text.contains("north"), "{text}");
    });
}

#[test]
fn the_usual_spellings_of_a_time_are_one_time() {
    let texts = [
        "2021-03-07T10:00:00.000123Z",
        "2021-03-07 11:00:00+01",
        "2021-03-07 05:00:00 -0500",
        " 2021-03-07 10:00:00 UTC ",
        "2021-03-07 05:00 America/Lima",
        "2021-03-07T00:00:00",
        "2021-03-07",
        "2021/3/7",
        "07.03.2021 00:00",
        "7 Mar 2021",
        "07-MAR-2021",
        "March 7, 2021 12:00 AM",
        "Mar 7, 2021, 1:00:00 PM +03:00",
        "Sun, 07 Mar 2021 10:00:00 GMT",
        "7 Mar 2021 10:00:00 +0000",
        "1615111200",
    ];
    let numbers = [json!(1_615_111_200), json!(1_615_111_200.0), json!(1_615_111_200_000_u64)];
    run(1, async |host| {
        let node = start(&host).await;
        for (at, account) in texts.map(Value::from).into_iter().chain(numbers).zip(0..) {
            let line = file([with(opened(account), "at", at)]);
            let import = node.import_events(&account.to_string()).zone("Pacific/Honolulu");
            import.read(line.as_bytes()).await.expect(&line);
            let state = node.state::<Account>(&account).at(At::Latest).await.expect("opened");
            assert_eq!(state.at, time(MARCH), "{line}");
        }
    });
}

#[test]
fn an_export_imports_into_a_journal_with_other_keys() {
    run(1, async |host| {
        let (source, target) = (start(&host).await, start(&host).await);
        let of = |account: u64, name: &str| {
            let personal = |it| json!({ "person": format!("customer/{account}"), "plain": it });
            let (owner, age) = (personal(json!([name, MARCH])), personal(json!(7)));
            with(opened(account), "data", json!({ "account": account, "owner": owner, "age": age }))
        };
        let past = with(with(paid(1, 0), "schema", 1), "data", json!({ "account": 1, "euros": 2 }));
        let past = with(past, "principal", "clerk");
        let lines =
            [of(1, "Ann"), of(2, "Bob"), past, opened(3), with(paid(3, 1), "boundary", "end")];
        import(&source, "old", &file(lines)).await.expect("imported");
        source.people().erase(&("customer", 2), "asked").await.expect("erased");
        host.sleep(Duration::from_secs(50)).await;
        assert_eq!(export(&source).await.lines().count(), 5, "retention counts from the import");
        let is_forgotten = async || export(&source).await.lines().count() == 4;
        Wait::secs(600).every_ms(5000).until_async("it is forgotten", is_forgotten).await;

        let encrypted = source.export_events().next().await.expect("read").expect("lines");
        assert!(!encrypted.contains("Ann"));
        assert_refused(import(&target, "moved", &encrypted).await, 1, "--decrypt");
        let text = export(&source).await;
        assert!(["Ann", "clerk", r#""plain":7"#].iter().all(|it| text.contains(it)), "{text}");
        assert!(!text.contains("Bob"));
        assert_eq!(import(&target, "moved", &text).await, Ok((4, 0)));
        assert_eq!(export(&target).await, text);
        assert_eq!(cents(&target, At::Latest).await, [200]);
        assert_eq!(target.send(BelongsToAnn(1)).await, Ok(true));
        assert_eq!(fault(target.send(BelongsToAnn(3)).await).code(), FaultCode::StreamEnded);
        target.people().erase(&("customer", 1), "asked").await.expect("erased");
        assert!(!export(&target).await.contains("Ann"));
    });
}

#[test]
fn an_export_has_only_declared_events_and_names_the_others() {
    run(1, async |host| {
        let node = start(&host).await;
        node.append([IBANS.claimed("DE1", &1)]).await.expect("claimed");
        let mut partial = node.export_events();
        assert_eq!(partial.next().await, Ok(None));
        assert_eq!(partial.left_out(), ["catga.unique.changed"]);

        let builder = Catga::builder().portable_events::<UniqueValue>().portable_event::<Opened>();
        let node = builder.host(host.clone()).start().await.expect("it starts");
        node.append([IBANS.claimed("DE1", &1)]).await.expect("claimed");
        assert_eq!(import(&node, "old", &(export(&node).await + &payments(0))).await, Ok((4, 0)));
    });
}

#[test]
fn an_event_that_was_split_is_exported_as_each_of_its_parts() {
    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "account.paid", stream = Account, key = account)]
    struct Former {
        account: u64,
        euros: u64,
    }

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "account.used", stream = Usage, key = account, past = PaidV1)]
    #[event(past_stream = "account")]
    struct Used {
        account: u64,
    }

    struct Usage;

    impl catga::Stream for Usage {
        const CATEGORY: &'static str = "usage";
    }

    impl From<PaidV1> for Used {
        fn from(past: PaidV1) -> Self {
            Self { account: past.account }
        }
    }

    run(1, async |host| {
        let builder = Catga::builder().portable_events::<Account>().portable_event::<Used>();
        let node = builder.host(host.clone()).start().await.expect("it starts");
        import(&node, "old", &file([opened(1)])).await.expect("imported");
        node.append([Former { account: 1, euros: 2 }]).await.expect("paid");
        let text = export(&node).await;
        assert!(text.contains(r#""cents":200"#) && text.contains("account.used"), "{text}");
    });
}

/// `GOLDEN_EVENT_IMPORTS=DIR` writes the directory.
#[tokio::test]
async fn an_import_of_an_earlier_build_continues() {
    let start = async |dir: &Path| {
        bank(Got::default())
            .data_dir(DataDir::new(dir).segment_bytes(4096))
            .start()
            .await
            .expect("it starts")
    };
    if let Some(to) = std::env::var_os("GOLDEN_EVENT_IMPORTS") {
        let node = start(Path::new(&to)).await;
        import(&node, "old", &payments(3)).await.expect("imported");
        node.shutdown().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/event-imports"), dir.path());
    let node = start(dir.path()).await;
    let again = import(&node, "again", &file([paid(1, 1)])).await;
    assert_eq!(again.map_err(|it| it.code()), Err(FaultCode::PayloadMismatch));
    assert_eq!(import(&node, "old", &payments(5)).await, Ok((2, 6)));
    let events = node.events().of::<Paid>().page(9).await.expect("read").events;
    assert_eq!(events.iter().filter(|it| it.is_imported() && it.meta.at == time(MARCH)).count(), 5);
    node.shutdown().await;
}
