use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::{Context, Past, Servers};
use catga_host::{Host, TokioHost};
use parking_lot::Mutex;

use super::super::ledger::{
    is_degraded_by, ledger, numbers, wait_until_counted, wait_until_letters,
};
use super::{Book, Database, IN, Inbox, Postgres, Transfer, WAIT, books, run};

/// Checks that each number up to `last` has counted once, in the order of its key.
async fn check_booked(node: &Node, last: u64) {
    let numbers = numbers(node).await;
    for key in 0..10 {
        let of_key = |number: &u64| number % 10 == key;
        let booked: Vec<_> = numbers.iter().copied().filter(of_key).collect();
        assert_eq!(booked, Vec::from_iter((1..=last).filter(of_key)));
    }
}

#[tokio::test]
async fn the_key_of_a_row_finds_its_saga_and_a_used_key_joins_it() {
    let db = Database::start().await;
    let node = ledger().take(db.inbox()).start().await.expect("it starts");
    let send = |n| {
        format!(
            "select catga.send('ledger.transfer', 'order/{n}', json_build_object('number', {n}))"
        )
    };
    db.run(&format!("begin; {}; rollback; {1}; {1}", send(6), send(7))).await;
    wait_until_counted(&node, 1).await;
    db.run(&send(7)).await;
    db.run(r#"select catga.send('ledger.transfer', '', '{"number": 9}')"#).await;
    db.wait_until_taken().await;
    db.run(&send(8)).await;
    assert_eq!(wait_until_counted(&node, 2).await, [7, 8]);
    assert!(node.saga::<Transfer>("order/7").status().await.is_ok());
    // An attempt whose commit conflicts is counted again.
    let joined = || {
        let metrics = node.metrics_text();
        let value = metrics.lines().find_map(|line| line.strip_prefix("catga_sagas_joined_total"));
        value.and_then(|value| value.rsplit(' ').next()?.parse::<u64>().ok())
    };
    WAIT.until("both repeated rows are counted", || joined() >= Some(2)).await;
    assert!(format!("{:?}", wait_until_letters(&node, IN, 1).await).contains("key is blank"));
}

#[tokio::test]
async fn a_missing_schema_names_its_command_and_bad_rows_are_dead_letters() {
    let db = Database::without_schema();
    let node = ledger().take(db.inbox()).start().await.expect("it starts");
    WAIT.until("the health says so", || is_degraded_by(&node, "`catga sql`")).await;
    db.run(Postgres::COMMANDS_SQL).await;
    db.run(
        "select catga.send('', '1', '{}'); select catga.send('ledger.book', '1', 'no JSON');
         select catga.send('ledger.book', '1', '{}', version => -1)",
    )
    .await;
    db.run(&books(1, 1)).await;
    let letters = wait_until_letters(&node, IN, 3).await;
    for (letter, cause) in
        letters.iter().zip(["it has no type", "cannot read it", "versions up to 1"])
    {
        assert!(format!("{letter:?}").contains(cause), "{letter:?}");
    }
    assert_eq!(wait_until_counted(&node, 1).await, [1]);
    db.wait_until_taken().await;
}

#[tokio::test]
async fn a_failing_row_holds_up_only_its_key() {
    let db = Database::start().await;
    db.run(r#"select catga.send('ledger.book', '1', '{"account": "a", "number": 99, "note": "busy"}')"#).await;
    db.run(&books(1, 2)).await;
    let node = ledger().take(db.inbox()).start().await.expect("it starts");
    db.wait_until("select key from catga.taken", "2").await;
    assert_eq!(numbers(&node).await, [2]);
    node.shutdown().await;
    assert_eq!(db.run("select key from catga.commands").await, "1 1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_count_once_and_in_order_through_a_crash_of_the_database_and_a_change_of_the_owner() {
    let (mut db, dir) = (Database::start().await, tempfile::tempdir().expect("a directory"));
    let mut nodes = Vec::new();
    for name in ["a", "b"] {
        let servers = Servers::from(Postgres::new(db.pooler.url()))
            .listen(SocketAddr::from(([127, 0, 0, 1], 0)));
        let builder = ledger().name(name).take(db.inbox()).servers(servers);
        nodes.push(builder.data_dir(dir.path().join(name)).start().await.expect("it starts"));
    }
    for last in [1200, 2400] {
        // Rows are recorded, and cannot be acknowledged.
        let blocker = db.client().await;
        run(&blocker, "begin; lock catga.taken").await;
        db.run(&books(last - 1199, last)).await;
        wait_until_counted(&nodes[1], last as usize - 1100).await;
        if last == 1200 {
            db.server.crash().expect("killed");
            db.server.resume().expect("it runs");
        } else {
            nodes[0].shutdown().await;
        }
        drop(blocker);
        db.wait_until_taken().await;
        check_booked(&nodes[1], last).await;
    }
    nodes[1].shutdown().await;
}

#[tokio::test]
async fn a_second_journal_takes_no_rows_until_the_first_is_given_up() {
    let db = Database::start().await;
    let first = ledger().take(db.inbox()).start().await.expect("it starts");
    db.run(&books(1, 1)).await;
    db.wait_until_taken().await;
    let second = ledger().take(db.inbox()).start().await.expect("it starts");
    WAIT.until("it is refused", || is_degraded_by(&second, "another journal")).await;
    first.shutdown().await;
    db.run(&format!("{}; delete from catga.inboxes", books(2, 2))).await;
    db.wait_until_taken().await;
    assert_eq!(numbers(&second).await, [2]);
    db.run(&format!("update catga.inboxes set origin = 7; {}", books(3, 3))).await;
    WAIT.until("it has lost the inbox", || is_degraded_by(&second, "another journal")).await;
    assert_eq!(numbers(&second).await, [2]);
}

#[tokio::test]
async fn only_one_inbox_takes_the_rows_that_name_none() {
    let db = Database::start().await;
    let start = async |name, commands| {
        ledger()
            .take(Inbox::new(name, commands).command::<Book>())
            .start()
            .await
            .expect("it starts")
    };
    db.run(&books(1, 1)).await;
    let bill = r#"select catga.send('ledger.book', null, '{"account": "a", "number": 2}', inbox => 'bill''s')"#;
    let early = db.client().await.batch_execute(bill).await;
    assert!(format!("{early:?}").contains("there is no inbox"));
    let billing = start("bill's", db.commands().addressed_only()).await;
    db.wait_until("select count(*) from catga.inboxes", "1").await;
    db.run(bill).await;
    db.wait_until("select count(*) from catga.taken", "1").await;
    let shop = start("shop", db.commands()).await;
    db.wait_until_taken().await;
    assert_eq!((numbers(&shop).await, numbers(&billing).await), (vec![1], vec![2]));
    let other = start("other", db.commands()).await;
    WAIT.until("it is refused", || is_degraded_by(&other, "`addressed_only()`")).await;
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "pay", version = 2, past = PayV1)]
struct Pay {
    amount: u64,
}

#[derive(Past, Deserialize)]
#[past(name = "pay", version = 1)]
struct PayV1 {
    amount: u64,
}

impl From<PayV1> for Pay {
    fn from(past: PayV1) -> Self {
        Self { amount: past.amount * 100 }
    }
}

#[derive(Clone, Default)]
struct Till(Arc<Mutex<Vec<(u64, Context)>>>);

#[service]
impl Till {
    async fn pay(&self, cmd: Pay, tx: &mut Tx) -> Answer<()> {
        self.0.lock().push((cmd.amount, tx.context().clone()));
        Ok(())
    }
}

#[tokio::test]
async fn a_row_may_have_a_version_a_trace_and_a_principal() {
    const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736";
    let (db, till) = (Database::start().await, Till::default());
    let (inbox, paid) =
        (Inbox::new(IN, db.commands()).command::<Pay>().principal("db"), till.0.clone());
    let _node = Catga::builder().service(|_| till).take(inbox).start().await.expect("it starts");
    db.wait_until("select count(*) from catga.inboxes", "1").await;
    db.run(&format!(
        r#"select catga.send('pay', 'k', '{{"amount": 3}}', inbox => '{IN}', version => 1, principal => 'ann',
                             traceparent => '{TRACE}-00f067aa0ba902b7-01');
           select catga.send('pay', 'k', '{{"amount": 4}}', version => 2)"#
    ))
    .await;
    db.wait_until_taken().await;
    let paid = paid.lock();
    let seen: Vec<_> = paid.iter().map(|(amount, it)| (*amount, it.principal.as_deref())).collect();
    assert_eq!(seen, [(300, Some("ann")), (4, Some("db"))]);
    assert!(paid[0].1.trace.expect("a trace").to_traceparent().starts_with(TRACE));
}

/// Each running handler holds a clone of `running`.
#[derive(Default)]
struct SlowTill {
    running: Arc<()>,
    most: Arc<Mutex<usize>>,
}

#[service]
impl SlowTill {
    async fn pay(&self, _cmd: Pay, _tx: &mut Tx) -> Answer<()> {
        let running = Arc::clone(&self.running);
        TokioHost::current().sleep(Duration::from_millis(150)).await;
        let mut most = self.most.lock();
        *most = (Arc::strong_count(&running) - 1).max(*most);
        Ok(())
    }
}

#[tokio::test]
async fn a_backlog_runs_few_slow_handlers_at_once() {
    let (db, till) = (Database::start().await, SlowTill::default());
    db.run(r#"select catga.send('pay', null, '{"amount": 1}', version => 2) from generate_series(1, 40)"#).await;
    let (inbox, most) = (Inbox::new(IN, db.commands()).command::<Pay>(), till.most.clone());
    let _node = Catga::builder().service(|_| till).take(inbox).start().await.expect("it starts");
    db.wait_until_taken().await;
    let most = *most.lock();
    assert!((2..=8).contains(&most), "{most} ran at once");
}
