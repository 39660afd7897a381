//! Many commands on one stream: they queue up, and each starts from the state that the former one leaves.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use catga::prelude::*;
use catga::{Builder, EventMeta, NodeHandle};
use catga_tests::TestCluster;
use futures_util::future::join_all;
use tokio::sync::Notify;

const CLIENTS: u64 = 64;

thread_local! {
    /// The events that accounts have folded.
    static FOLDS: Cell<u64> = const { Cell::new(0) };
}

#[derive(Command, Clone, Serialize, Deserialize)]
#[command(name = "account.deposit", reply = u64)]
struct Deposit {
    account: String,
    cents: u64,
}

/// Moves cents between accounts.
#[derive(Command, Clone, Serialize, Deserialize)]
#[command(name = "account.transfer", error = Overdrawn)]
struct Transfer {
    from: String,
    to: String,
    cents: u64,
}

/// Empties an account once the test lets it, unless the account `unless` has cents.
#[derive(Command, Clone, Serialize, Deserialize)]
#[command(name = "account.empty")]
struct Empty {
    account: String,
    unless: String,
}

/// Deposits one cent by another command on the same stream, and then one more.
#[derive(Command, Clone, Serialize, Deserialize)]
#[command(name = "account.deposit-twice", reply = u64)]
struct DepositTwice(String);

/// It is not recorded.
#[derive(Debug, PartialEq, Serialize, Deserialize, DomainError, thiserror::Error)]
#[rejection(transient)]
#[error("the balance is {balance}")]
struct Overdrawn {
    balance: u64,
}

#[derive(Event, Clone, Serialize, Deserialize)]
#[event(name = "account.changed", stream = Account, key = account)]
struct Changed {
    account: String,
    cents: i64,
}

#[derive(Clone, Debug, Default)]
struct Account {
    balance: u64,
}

#[aggregate(name = "account")]
impl Account {
    fn changed(&mut self, event: &Changed) {
        FOLDS.set(FOLDS.get() + 1);
        self.balance = self.balance.checked_add_signed(event.cents).expect("it is covered");
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "page.visit", reply = Vec<u64>)]
struct Visit(String);

#[derive(Event, Clone, Serialize, Deserialize)]
#[event(name = "page.visited", stream = Page, key = page)]
struct Visited {
    page: String,
}

/// The positions of its events.
#[derive(Clone, Debug, Default)]
struct Page(Vec<u64>);

#[aggregate(name = "page")]
impl Page {
    fn visited(&mut self, _event: &Visited, meta: &EventMeta) {
        self.0.push(meta.position.offset.0);
    }
}

/// What the test controls and counts.
#[derive(Clone, Default)]
struct Gate {
    runs: Arc<AtomicU64>,
    /// Notified when `Empty` has read both accounts.
    has_read: Arc<Notify>,
    may_end: Arc<Notify>,
}

struct Bank {
    node: NodeHandle,
    gate: Gate,
}

fn change(account: &str, cents: i64) -> Changed {
    Changed { account: account.to_owned(), cents }
}

fn balance(account: Option<&Account>) -> u64 {
    account.map_or(0, |account| account.balance)
}

#[service]
impl Bank {
    async fn deposit(&self, cmd: Deposit, tx: &mut Tx) -> Answer<u64> {
        self.gate.runs.fetch_add(1, Ordering::Relaxed);
        let account = tx.open::<Account>(&cmd.account).await?;
        Ok(account.emit(change(&cmd.account, cmd.cents as i64))?.balance)
    }

    async fn transfer(&self, cmd: Transfer, tx: &mut Tx) -> Answer<(), Overdrawn> {
        let from = tx.open::<Account>(&cmd.from).await?;
        let to = tx.open::<Account>(&cmd.to).await?;
        let balance = balance(from.state());
        if balance < cmd.cents {
            return Err(Overdrawn { balance }.into());
        }
        from.emit(change(&cmd.from, -(cmd.cents as i64)))?;
        to.emit(change(&cmd.to, cmd.cents as i64))?;
        Ok(())
    }

    async fn empty(&self, cmd: Empty, tx: &mut Tx) -> Answer<()> {
        let account = tx.open::<Account>(&cmd.account).await?;
        let unless = tx.open::<Account>(&cmd.unless).await?;
        if balance(unless.state()) == 0 {
            self.gate.has_read.notify_one();
            self.gate.may_end.notified().await;
            let all = balance(account.state()) as i64;
            account.emit(change(&cmd.account, -all))?;
        }
        Ok(())
    }

    async fn deposit_twice(&self, cmd: DepositTwice, tx: &mut Tx) -> Answer<u64> {
        let account = tx.open::<Account>(&cmd.0).await?;
        let node = self.node.get().expect("it runs");
        let deposit = Deposit { account: cmd.0.clone(), cents: 1 };
        node.send(deposit).key(format!("first of {}", tx.message_id())).await?;
        Ok(account.emit(change(&cmd.0, 1))?.balance)
    }

    async fn visit(&self, cmd: Visit, tx: &mut Tx) -> Answer<Vec<u64>> {
        let page = tx.open::<Page>(&cmd.0).await?;
        Ok(page.emit(Visited { page: cmd.0 })?.into_state().0)
    }
}

fn bank(gate: &Gate) -> Builder {
    let gate = gate.clone();
    Catga::builder().service(|n| Bank { node: n.node_handle(), gate })
}

/// Runs `test` with a node on a simulated disk, whose syncs take 1 to 2 ms.
fn on_simulated_disk(test: impl AsyncFn(Node, Gate)) {
    for seed in 1..=3 {
        catga_testkit::run(seed, async |host| {
            let cluster = TestCluster::on_raft(&host, seed, 1);
            let gate = Gate::default();
            let node = cluster.start_alone(0, bank(&gate)).await.expect("it starts");
            test(node.clone(), gate.clone()).await;
        });
    }
}

