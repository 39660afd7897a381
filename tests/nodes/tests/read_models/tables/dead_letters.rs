//! Effects that a table cannot store.

use super::*;

type V2 = Shop<SalesV2>;

async fn start_v2(dir: &Path, held_max: usize) -> Node {
    let mut limits = catga::Limits::default();
    (limits.dead_letters, limits.parked) = (held_max, held_max);
    let builder = Catga::builder().service(|n| V2 { sales: n.table(), in_memory: n.projection() });
    builder.limits(limits).data_dir(dir).start().await.expect("starts")
}

pub(super) fn findings(node: &Node) -> Vec<&'static str> {
    node.health().findings.iter().map(|it| it.code).filter(|it| *it != "nearly-full").collect()
}

pub(super) async fn assert_reads_fail_as_unproven(node: &Node) {
    let refusal = node.ask(GetSales {}).await.expect_err("it may be wrong").to_string();
    assert!(refusal.contains("`sales` lacks a proof that it is right"), "{refusal}");
    let refused = node.send(SellFirst { sku: "salt".into() }).await.expect_err("it may be wrong");
    assert_eq!(refused.fault().map(Fault::code), Some(FaultCode::ProjectionQuarantined));
}

/// The stream, the index, the attempts and the parked effects of each dead letter.
async fn letters(node: &Node) -> Vec<(String, u32, u32, usize)> {
    let letters = node.letters().with_source("sales").all().await.expect("listed");
    let stream = |it: &catga::admin::Letter| it.stream.as_ref().expect("of an event").to_string();
    letters.iter().map(|it| (stream(it), it.index, it.attempts, it.waiting)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_effect_holds_back_only_its_streams_until_it_is_discarded() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start_v2(dir.path(), 9).await;
    for (sku, cents) in [("tea", &[1][..]), ("tea", &[5, -1]), ("tea", &[7]), ("milk", &[2])] {
        sell(&node, sku, cents).await;
    }
    node.shutdown().await;
    let node = start_v2(dir.path(), 9).await;
    let refusal = node.ask(GetSales {}).await.expect_err("it lacks rows").to_string();
    assert!(refusal.contains("`.even_if_incomplete()`") && !refusal.contains("CHECK"), "{refusal}");
    assert_eq!(node.ask(GetOldSales {}).await, Ok(vec![sale("milk", 1, 2), sale("tea", 1, 1)]));
    assert_eq!(letters(&node).await, [("till/tea".to_owned(), 1, 1, 1)]);
    let finding = node.health().findings.pop().expect("a finding");
    assert_eq!(finding.code, "table-dead-letters");
    assert!(finding.message.contains("CHECK constraint failed: cents >= 0"), "{finding}");
    sell(&node, "rice", &[1]).await;

    let id = node.letters().with_source("sales").all().await.expect("listed").remove(0).id;
    node.letters().retry(&id).await.expect("requested");
    assert_eq!(letters(&node).await, [("till/tea".to_owned(), 1, 2, 1)]);
    let retry = || node.letters().retry_version(&id, 2);
    let (one, other) = tokio::join!(retry(), retry());
    assert_ne!(one.is_ok(), other.is_ok(), "{one:?} {other:?}");
    assert_eq!(letters(&node).await, [("till/tea".to_owned(), 1, 3, 1)]);
    node.letters().discard(&id).await.expect("requested");
    assert_eq!(letters(&node).await, []);
    let all = vec![sale("milk", 1, 2), sale("rice", 1, 1), sale("tea", 1, 7)];
    assert_eq!(findings(&node), ["view-unproven"], "tea was stored after milk");
    assert_eq!(node.ask(GetOldSales {}).await, Ok(all.clone()));
    assert_reads_fail_as_unproven(&node).await;
    node.shutdown().await;

    let node = start_v2(dir.path(), 9).await;
    assert_eq!((node.ask(GetSales {}).await, letters(&node).await), (Ok(all), vec![]), "a rebuild");
    assert_eq!(findings(&node), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_letters_of_a_node_include_those_of_its_tables() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start_v2(dir.path(), 9).await;
    sell(&node, "tea", &[5, -1]).await;
    sell(&node, "tea", &[7]).await;
    let position = node.letters().with_source("sales").all().await.expect("listed")[0].position;
    let position = position.expect("of an event");
    let letter = node.letters().list("", 10).await.expect("listed").items.remove(0);
    assert_eq!(letter.id, format!("table:sales:{position}.1"));
    assert_eq!((letter.kind, letter.waiting), (catga::admin::LetterKind::Table, 1));
    assert_eq!(node.projections().iter().map(|it| it.dead_letters).sum::<usize>(), 1);

    node.letters().retry(&letter.id).await.expect("requested");
    let stale = node.letters().discard_version(&letter.id, letter.version).await;
    assert_eq!(stale.expect_err("it has failed again").code(), FaultCode::WrongState);
    for _ in 0..2 {
        node.letters().discard(&letter.id).await.expect("it is gone");
    }
    assert_eq!(letters(&node).await, []);
    assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("tea", 1, 7)]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_cannot_decide_by_a_table_with_a_dead_letter() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start_v2(dir.path(), 9).await;
    sell(&node, "tea", &[-1]).await;
    for sku in ["tea", "rice"] {
        let refused = node.send(SellFirst { sku: sku.into() }).await.expect_err("a row is missing");
        assert_eq!(refused.fault().map(Fault::code), Some(FaultCode::ProjectionQuarantined));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_stores_the_effect_and_then_those_behind_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(dir.path()).await;
    let file = std::fs::read_dir(dir.path().join("tables")).expect("a directory");
    let file = file.map(|it| it.expect("listed").path()).min().expect("the database");
    let database = rusqlite::Connection::open(file).expect("a database");
    // The table has then checked its schema.
    sell(&node, "milk", &[1]).await;
    database.execute_batch("create unique index prices on sales (cents)").expect("created");
    for cents in [1, 2] {
        sell(&node, "tea", &[cents]).await;
    }
    let letter = node.letters().with_source("sales").all().await.expect("listed").remove(0);
    database.execute_batch("drop index prices").expect("dropped");
    node.letters().retry(&letter.id).await.expect("requested");
    assert_eq!(letters(&node).await, []);
    assert_eq!(node.ask(GetSales {}).await, node.ask(GetSalesInMemory {}).await);
    assert_eq!(findings(&node), [""; 0], "no effect has overtaken them");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_many_dead_letters_stop_a_table_until_the_limit_is_raised() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start_v2(dir.path(), 1).await;
    for (sku, cents) in [("tea", 1), ("milk", -1), ("rice", -1), ("salt", 1)] {
        sell(&node, sku, &[cents]).await;
    }
    let fault = node.ask(GetSales {}).await.expect_err("it has stopped").to_string();
    assert!(fault.contains("stopped") && !fault.contains("insert"), "callers get no SQL: {fault}");
    assert!(node.health().degraded.iter().any(|it| it.contains("reached `limits.dead_letters`")));
    assert!(node.health().findings.iter().any(|it| it.code == "nearly-full"));
    assert_eq!(node.ask(GetOldSales {}).await, Ok(vec![sale("tea", 1, 1)]));
    node.send(SellAlone { sku: "salt".into() }).await.expect("no view is behind");
    node.shutdown().await;
    let node = start_v2(dir.path(), 2).await;
    assert_eq!(node.ask(GetOldSales {}).await, Ok(vec![sale("salt", 1, 1), sale("tea", 1, 1)]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_discard_ends_the_stop_of_a_table_whose_dead_letters_are_full() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start_v2(dir.path(), 1).await;
    for last in [3, 4] {
        for (sku, cents) in [("milk", -1), ("tea", -1), ("tea", last)] {
            sell(&node, sku, &[cents]).await;
        }
        assert_eq!(findings(&node), ["table-stopped", "table-dead-letters"]);
        for left in [1, 0] {
            let letter = node.letters().with_source("sales").all().await.expect("listed").remove(0);
            node.letters().discard(&letter.id).await.expect("requested");
            wait_until("the table runs again", || findings(&node).len() == left).await;
        }
        assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("tea", 1, last)]));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_number_of_effects_wait_behind_a_dead_letter() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start_v2(dir.path(), 2).await;
    for cents in [-1, 1, 2, 3, 4, -1, 5, 6, 7, 8, 9] {
        sell(&node, "tea", &[cents]).await;
    }
    for cents in [1, -1, 2] {
        sell(&node, "milk", &[cents]).await;
    }
    assert_eq!(node.ask(GetOldSales {}).await, Ok(vec![sale("milk", 1, 1)]));
    sell(&node, "rice", &[1]).await;
    node.shutdown().await;
    let node = start_v2(dir.path(), 2).await;
    for (milk, tea) in [(1, 4), (1, 9), (2, 9)] {
        let letter = node.letters().with_source("sales").all().await.expect("listed").remove(0);
        node.letters().discard(&letter.id).await.expect("requested");
        letters(&node).await;
        let rows = vec![sale("milk", 1, milk), sale("rice", 1, 1), sale("tea", 1, tea)];
        assert_eq!(node.ask(GetOldSales {}).await, Ok(rows));
    }
    assert_eq!(letters(&node).await, []);
}

/// A table whose dead letters change while queries run.
#[derive(Debug, Default)]
struct RetriedMeanwhile {
    looks: AtomicU32,
}

impl catga_vocabulary::ReadTable for RetriedMeanwhile {
    fn query(
        &self,
        _: catga_vocabulary::TableQuery,
    ) -> TableFuture<'_, Result<catga_vocabulary::RowSet, Fault>> {
        Box::pin(ready(Ok(catga_vocabulary::RowSet::default())))
    }

    fn stopped(&self) -> Option<&catga_vocabulary::Quarantined> {
        None
    }

    fn lacking(&self) -> Option<&'static str> {
        // The first read fails before its query, and the second finds a new dead letter after it.
        [0, 2].contains(&self.looks.fetch_add(1, Ordering::Relaxed)).then_some("rows")
    }
}

