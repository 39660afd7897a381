//! The statements of a table: values that it cannot store, and executables that would make other ones.

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use catga::prelude::*;
use catga_host::{BoxFuture, Connection, Files, Host, Listener, Task};
use catga_sqlite::Sqlite;
use catga_testkit::{SkippingHost, VirtualHost, run};
use catga_tests::copy_dir;
use catga_vocabulary::{TableBackend, TableError, TableFuture, TablePlace, TableStore};

#[derive(Event, Serialize, Deserialize)]
#[event(name = "article.sold", stream = Article, key = article)]
struct Sold {
    article: u32,
}

#[derive(Clone, Default)]
struct Article;

#[aggregate(name = "article", ended = "1s")]
impl Article {
    fn sold(&mut self, _event: &Sold) {}
}

const BOOK: u32 = 11;
const NOT_A_NUMBER: u32 = 100;
const VARYING: u32 = 101;
/// Its stream ends with the sale.
const LAST_COPY: u32 = 102;

thread_local! {
    /// A virtual host runs all folds on the thread of the test.
    static BOOK_VAT: Cell<f64> = const { Cell::new(19.0) };
}

fn vat(article: u32) -> f64 {
    static RUNS: AtomicU32 = AtomicU32::new(0);
    match article {
        BOOK => BOOK_VAT.get(),
        NOT_A_NUMBER => f64::NAN,
        VARYING => RUNS.fetch_add(1, Ordering::Relaxed).into(),
        _ => 19.0,
    }
}

static SLOW_HOST: OnceLock<SkippingHost> = OnceLock::new();

/// Its first call takes 15 s on [`SLOW_HOST`].
fn slow_reduced_vat(article: u32) -> f64 {
    static DELAY: Once = Once::new();
    DELAY.call_once(|| SLOW_HOST.wait().skip(Duration::from_secs(15)));
    if article == BOOK { 7.0 } else { 19.0 }
}

macro_rules! taxes {
    ($($table:ident $module:ident $vat:expr;)*) => {$(
        mod $module {
            use super::{Rows, Sold, rows, table};

            const VAT: fn(u32) -> f64 = $vat;

            pub(super) struct $table;

            #[table(name = "taxes", schema = "create table taxes (vat real)")]
            impl $table {
                fn sold(event: &Sold) -> Rows {
                    rows!("insert into taxes values ($1)", VAT(event.article))
                }
            }
        }
        use $module::$table;
    )*};
}

taxes! {
    Taxes usual super::vat;
    SlowTaxes slow super::slow_reduced_vat;
    ReducedTaxes reduced |article| if article == super::BOOK { 7.0 } else { 19.0 };
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "article.sell")]
struct Sell {
    article: u32,
}

struct Shop;

#[service]
impl Shop {
    async fn sell(&self, Sell { article }: Sell, tx: &mut Tx) -> Answer<()> {
        if article == LAST_COPY {
            tx.open::<Article>(&article).await?.emit(Sold { article })?.end(Sold { article });
        } else {
            tx.append(Sold { article });
        }
        Ok(())
    }
}

fn shop<T: catga::TableProjection>() -> catga::Builder {
    Catga::builder().name("golden").service(|n| {
        let _ = n.table::<T>();
        Shop
    })
}

/// Keeps the tables of a virtual host in real files.
#[derive(Debug)]
struct InDir(PathBuf);

impl TableBackend for InDir {
    fn open(
        &self,
        mut place: TablePlace,
    ) -> TableFuture<'_, Result<Arc<dyn TableStore>, TableError>> {
        place.dir = Some(self.0.clone());
        Sqlite.open(place)
    }

    fn stored<'a>(
        &'a self,
        place: &'a TablePlace,
    ) -> TableFuture<'a, Result<Vec<TablePlace>, TableError>> {
        let mut place = place.clone();
        place.dir = Some(self.0.clone());
        Box::pin(async move { Sqlite.stored(&place).await })
    }
}

