//! What sagas, tables and views need before events are forgotten.

use std::cell::Cell;
use std::sync::Arc;

use catga_tests::office::*;
use catga_tests::purses::Op::*;
use catga_tests::purses::*;
use catga_vocabulary::{
    Cancelled, Offset, RowSet, Statement, TableBackend, TableError, TableFuture, TablePlace,
    TableQuery, TableStore,
};

thread_local! {
    static SYNC_FAILS: Cell<bool> = const { Cell::new(false) };
    static FAILED_SAVES: Cell<u32> = const { Cell::new(0) };
}

fn reply_of<E>(event: Result<E, Fault>) -> Reply {
    ok(event.map_or_else(|fault| fault.code().as_str(), |_| "got"))
}

const AWAITS_DEPOSIT: Function =
    function!(|saga, _, _| reply_of(saga.next::<Filled>(&1_u32).await));

#[test]
fn a_paused_saga_holds_the_event_that_it_waits_for_and_health_names_it() {
    run(1, async |host| {
        let mut app = TestApp::start_with(&host, AWAITS_DEPOSIT, with_ledger).await;
        app.begin().await;
        app.release(function!(|_, _, _| panic!("a bug"))).await;
        change(app.node(), 1, &[Create, Fill(1), End]).await.expect("ended");
        change(app.node(), 2, &[Create, Fill(1), End]).await.expect("ended");
        app.reach(SagaState::Paused).await;
        app.pass(7 * 24 * HOUR + HOUR).await;
        assert_eq!(versions(app.node(), 1).await, [1, 2, 3]);
        assert_eq!(versions(app.node(), 2).await, [3]);
        app.assert_warns("such as purse/1: saga ").await;
        app.release(AWAITS_DEPOSIT).await;
        assert_eq!(app.answer().await, ok("got"));
        app.pass(3 * MINUTE).await;
        assert_eq!(versions(app.node(), 1).await, [3]);
    });
}

#[test]
fn a_wait_holds_no_events_that_the_saga_has_got_or_does_not_await() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.next::<Filled>(&1_u32).await?;
            reply_of(saga.next::<Filled>(&1_u32).await)
        });
        let app = TestApp::start_with(&host, function, with_ledger).await;
        app.begin().await;
        change(app.node(), 1, &[Create, Fill(1), BeginAgain, BeginAgain]).await.expect("filled");
        app.pass(3 * MINUTE).await;
        assert_eq!(versions(app.node(), 1).await, [4]);
        change(app.node(), 1, &[Fill(1)]).await.expect("filled");
        assert_eq!(app.answer().await, ok("got"));
    });
}

#[test]
fn a_wait_fails_when_its_stream_ends_and_a_replay_gets_the_same_fault() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let reply = reply_of(saga.next::<Filled>(&1_u32).await);
            saga.sleep(HOUR).await;
            reply
        });
        let mut app = TestApp::start_with(&host, function, with_ledger).await;
        app.begin().await;
        change(app.node(), 1, &[Create, End]).await.expect("ended");
        app.pass(3 * MINUTE).await;
        assert_eq!(versions(app.node(), 1).await, [2]);
        app.restart().await;
        assert_eq!(app.answer().await, ok("stream-ended"));
    });
}

#[test]
fn the_last_event_comes_before_the_fault_of_another_wait() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            match select(saga.next::<Filled>(&1_u32), saga.next::<Lost>(&1_u32)).await {
                Either::Left(_) => REFUSED,
                Either::Right((lost, _)) => reply_of(lost),
            }
        });
        let app = TestApp::start_with(&host, function, with_ledger).await;
        app.begin().await;
        change(app.node(), 1, &[Create, End]).await.expect("ended");
        assert_eq!(app.answer().await, ok("got"));
    });
}

#[test]
fn a_timer_that_was_due_before_the_end_of_a_stream_comes_first() {
    const RACES: Function = function!(|saga, _, _| {
        match select(saga.next::<Filled>(&1_u32), saga.sleep(HOUR)).await {
            Either::Left((filled, _)) => reply_of(filled),
            Either::Right(_) => ok("timer"),
        }
    });
    run(1, async |host| {
        let mut app = TestApp::start_with(&host, RACES, with_ledger).await;
        app.begin().await;
        app.release(function!(|_, _, _| panic!("a bug"))).await;
        app.pass(2 * HOUR).await;
        change(app.node(), 1, &[Create, End]).await.expect("ended");
        app.release(RACES).await;
        assert_eq!(app.answer().await, ok("timer"));
    });
}

#[test]
fn a_late_wait_learns_that_its_event_may_be_forgotten() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.sleep(HOUR).await;
            reply_of(saga.next::<Filled>(&1_u32).await)
        });
        let app = TestApp::start_with(&host, function, with_ledger).await;
        app.begin().await;
        change(app.node(), 1, &[Create, Fill(1), End]).await.expect("ended");
        assert_eq!(app.answer().await, ok("forgotten"));
    });
}