#[tokio::test]
async fn a_read_fails_if_rows_are_lacking_before_or_after_its_query() {
    let sales = Table::<Sales>::over(Arc::new(RetriedMeanwhile::default()));
    let read = async || sales.rows::<Sale>(ALL, ()).await.map_err(|it| it.code());
    for _ in 0..2 {
        assert_eq!(read().await, Err(FaultCode::ProjectionQuarantined));
    }
    assert_eq!(read().await, Ok(vec![]));
}

/// Its fold of one article ends the process. On a simulated machine, it copies the notes of the supervisor instead.
struct Fatal;

thread_local! {
    static AT_FATAL_FOLD: std::cell::RefCell<Option<Box<dyn Fn()>>> = const { std::cell::RefCell::new(None) };
}

fn fold_fatally(event: &Sold) {
    if event.sku == "fatal" {
        AT_FATAL_FOLD.with_borrow(|hook| hook.iter().for_each(|hook| hook()));
    }
}

#[table(name = "fatal", schema = "sales.sql")]
impl Fatal {
    fn sold(event: &Sold) -> Rows {
        fold_fatally(event);
        rows!("insert into sales values ($1, 1, 1)", event.sku)
    }
}

#[derive(Default)]
struct FatalView;

#[projection(name = "fatal-view", checkpoint = false)]
impl FatalView {
    fn sold(&mut self, event: &Sold) {
        fold_fatally(event);
    }
}

