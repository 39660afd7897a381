//! Rebuilds that need forgotten events.

use std::sync::atomic::{AtomicBool, Ordering};

use catga::Builder;
use catga_tests::{TestCluster, leader};
use catga_vocabulary::{
    Cancelled, Offset, RowSet, Statement, TableBackend, TableError, TableFuture, TablePlace,
    TableQuery, TableStore,
};

use super::*;

#[test]
fn a_view_that_is_rebuilt_without_forgotten_events_stays_a_finding() {
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        change(app.node(), 1, &[Create, Fill(2), End]).await.expect("ended");
        app.pass(2 * MINUTE).await;
        let mut files = files_after_stop(&mut app, "deposits.view").await;
        app.restart().await;
        assert_eq!((app.node().ask(GetDeposits {}).await, findings(app.node())), (Ok(2), vec![]));
        app.power_cut().await;
        files.iter_mut().for_each(|(_, content)| content[100] ^= 1);
        restart_with(&mut app, &files).await;
        assert_eq!(findings(app.node()), ["view-incomplete"]);
        files_after_stop(&mut app, "").await;
        app.restart().await;
        assert_eq!(findings(app.node()), ["view-incomplete"], "its new checkpoint lacks them too");
        let refusal = catga_tests::fault(app.node().ask(GetDeposits {}).await);
        assert!(refusal.message().contains("`.even_if_incomplete()`"), "{refusal}");
    });
}

#[derive(Default, Serialize, Deserialize)]
struct Opened(u64);

#[projection(name = "opened")]
impl Opened {
    fn carried(&mut self, _event: &Carried) {
        self.0 += 1;
    }
}

#[test]
fn a_compaction_of_events_that_a_view_does_not_fold_is_no_finding() {
    run(1, async |host| {
        let start = async || {
            let data = small_segments();
            let builder = Catga::builder().host(host.clone()).limits(compacting_often());
            let builder = builder.data_dir(data).service(|n| {
                n.projection::<Opened>();
                Ledger::default()
            });
            builder.start().await.expect("it starts")
        };
        let node = start().await;
        change(&node, 2, &[Create]).await.expect("created");
        change(&node, 1, &[Create]).await.expect("created");
        node.shutdown().await;
        host.power_cut().await;
        let node = start().await;
        change(&node, 1, &[Fill(100), Fill(100), Fill(100), End]).await.expect("ended");
        change(&node, 2, &[Fill(100), Fill(100)]).await.expect("filled");
        host.sleep(10 * MINUTE).await;
        assert_eq!(versions(&node, 1).await, [302]);
        assert!(has_compacted_segment(&host));
        host.power_cut().await;
        assert_eq!(findings(&start().await), [""; 0]);
    });
}

/// [`Opened`] with a fold for an event that the journal has never had.
#[derive(Default, Serialize, Deserialize)]
struct OpenedOrLost(u64);

#[projection(name = "opened")]
impl OpenedOrLost {
    fn carried(&mut self, _event: &Carried) {
        self.0 += 1;
    }

    fn lost(&mut self, _event: &Lost) {
        self.0 += 100;
    }
}

#[test]
fn a_fold_for_a_new_event_comes_and_goes_although_a_compaction_has_removed_names() {
    fn with<P: Projection>(host: &Arc<catga_testkit::VirtualHost>) -> Builder {
        let builder = Catga::builder().host(host.clone()).limits(compacting_often());
        builder.service(|n| {
            n.projection::<P>();
            Ledger::default()
        })
    }
    run(1, async |host| {
        let node =
            with::<Opened>(&host).data_dir(small_segments()).start().await.expect("it starts");
        let forgetting = [Create, Fill(100), Fill(100), Fill(100), BeginAgain];
        change(&node, 1, &forgetting).await.expect("changed");
        change(&node, 2, &[Create, Fill(100), Fill(100)]).await.expect("filled");
        host.sleep(10 * MINUTE).await;
        assert!(has_compacted_segment(&host));
        node.shutdown().await;
        for release in [with::<OpenedOrLost>(&host), with::<Opened>(&host)] {
            host.power_cut().await;
            let node = release.data_dir(small_segments()).start().await.expect("it starts");
            assert_eq!(findings(&node), [""; 0]);
            node.shutdown().await;
        }
    });
}

/// SQLite, which cannot be written while the flag is set.
#[derive(Clone, Debug, Default)]
pub(super) struct Database(pub(super) Arc<AtomicBool>);

#[derive(Debug)]
struct Store(Arc<dyn TableStore>, Database);

type Done<'a, T> = TableFuture<'a, Result<T, TableError>>;

impl TableBackend for Database {
    fn open(&self, place: TablePlace) -> Done<'_, Arc<dyn TableStore>> {
        Box::pin(async move {
            let store = catga_sqlite::Sqlite.open(place).await?;
            Ok(Arc::new(Store(store, self.clone())) as Arc<dyn TableStore>)
        })
    }
}

impl TableStore for Store {
    fn position(&self) -> Done<'_, Offset> {
        self.0.position()
    }

    fn begin(&self, from: Offset, to: Offset) -> Done<'_, ()> {
        match self.1.0.load(Ordering::Relaxed) {
            true => Box::pin(std::future::ready(Err(TableError::Unavailable("down".to_owned())))),
            false => self.0.begin(from, to),
        }
    }

    fn run<'a>(&'a self, statements: &'a [Statement]) -> Done<'a, ()> {
        self.0.run(statements)
    }

    fn commit(&self) -> Done<'_, ()> {
        self.0.commit()
    }

    fn query<'a>(&'a self, query: &'a TableQuery, cancelled: &'a Cancelled) -> Done<'a, RowSet> {
        self.0.query(query, cancelled)
    }
}

