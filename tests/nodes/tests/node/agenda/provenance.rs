//! Derived state proves which journal and which folds it came from, or the node says that it is incomplete.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catga::{Builder, Projection};
use catga_core::{
    Cancelled, Offset, RowSet, Statement, TableBackend, TableError, TableFuture, TablePlace,
    TableQuery, TableStore,
};
use catga_host::Host;
use catga_tests::{TestCluster, leader};

use crate::agenda::fixture::*;
use crate::agenda::ledger::Op::*;
use crate::agenda::ledger::*;
use crate::agenda::snapshots::replace;

fn findings(node: &Node) -> Vec<&'static str> {
    node.health().findings.iter().map(|finding| finding.code).collect()
}

/// Shuts the node down, and returns its files whose paths contain `part`.
async fn files_after_stop(app: &mut TestApp, part: &str) -> Vec<(PathBuf, Vec<u8>)> {
    app.pass(SECOND).await;
    app.node().shutdown().await;
    app.power_cut().await;
    let disk = app.host.disk();
    let paths = disk.paths().into_iter().filter(|path| path.to_string_lossy().contains(part));
    paths.filter_map(|path| Some((path.clone(), disk.contents(&path).ok()?))).collect()
}

async fn restart_with(app: &mut TestApp, files: &[(PathBuf, Vec<u8>)]) {
    for (path, content) in files {
        replace(app, path, content).await;
    }
    app.restart().await;
}

/// Lets the journal lose `lost` and record `instead` at the same offsets, and puts the files with `part` back.
async fn diverge(app: &mut TestApp, part: &str, lost: &[Op], instead: &[Op]) {
    change(app.node(), 1, &[Create]).await.expect("created");
    let earlier = files_after_stop(app, "").await;
    app.restart().await;
    change(app.node(), 1, lost).await.expect("changed");
    let mut derived = files_after_stop(app, part).await;
    // `.view` selects only the checkpoints.
    derived.retain(|(path, _)| part != ".view" || path.to_string_lossy().ends_with(part));
    assert!(!derived.is_empty());
    app.host.disk().wipe();
    restart_with(app, &earlier).await;
    change(app.node(), 1, instead).await.expect("changed");
    files_after_stop(app, part).await;
    restart_with(app, &derived).await;
}

#[test]
fn a_checkpoint_of_effects_that_the_journal_has_lost_is_rebuilt() {
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        diverge(&mut app, "deposits.view", &[Fill(5)], &[Fill(2), Fill(1)]).await;
        assert_eq!(app.node().ask(GetDeposits {}).await, Ok(3));
        assert_eq!(findings(app.node()), [""; 0]);
    });
}

#[test]
fn a_checkpoint_of_another_history_is_rebuilt_also_without_its_proof() {
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        diverge(&mut app, ".view", &[Fill(5)], &[Fill(2), Fill(1)]).await;
        assert_eq!(app.node().ask(GetDeposits {}).await, Ok(3));
    });
}

#[test]
fn a_snapshot_of_effects_that_the_journal_has_lost_is_not_used() {
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        diverge(&mut app, ".snapshot", &[Append(1100), Load], &[BeginAgain, Append(1100)]).await;
        assert_eq!(change(app.node(), 1, &[Load]).await, Ok((1100, 1102)));
    });
}

#[test]
fn a_cursor_past_effects_that_the_journal_has_lost_pauses_its_subscriber() {
    run(1, async |host| {
        let mut app = app(&host).await;
        app.dir = Some("/data");
        app.configure = |builder| with_ledger(builder).service(|_| Auditors::default());
        app.restart().await;
        diverge(&mut app, "display.cursor", &[Fill(1)], &[Fill(1), Fill(1)]).await;
        app.assert_warns("the journal has lost effects that were delivered").await;
    });
}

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
    });
}

/// Releases of one projection, none of which raises the version.
macro_rules! coins {
    ($($name:ident { $($folds:tt)* })*) => {$(
        #[derive(Default, Serialize, Deserialize)]
        struct $name(u64);

        #[projection(name = "coins")]
        impl $name { $($folds)* }
    )*};
}