pub(super) struct Reports;

#[derive(Query, Serialize, Deserialize)]
#[query(name = "reports.ping", reply = ())]
struct Ping {}

#[service]
impl Reports {
    async fn ping(&self, _query: Ping) -> Answer<()> {
        Ok(())
    }
}

/// Restarts a node as if each fatal fold had ended its process, and returns the findings of the start that survives.
fn findings_after_crashes(wire: fn(&mut catga::Wiring)) -> Vec<&'static str> {
    use catga_host::{Host, Open};
    catga_testkit::run(1, async |host| {
        let (path, notes) =
            (Path::new("/data/attempts"), std::rc::Rc::new(std::cell::RefCell::new(None)));
        let (machine, copy) = (host.clone(), notes.clone());
        // The process would end at the first one.
        AT_FATAL_FOLD.set(Some(Box::new(move || {
            copy.replace(copy.take().or_else(|| machine.disk().contents(path).ok()));
        })));
        for start in 0..10 {
            let builder = builder().host(host.clone()).data_dir("/data").service(move |n| {
                wire(n);
                Reports
            });
            let node = builder.start().await.expect("starts");
            if start == 0 {
                sell(&node, "fatal", &[1]).await;
            }
            host.sleep(Duration::from_secs(1)).await;
            let Some(at_crash) = notes.take() else {
                return node.health().findings.iter().map(|finding| finding.code).collect();
            };
            host.crash().await;
            let file = host.files().open(path, Open::Write).expect("it is there");
            file.write_at(&at_crash, 0).expect("written");
        }
        vec!["it crashes at each start"]
    })
}

#[test]
fn a_fold_that_ends_the_process_at_each_start_is_given_up() {
    assert_eq!(findings_after_crashes(|n| drop(n.table::<Fatal>())), ["table-dead-letters"]);
    assert_eq!(
        findings_after_crashes(|n| drop(n.projection::<FatalView>())),
        ["projection-stopped"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_admits_no_reader_to_the_events_from_its_first_dead_letter_on() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start_v2(dir.path(), 9).await;
    let (_, read) = catga_vocabulary::ViewSet::read_by(node.ask(GetSales {})).await;
    let mut offsets = Vec::new();
    for (sku, cents) in [("tea", 1), ("tea", -1), ("milk", 1)] {
        sell(&node, sku, &[cents]).await;
        offsets.push(node.position().offset);
    }
    letters(&node).await;
    let is_behind = offsets.into_iter().map(|it| node.views_behind(it).0 & read.0 != 0);
    assert_eq!(is_behind.collect::<Vec<_>>(), [false, true, true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_lets_a_stopped_table_hold_only_one_more_effect() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = start_v2(dir.path(), 1).await;
    for sku in ["a", "b", "c", "d", "e"] {
        sell(&node, sku, &[-1]).await;
    }
    let (stopped, letter) = (
        node.health().degraded,
        node.letters().with_source("sales").all().await.expect("listed").remove(0),
    );
    node.letters().retry(&letter.id).await.expect("requested");
    wait_until("it has moved", || node.health().degraded[0] != stopped[0]).await;
    assert_eq!(letters(&node).await, [("till/a".into(), 0, 2, 0), ("till/b".into(), 0, 1, 0)]);
}