/// Starts a new executable, sells `articles`, and returns its findings. Then it discards the dead letters.
async fn release(
    (host, dir): (&Arc<VirtualHost>, &Path),
    articles: impl IntoIterator<Item = u32>,
) -> Vec<&'static str> {
    host.set_build_id(host.build_id().unwrap_or(0) + 1);
    let builder = shop::<Taxes>().host(host.clone()).data_dir("/data");
    let node = builder.tables(InDir(dir.to_owned())).start().await.expect("starts");
    for article in articles {
        node.send(Sell { article }).await.expect("sold");
        if article == LAST_COPY {
            host.sleep(Duration::from_mins(3)).await;
            let left = node.events().stream::<Article>(&article).page(2).await.expect("read");
            assert_eq!(left.events.len(), 1, "the first event is forgotten");
        }
    }
    host.sleep(Duration::from_secs(11)).await;
    let findings = node.health().findings.iter().map(|it| it.code).collect();
    for letter in node.letters().with_source("taxes").all().await.expect("listed") {
        node.letters().discard(&letter.id).await.expect("requested");
    }
    node.letters().with_source("taxes").all().await.expect("handled");
    node.shutdown().await;
    host.power_cut().await;
    findings
}

/// The lowest rate in each file of the table, oldest first.
fn lowest_rates(dir: &Path) -> Vec<f64> {
    let files =
        std::fs::read_dir(dir).expect("a directory").map(|file| file.expect("listed").path());
    let mut files: Vec<_> = files.filter(|file| file.extension() == Some("db".as_ref())).collect();
    files.sort_by_key(|file| (file.as_os_str().len(), file.clone()));
    let lowest = |file| {
        let table = rusqlite::Connection::open(file).expect("a table");
        table.query_row("select min(vat) from taxes", [], |row| row.get(0)).expect("rows")
    };
    files.into_iter().map(lowest).collect()
}

#[test]
fn a_change_that_affects_one_event_rebuilds_the_table_once() {
    run(1, async |host| {
        let dir = tempfile::tempdir().expect("a directory");
        let machine = (&host, dir.path());
        release(machine, (1..=20).chain([NOT_A_NUMBER])).await;
        for _ in 0..2 {
            assert_eq!(release(machine, [21]).await, [""; 0]);
        }
        BOOK_VAT.set(7.0);
        for _ in 0..2 {
            assert_eq!(release(machine, []).await, [""; 0]);
        }
        assert_eq!(lowest_rates(dir.path()), [19.0, 7.0]);
    });
}

#[test]
fn a_change_is_refused_if_other_events_are_forgotten() {
    run(1, async |host| {
        let dir = tempfile::tempdir().expect("a directory");
        let machine = (&host, dir.path());
        release(machine, (21..=40).chain([LAST_COPY]).chain(41..=55).chain(1..=20)).await;
        assert_eq!(release(machine, [21]).await, [""; 0]);
        BOOK_VAT.set(7.0);
        host.set_build_id(9);
        let builder = shop::<Taxes>().host(host.clone()).data_dir("/data");
        let started = builder.tables(InDir(dir.path().to_owned())).start().await;
        let why = started.expect_err("it is refused").to_string();
        assert!(why.contains("its folds make other statements of earlier events"), "{why}");
        host.power_cut().await;
        BOOK_VAT.set(19.0);
        assert_eq!(release(machine, []).await, [""; 0]);
        assert_eq!(lowest_rates(dir.path()), [19.0]);
    });
}

#[test]
fn values_that_vary_between_runs_rebuild_nothing() {
    run(1, async |host| {
        let dir = tempfile::tempdir().expect("a directory");
        release((&host, dir.path()), [1, VARYING]).await;
        assert_eq!(release((&host, dir.path()), []).await, [""; 0]);
        assert_eq!(lowest_rates(dir.path()).len(), 1);
    });
}

#[tokio::test]
async fn nan_makes_a_dead_letter() {
    let node = shop::<Taxes>().start().await.expect("starts");
    node.send(Sell { article: NOT_A_NUMBER }).await.expect("sold");
    let letters = format!("{:?}", node.letters().with_source("taxes").all().await);
    assert!(letters.contains("SQLite cannot store NaN"), "{letters}");
}