coins! {
    Once { fn filled(&mut self, _event: &Filled) { self.0 += 1; } }
    Twice { fn filled(&mut self, _event: &Filled) { self.0 += 2; } }
    WithLosses {
        fn filled(&mut self, _event: &Filled) { self.0 += 1; }
        fn lost(&mut self, _event: &Lost) { self.0 += 100; }
    }
    WithCarried {
        fn filled(&mut self, _event: &Filled) { self.0 += 1; }
        fn carried(&mut self, _event: &Carried) { self.0 += 100; }
    }
    TwiceWithLosses {
        fn filled(&mut self, _event: &Filled) { self.0 += 2; }
        fn lost(&mut self, _event: &Lost) { self.0 += 100; }
    }
    Swapped {
        fn filled(&mut self, _event: &Filled) { self.0 += 100; }
        fn carried(&mut self, _event: &Carried) { self.0 += 1; }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Purses(BTreeMap<u32, Vec<Indexed>>);

#[derive(Default, Serialize, Deserialize)]
struct Indexed {
    name: String,
    #[serde(skip)]
    coins: u32,
}

#[projection(name = "purses")]
impl Purses {
    fn filled(&mut self, event: &Filled) {
        self.0.insert(event.purse, vec![Indexed { coins: 1, ..Indexed::default() }]);
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Open(BTreeMap<u32, u32>);

#[projection(name = "open", needs_forgotten = false)]
impl Open {
    fn filled(&mut self, event: &Filled) {
        *self.0.entry(event.purse).or_default() += 1;
    }

    fn lost(&mut self, event: &Lost) {
        self.0.remove(&event.purse);
    }
}

/// Starts a node with the projection `P`, makes `ops`, and returns what `read` finds and the findings at the start.
async fn release<P: Projection>(
    host: &Arc<catga_testkit::VirtualHost>,
    ops: &[Op],
    read: fn(&P) -> u64,
) -> (u64, Vec<&'static str>) {
    let (sender, view) = std::sync::mpsc::channel();
    let builder = Catga::builder().host(host.clone()).data_dir("/data").service(move |n| {
        sender.send(n.projection::<P>()).expect("the test waits");
        Ledger::default()
    });
    let node = builder.start().await.expect("it starts");
    let found = (view.recv().expect("a view").read(read).expect("readable"), findings(&node));
    if !ops.is_empty() {
        change(&node, 1, ops).await.expect("changed");
        host.sleep(2 * MINUTE).await;
    }
    node.shutdown().await;
    host.power_cut().await;
    found
}

#[test]
fn changed_folds_rebuild_a_projection_unless_that_would_lose_forgotten_events() {
    run(1, async |host| {
        release::<Once>(&host, &[Create, Fill(3)], |it| it.0).await;
        assert_eq!(release::<Twice>(&host, &[], |it| it.0).await, (6, vec![]));
        assert_eq!(release::<Once>(&host, &[Fill(1), End], |it| it.0).await, (3, vec![]));
        for _ in 0..2 {
            assert_eq!(release::<Twice>(&host, &[], |it| it.0).await, (4, vec!["view-unproven"]));
        }
        assert_eq!(
            release::<WithLosses>(&host, &[], |it| it.0).await,
            (4, vec!["view-incomplete", "view-unproven"])
        );
        assert_eq!(release::<Open>(&host, &[], |it| it.0.len() as u64).await, (0, vec![]));
    });
}

#[test]
fn a_fold_that_changes_beside_a_new_one_rebuilds_a_projection() {
    run(1, async |host| {
        release::<Once>(&host, &[Create, Fill(3)], |it| it.0).await;
        assert_eq!(release::<TwiceWithLosses>(&host, &[], |it| it.0).await, (6, vec![]));
    });
}

/// [`Once`] with another `Default`.
#[derive(Serialize, Deserialize)]
struct FromTen(u64);

impl Default for FromTen {
    fn default() -> Self {
        Self(10)
    }
}

#[projection(name = "coins")]
impl FromTen {
    fn filled(&mut self, _event: &Filled) {
        self.0 += 1;
    }
}

#[test]
fn another_default_rebuilds_a_projection() {
    run(1, async |host| {
        release::<Once>(&host, &[Create, Fill(3)], |it| it.0).await;
        assert_eq!(release::<FromTen>(&host, &[], |it| it.0).await, (13, vec![]));
    });
}

/// Releases that differ only in the upcast of `Filled`.
macro_rules! upcasts {
    ($($release:ident $cents:literal)*) => {$(
        mod $release {
            use catga::prelude::*;

            #[derive(Event, Serialize, Deserialize)]
            #[event(name = "purse.filled", version = 2, stream = super::Purse, key = purse, past = Former)]
            struct Filled { purse: u32, cents: u64 }

            #[derive(catga::Past, Deserialize)]
            #[past(name = "purse.filled", version = 1)]
            struct Former { purse: u32 }

            impl From<Former> for Filled {
                fn from(Former { purse }: Former) -> Self {
                    Self { purse, cents: $cents }
                }
            }

            #[derive(Default, Serialize, Deserialize)]
            pub(super) struct Cents(pub(super) u64);

            #[projection(name = "cents")]
            impl Cents {
                fn filled(&mut self, event: &Filled) { self.0 += event.cents; }
            }
        }
    )*};
}

upcasts!(mistaken 1 corrected 100);

#[test]
fn another_upcast_rebuilds_a_projection() {
    run(1, async |host| {
        release::<Once>(&host, &[Create, Fill(5)], |it| it.0).await;
        assert_eq!(release::<mistaken::Cents>(&host, &[], |it| it.0).await, (5, vec![]));
        assert_eq!(release::<corrected::Cents>(&host, &[], |it| it.0).await, (500, vec![]));
    });
}

/// [`Once`] in other words.
#[derive(Default, Serialize, Deserialize)]
struct Accepted(u64);

#[projection(name = "coins", accept = "7b1b5ddd")]
impl Accepted {
    fn filled(&mut self, _event: &Filled) {
        self.0 = self.0.saturating_add(1);
    }
}

#[test]
fn a_program_accepts_one_doubt_by_its_id() {
    run(1, async |host| {
        release::<Once>(&host, &[Create, Fill(3), End], |it| it.0).await;
        assert_eq!(release::<Accepted>(&host, &[], |it| it.0).await, (3, vec![]));
        assert_eq!(release::<Twice>(&host, &[], |it| it.0).await, (3, vec!["view-unproven"]));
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
            let data = catga::DataDir::new("/data").history_segment_bytes(4096);
            let builder = Catga::builder().host(host.clone()).data_dir(data).service(|n| {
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
        host.power_cut().await;
        assert_eq!(findings(&start().await), [""; 0]);
    });
}

#[test]
fn folds_whose_bodies_are_swapped_rebuild_a_projection() {
    run(1, async |host| {
        release::<WithCarried>(&host, &[Create, Fill(3)], |it| it.0).await;
        assert_eq!(release::<Swapped>(&host, &[], |it| it.0).await, (301, vec![]));
    });
}

#[test]
fn an_added_or_removed_fold_of_forgotten_events_is_a_finding() {
    run(1, async |host| {
        release::<Once>(&host, &[Create, Fill(3), End], |it| it.0).await;
        let unproven = (3, vec!["view-unproven"]);
        assert_eq!(release::<WithCarried>(&host, &[], |it| it.0).await, unproven);
        assert_eq!(release::<Once>(&host, &[], |it| it.0).await, unproven);
    });
}

#[test]
fn a_field_that_a_checkpoint_lacks_is_found_unless_it_is_omitted_for_its_value() {
    use catga::{Checkpointed, MessagePack};

    macro_rules! rows {
        ($($item:item)*) => {$(#[derive(PartialEq, Serialize, Deserialize)] $item)*};
    }
    rows! {
        struct Plain { id: u64 }
        struct Wider { id: u64, cost: Option<u64> }
        struct Hidden { id: u64, #[serde(skip_serializing)] cost: Option<u64> }
        struct Sparse { id: u64, #[serde(skip_serializing_if = "Option::is_none")] cost: Option<u64> }
        struct Aliased { #[serde(alias = "key")] id: u64 }
        struct Both { #[serde(alias = "key")] id: u64, #[serde(skip)] cost: u64 }
    }
    let bytes = vec![Plain { id: 7 }].save_as::<MessagePack>().expect("encoded");
    macro_rules! lacking {
        ($($row:ty),*) => { [$(Vec::<$row>::unsaved_struct_as::<MessagePack>(&bytes)),*] };
    }
    assert_eq!(lacking!(Wider, Hidden, Both), [Some("Wider"), Some("Hidden"), Some("Both")]);
    assert_eq!(lacking!(Plain, Sparse, Aliased), [None; 3]);
}

#[test]
fn a_checkpoint_that_lacks_a_skipped_field_is_rebuilt() {
    run(1, async |host| {
        let coins =
            |purses: &Purses| purses.0.values().flatten().map(|it| u64::from(it.coins)).sum();
        release(&host, &[Create, Fill(1)], coins).await;
        assert_eq!(release(&host, &[], coins).await, (1, vec![]));
    });
}

/// SQLite, which cannot be written while the flag is set.
#[derive(Clone, Debug, Default)]
struct Database(Arc<AtomicBool>);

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

fn with_table(database: &Database) -> Builder {
    with_ledger(Catga::builder()).tables(database.clone()).service(|n| {
        let _: Table<DepositRows> = n.table();
        Auditors::default()
    })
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
        assert_eq!(findings(&nodes[late]), ["work-failing"]);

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