struct DepositRows;

#[table(name = "deposit-rows", schema = "create table deposits (purse integer)")]
impl DepositRows {
    fn filled(event: &Filled) -> Rows {
        rows!("insert into deposits values ($1)", event.purse)
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "deposit-rows.list", reply = Vec<u32>)]
struct ListDeposits {}

/// Has no subscriber, which would wait for the table and keep its events too.
struct Reports(Table<DepositRows>);

#[service]
impl Reports {
    async fn list(&self, _query: ListDeposits) -> Answer<Vec<u32>> {
        Ok(self.0.rows("select purse from deposits", ()).await?)
    }
}

fn with_table(database: &Database) -> Builder {
    with_ledger(Catga::builder()).tables(database.clone()).service(|n| Reports(n.table()))
}

#[test]
fn nothing_is_forgotten_on_the_report_of_a_former_process_while_its_node_rebuilds() {
    run(1, async |host| {
        let (cluster, databases) = (TestCluster::on_raft(&host, 1, 3), <[Database; 3]>::default());
        let nodes = cluster.start_all(|number| with_table(&databases[number])).await;
        let leader = leader(&nodes);
        let (late, rebuilding) = ((leader + 1) % 3, (leader + 2) % 3);
        let set_down =
            |number: usize, is_down| databases[number].0.store(is_down, Ordering::Relaxed);
        set_down(late, true);
        change(&nodes[leader], 1, &[Create, Fill(2), End]).await.expect("ended");
        host.sleep(35 * SECOND).await;
        assert_eq!(findings(&nodes[late]), ["node-behind", "work-failing"]);

        // A simulated machine loses the rows of its tables.
        cluster.power_cycle(rebuilding).await;
        set_down(rebuilding, true);
        set_down(late, false);
        let meanwhile = async {
            // A round of the leader and its pause take two minutes.
            host.sleep(2 * MINUTE).await;
            assert_eq!(versions(&nodes[leader], 1).await.len(), 4);
            assert_eq!(findings(&nodes[late]), [""; 0]);
            set_down(rebuilding, false);
        };
        let start = cluster.start(rebuilding, with_table(&databases[rebuilding]));
        let (rebuilt, ()) = join(start, meanwhile).await;
        host.sleep(2 * MINUTE).await;
        assert_eq!((versions(&nodes[leader], 1).await, findings(&rebuilt)), (vec![4], vec![]));
    });
}

/// SQLite in memory, whose one table outlives the node.
#[derive(Clone, Debug, Default)]
struct Lasting(Arc<tokio::sync::OnceCell<Arc<dyn TableStore>>>);

impl TableBackend for Lasting {
    fn open(&self, place: TablePlace) -> Done<'_, Arc<dyn TableStore>> {
        let open = || catga_sqlite::Sqlite.open(place);
        Box::pin(async move { self.0.get_or_try_init(open).await.cloned() })
    }
}

struct OneDeposit;

#[table(name = "one-deposit", schema = "create table deposits (purse integer primary key)")]
impl OneDeposit {
    fn filled(event: &Filled) -> Rows {
        rows!("insert into deposits values ($1)", event.purse)
    }
}

#[test]
fn a_table_whose_held_events_were_forgotten_while_no_node_ran_it_is_incomplete() {
    // Beyond the limit of parked effects, a release reads them from the history.
    for (parked, is_discard) in [(9, false), (9, true), (1, false), (1, true)] {
        run(1, async move |host| {
            let (database, mut limits) = (Lasting::default(), catga::Limits::default());
            limits.parked = parked;
            let (sender, tables) = std::sync::mpsc::channel::<Table<OneDeposit>>();
            let start = async |has_table: bool| {
                host.power_cut().await;
                let sender = sender.clone();
                let builder = Catga::builder().host(host.clone()).limits(limits.clone());
                let builder =
                    builder.data_dir("/data").tables(database.clone()).service(move |n| {
                        if has_table {
                            sender.send(n.table()).expect("the test waits");
                        }
                        Ledger::default()
                    });
                builder.start().await.expect("it starts")
            };
            let node = start(true).await;
            change(&node, 1, &[Create, Fill(2), Fill(1), Fill(1), End]).await.expect("ended");
            let node = start(false).await;
            host.sleep(3 * MINUTE).await;
            assert_eq!(versions(&node, 1).await, [6]);

            let node = start(true).await;
            let letter =
                node.letters().with_source("one-deposit").all().await.expect("listed").remove(0);
            let requested = match is_discard {
                true => node.letters().discard(&letter.id).await,
                false => node.letters().retry(&letter.id).await,
            };
            requested.expect("requested");
            host.sleep(SECOND).await;
            assert_eq!(findings(&node), ["view-incomplete"], "{parked} {is_discard}");
            let table = tables.try_iter().last().expect("a table");
            let sql = "select purse from deposits";
            let refusal = table.rows::<u32>(sql, ()).await.expect_err("it lacks events");
            assert!(refusal.message().contains("`one-deposit` lacks events"), "{refusal}");
            table.even_if_incomplete().rows::<u32>(sql, ()).await.expect("read");
        });
    }
}