/// `GOLDEN_STATEMENTS=DIR` writes such a directory.
#[tokio::test]
async fn the_stored_digest_of_statements_is_readable() {
    let data = |dir: &Path| catga::DataDir::new(dir).segment_bytes(4096);
    if let Some(path) = std::env::var_os("GOLDEN_STATEMENTS") {
        let node = shop::<Taxes>().data_dir(data(path.as_ref())).start().await.expect("starts");
        for article in 1..=20 {
            node.send(Sell { article }).await.expect("sold");
        }
        node.shutdown().await;
        return;
    }
    for name in ["statements", "statement-ranges"] {
        let dir = tempfile::tempdir().expect("a directory");
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/tables").join(name);
        copy_dir(&golden, dir.path());
        let node = shop::<ReducedTaxes>().data_dir(data(dir.path())).start().await.expect("starts");
        node.shutdown().await;
        assert_eq!(lowest_rates(&dir.path().join("tables")), [19.0, 7.0]);

        let same = tempfile::tempdir().expect("a directory");
        copy_dir(&golden, same.path());
        shop::<Taxes>().data_dir(data(same.path())).start().await.expect("starts").shutdown().await;
        assert_eq!(lowest_rates(&same.path().join("tables")), [19.0]);
    }
}

/// Gives a [`SkippingHost`] an executable, without which a node checks no statements.
#[derive(Debug)]
struct OtherBuild(SkippingHost);