async fn deposit(node: &Node, account: &str, cents: u64) -> u64 {
    let deposit = Deposit { account: account.to_owned(), cents };
    node.send(deposit).await.expect("it is deposited")
}

#[test]
fn commands_on_one_stream_run_once_each_and_share_syncs() {
    const EACH: u64 = 20;
    on_simulated_disk(async |node, gate| {
        let start = tokio::time::Instant::now();
        let clients = (0..CLIENTS).map(async |_| {
            let mut balances = Vec::new();
            for _ in 0..EACH {
                balances.push(deposit(&node, "a", 1).await);
            }
            balances
        });
        let mut balances: Vec<_> = join_all(clients).await.into_iter().flatten().collect();
        balances.sort_unstable();
        assert!(balances.into_iter().eq(1..=CLIENTS * EACH), "each has seen all before it");
        assert_eq!(gate.runs.load(Ordering::Relaxed), CLIENTS * EACH, "no command ran again");
        // One after the other, each would wait for a sync of at least 1 ms.
        assert!(
            start.elapsed() < Duration::from_millis(CLIENTS * EACH / 4),
            "{:?}",
            start.elapsed()
        );
    });
}

#[test]
fn transfers_between_busy_accounts_lose_and_double_nothing() {
    on_simulated_disk(async |node, _| {
        let account = |number: u64| format!("account {}", number % 4);
        join_all((0..4).map(async |number| deposit(&node, &account(number), 1000).await)).await;
        let clients = (0..CLIENTS).map(async |client| {
            for step in 0..10 {
                let (from, to) = (account(client + step), account(client / 4 + 2 * step + 1));
                // Some are within one account, which a command then opens twice.
                let sent = node.send(Transfer { from, to, cents: 1 + client % 3 }).await;
                sent.expect("it is covered, and never fails with contention");
            }
        });
        join_all(clients).await;
        let balances = (0..4).map(async |number| deposit(&node, &account(number), 0).await);
        assert_eq!(join_all(balances).await.into_iter().sum::<u64>(), 4000);
    });
}

#[test]
fn answer_waits_for_the_effect_from_which_it_started() {
    on_simulated_disk(async |node, gate| {
        deposit(&node, "a", 10).await;
        let empty = Empty { account: "a".to_owned(), unless: "guard".to_owned() };
        let withdraw = Transfer { from: "a".to_owned(), to: "b".to_owned(), cents: 5 };
        let conflicting = async {
            gate.has_read.notified().await;
            // `Empty` conflicts with this, so that it never counts with the state that the next command sees.
            deposit(&node, "guard", 1).await;
            gate.may_end.notify_one();
            node.send(withdraw.clone()).await
        };
        let (emptied, withdrawn, ()) =
            tokio::join!(node.send(empty), conflicting, tokio::task::yield_now());
        assert_eq!((emptied, withdrawn), (Ok(()), Ok(())), "the account was never empty");
        assert_eq!(deposit(&node, "a", 0).await, 5);
    });
}

#[test]
fn command_that_sends_another_one_on_its_stream_ends() {
    on_simulated_disk(async |node, _| {
        for number in 1..=3 {
            let balance = node.send(DepositTwice("a".to_owned())).await;
            assert_eq!(balance, Ok(2 * number));
        }
    });
}

#[test]
fn command_does_not_wait_for_a_caller_that_no_longer_polls() {
    on_simulated_disk(async |node, _| {
        let visit = || node.send(Visit("home".to_owned()));
        let mut first = Box::pin(visit().into_future());
        let proposed = tokio::time::timeout(Duration::ZERO, &mut first).await;
        assert!(proposed.is_err(), "it waits for a sync");
        let start = tokio::time::Instant::now();
        assert_eq!(visit().await.expect("it is visited").len(), 2);
        assert!(start.elapsed() < Duration::from_secs(1), "{:?}", start.elapsed());
        assert_eq!(first.await.expect("it is visited").len(), 1);
    });
}

#[test]
fn state_has_the_positions_of_its_events() {
    on_simulated_disk(async |node, _| {
        let visit = async |_| node.send(Visit("home".to_owned())).await.expect("it is visited");
        let mut visits = join_all((0..CLIENTS).map(visit)).await;
        visits.sort_by_key(Vec::len);
        for (number, positions) in visits.iter().enumerate() {
            let (own, former) = positions.split_last().expect("its own");
            assert_eq!((*own, former.len()), (0, number), "its own event has no position yet");
            assert!(former.iter().all(|position| *position > 0), "{former:?}");
            assert!(former.is_sorted(), "{former:?}");
        }
    });
}

#[test]
fn a_conflict_does_not_fold_a_long_stream_again() {
    catga_testkit::run(1, async |host| {
        let gate = Gate::default();
        let node = bank(&gate).host(host).start().await.expect("it starts");
        for _ in 0..500 {
            node.send(Deposit { account: "long".into(), cents: 1 }).await.expect("deposited");
        }
        FOLDS.set(0);
        let interfere = async {
            gate.has_read.notified().await;
            node.publish(change("long", 1)).await.expect("published");
            gate.may_end.notify_one();
            gate.has_read.notified().await;
            gate.may_end.notify_one();
        };
        let empty = node.send(Empty { account: "long".into(), unless: "other".into() });
        futures_util::join!(empty, interfere).0.expect("emptied");
        assert!(FOLDS.get() < 10, "{} events were folded", FOLDS.get());
    });
}