#[test]
fn an_entry_below_the_first_one_of_its_queue_is_found() {
    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "lease.signed", stream = Lease, key = lease)]
    struct Signed {
        lease: u32,
    }

    #[derive(Clone, Default)]
    struct Lease {}

    #[aggregate(name = "lease", ended = "30d")]
    impl Lease {
        fn signed(&mut self, _event: &Signed) {}
    }

    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "lease.end")]
    struct EndLease {}

    struct Leases;

    #[service]
    impl Leases {
        async fn end(&self, _cmd: EndLease, tx: &mut Tx) -> Answer<()> {
            tx.open::<Lease>(&1_u32).await?.emit(Signed { lease: 1 })?.end(Signed { lease: 1 });
            Ok(())
        }
    }

    run(1, async |host| {
        let configure = |builder: catga::Builder| with_ledger(builder).service(|_| Leases);
        let app = TestApp::start_with(&host, AWAITS_DEPOSIT, configure).await;
        app.node().send(EndLease {}).await.expect("ended");
        app.pass(MINUTE).await;
        change(app.node(), 1, &[Create, End]).await.expect("ended");
        app.pass(MINUTE).await;
        assert_eq!(versions(app.node(), 1).await, [2]);
    });
}

/// SQLite, whose syncs fail while [`SYNC_FAILS`] is set.
#[derive(Debug)]
struct FailingSyncs;

#[derive(Debug)]
struct Store(Arc<dyn TableStore>);

type Done<'a, T> = TableFuture<'a, Result<T, TableError>>;

impl TableBackend for FailingSyncs {
    fn open(&self, place: TablePlace) -> Done<'_, Arc<dyn TableStore>> {
        Box::pin(async move {
            let store = catga_sqlite::Sqlite.open(place).await?;
            Ok(Arc::new(Store(store)) as Arc<dyn TableStore>)
        })
    }
}

impl TableStore for Store {
    fn position(&self) -> Done<'_, Offset> {
        self.0.position()
    }

    fn begin(&self, from: Offset, to: Offset) -> Done<'_, ()> {
        self.0.begin(from, to)
    }

    fn run<'a>(&'a self, statements: &'a [Statement]) -> Done<'a, ()> {
        self.0.run(statements)
    }

    fn commit(&self) -> Done<'_, ()> {
        self.0.commit()
    }

    fn sync(&self) -> Done<'_, ()> {
        if SYNC_FAILS.get() {
            return Box::pin(std::future::ready(Err(TableError::Unavailable(
                "no disk".to_owned(),
            ))));
        }
        self.0.sync()
    }

    fn query<'a>(&'a self, query: &'a TableQuery, cancelled: &'a Cancelled) -> Done<'a, RowSet> {
        self.0.query(query, cancelled)
    }
}

struct DepositRows;

impl catga::TableProjection for DepositRows {
    const NAME: &str = "deposit-rows";
    const VERSION: u32 = 1;
    const SCHEMA: &str = "create table deposits (purse integer);";
    const EVENTS: &[&str] = &["purse.filled"];

    fn fold(event: &catga::RecordedEvent) -> Result<Rows, catga::FoldError> {
        Ok(rows!("insert into deposits values ($1)", event.decode::<Filled>()?.purse))
    }
}

#[test]
fn a_table_holds_streams_until_its_rows_are_synced() {
    run(1, async |host| {
        let configure = |builder: catga::Builder| {
            with_ledger(builder).tables(FailingSyncs).service(|n| {
                let _: Table<DepositRows> = n.table();
                Auditors::default()
            })
        };
        SYNC_FAILS.set(true);
        let app = TestApp::start_with(&host, AWAITS_DEPOSIT, configure).await;
        change(app.node(), 1, &[Create, Fill(1), End]).await.expect("ended");
        app.pass(3 * MINUTE).await;
        assert_eq!(versions(app.node(), 1).await, [1, 2, 3]);
        SYNC_FAILS.set(false);
        app.pass(2 * MINUTE).await;
        assert_eq!(versions(app.node(), 1).await, [3]);
    });
}

/// Cannot be encoded once it has folded a deposit.
#[derive(Default, Deserialize)]
struct Unsavable(u64);

impl Serialize for Unsavable {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0 == 0 {
            return serializer.serialize_u64(0);
        }
        FAILED_SAVES.set(FAILED_SAVES.get() + 1);
        Err(serde::ser::Error::custom("it cannot be saved"))
    }
}

#[projection(name = "unsavable")]
impl Unsavable {
    fn filled(&mut self, _event: &Filled) {
        self.0 += 1;
    }
}

#[test]
fn a_failing_checkpoint_is_not_forced_again_each_minute() {
    run(1, async |host| {
        let mut app = app(&host).await;
        app.dir = Some("/data");
        app.configure = |builder| {
            with_ledger(builder).service(|n| {
                let _: View<Unsavable> = n.projection();
                Auditors::default()
            })
        };
        app.restart().await;
        FAILED_SAVES.set(0);
        change(app.node(), 1, &[Create, Fill(1), End]).await.expect("ended");
        app.pass(5 * MINUTE).await;
        // Each of two attempts measures the state, and then encodes it.
        assert_eq!((FAILED_SAVES.get(), versions(app.node(), 1).await), (4, vec![1, 2, 3]));
    });
}