impl Host for OtherBuild {
    fn build_id(&self) -> Option<u64> {
        Some(1)
    }

    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.0.spawn(name, task)
    }

    fn spawn_thread(&self, name: &'static str, task: BoxFuture<'static, ()>) -> Task {
        self.0.spawn_thread(name, task)
    }

    fn now(&self) -> Duration {
        self.0.now()
    }

    fn wall_ms(&self) -> u64 {
        self.0.wall_ms()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        self.0.sleep(duration)
    }

    fn random(&self) -> u64 {
        self.0.random()
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'static, io::Result<Listener>> {
        self.0.listen(address)
    }

    fn connect(&self, address: &str) -> BoxFuture<'static, io::Result<Connection>> {
        self.0.connect(address)
    }

    fn files(&self) -> Arc<dyn Files> {
        self.0.files()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_waits_for_a_slow_check_of_the_statements() {
    let host = SLOW_HOST.get_or_init(SkippingHost::current).clone();
    let dir = tempfile::tempdir().expect("a directory");
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/tables/statement-ranges");
    copy_dir(&golden, dir.path());
    let data = catga::DataDir::new(dir.path()).segment_bytes(4096);
    let builder = shop::<SlowTaxes>().host(Arc::new(OtherBuild(host))).data_dir(data);
    builder.start().await.expect("starts").shutdown().await;
    assert_eq!(lowest_rates(&dir.path().join("tables")), [19.0, 7.0]);
}

#[test]
fn sql_that_uses_the_clock_or_chance_is_refused_until_it_is_accepted() {
    const RANDOM: &str = "insert into log values ($1, random())";
    macro_rules! refusal {
        ($schema:literal, $sql:expr, $accept:literal) => {{
            struct Log;

            #[table(name = "log", schema = $schema, accept = $accept)]
            impl Log {
                fn sold(event: &Sold) -> Rows {
                    rows!($sql, event.article)
                }
            }
            run(1, async |host| {
                let node = match shop::<Log>().host(host).start().await {
                    Ok(node) => node,
                    Err(why) => return why.to_string(),
                };
                node.send(Sell { article: 1 }).await.expect("sold");
                node.letters()
                    .with_source("log")
                    .all()
                    .await
                    .expect("listed")
                    .into_iter()
                    .map(|it| it.error)
                    .collect()
            })
        }};
    }
    let by_default = refusal!(
        "create table log (a, b default current_timestamp)",
        "insert into log (a) values ($1)",
        "00000000"
    );
    assert!(by_default.starts_with("the node cannot start"), "{by_default}");
    assert!(by_default.contains("`current_timestamp` in its schema"), "{by_default}");
    let by_constant = refusal!("create table log (a, b)", RANDOM, "00000000");
    assert!(by_constant.contains("accept = \"da922f45\""), "{by_constant}");
    assert_eq!(refusal!("create table log (a, b)", RANDOM, "da922f45"), "");
}

#[tokio::test]
async fn a_value_of_a_fold_cannot_read_the_clock() {
    const SCHEMA: &str = "create table log (note, at, day as (date(at)));
        create index by_time on log (unixepoch(at));
        create view recent as select * from log where at > date('now')";
    let store = Sqlite.open(TablePlace::new("log", 1, 1, SCHEMA)).await.expect("opened");
    let write = async |rows: Rows| {
        store.begin(catga::history::Offset::ZERO, catga::history::Offset::ZERO).await?;
        store.run(rows.statements()).await?;
        store.commit().await
    };
    for rows in [
        rows!("insert into log values ($1, datetime($2, '+1 day'))", "now", "2026-01-01"),
        rows!("update log set note = date(at, iif($1 = 'UTC', '+0 days', '+1 day'))", "UTC"),
        rows!("update log set note = date(at, (select 0 from log where note = upper($1)))", "UTC"),
        rows!("update log set note = datetime(at, $1)", "subsec"),
        rows!("update log set note = date(case when $1 like '2%' then $1 else at end)", "now"),
        rows!("delete from log where date(note) < $1", "2020-01-01"),
        rows!("delete from log where date('now') is null or date(at, 'utc') is null"),
    ] {
        write(rows).await.expect("no value is read as the clock");
    }
    for rows in [
        rows!("update log set note = unixepoch($1)", "NOW"),
        rows!("update log set note = strftime('%s', $1)", "subsec"),
        rows!("update log set note = time(at, $1)", "localtime"),
        rows!("update log set note = time(at, $1)", "utc"),
        rows!("update log set note = date(CAST($1 AS text))", "now"),
        rows!("update log set note = date(coalesce($2, $1))", 1, "now"),
    ] {
        let error = write(rows).await.expect_err("it varies").to_string();
        assert!(error.contains("depends on the clock"), "{error}");
    }
    let error = write(rows!("update log set at = $1", "now")).await.expect_err("SQLite refuses");
    assert!(error.to_string().contains("non-deterministic"), "{error}");
}

#[test]
fn sql_that_reads_what_another_event_left_in_the_connection_is_a_dead_letter() {
    const ID: &str = "insert into log values (last_insert_rowid())";
    const COUNT: &str = "insert into log values (changes())";
    thread_local!(static ROWS: Cell<fn() -> Rows> = Cell::new(|| rows!(ID)));
    struct Log;

    #[table(
        name = "log",
        schema = "create table log (a); create table changes (a unique);
            create table keys (a primary key) without rowid;
            create trigger copy after insert on changes begin insert into log values (last_insert_rowid()); end"
    )]
    impl Log {
        fn sold(_event: &Sold) -> Rows {
            ROWS.get()()
        }
    }
    let varies = |rows: fn() -> Rows| {
        run(1, async move |host| {
            ROWS.set(rows);
            let node = shop::<Log>().host(host).start().await.expect("it starts");
            node.send(Sell { article: 1 }).await.expect("sold");
            node.health().degraded.concat().contains("other rows in each rebuild")
        })
    };
    assert!(!varies(|| rows!("insert into changes (a) values ('changes()')"; ID; ID)));
    assert!(!varies(|| rows!("insert into log values ((select 1 from keys))"; ID)));
    assert!(!varies(|| rows!("insert or ignore into changes values (1)"; COUNT)));
    assert!(varies(|| rows!(ID)));
    assert!(varies(|| rows!(COUNT)));
    assert!(varies(|| rows!("insert or ignore into changes values (1)"; ID)));
    assert!(varies(|| rows!("insert into changes values (1) on conflict do nothing"; ID)));
    assert!(varies(|| rows!("insert into changes select a from keys"; ID)));
    assert!(varies(|| rows!("insert into keys values (1)"; ID)));
}
