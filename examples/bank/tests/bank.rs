//! The rules of the bank, and a walk through its history.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use bank::{
    Account, Balance, Bank, CloseAccount, CloseMonth, Closed, Deposit, Deposited, GetAccounts,
    GetStatement, InterestPaid, OpenAccount, Opened, PayInterest, Received, Rejection, Sent,
    Statements, Transfer, monthly_interest, readers,
};
use catga::history::At;
use catga::prelude::*;
use catga::tools::{Rebuild, Which, check_without_ended, restore};
use catga::{FaultCode, RootKeys};
use catga_servers::Example;
use catga_testkit::{Golden, encrypted, run, time};

const KEY: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

#[test]
fn recorded_events_stay_readable() {
    Golden::in_dir("tests/events")
        .sample(Opened { account: 1, customer: 17, owner: encrypted(&17, &"Ann".to_owned()) })
        .sample(Deposited { account: 1, cents: 10_000 })
        .sample(Sent { account: 1, to: 2, cents: 2_500 })
        .sample(Received { account: 2, from: 1, cents: 2_500 })
        .sample(InterestPaid { account: 1, month: "2026-11".into(), cents: 12 })
        .sample(Closed { account: 1 })
        .aggregate::<Account>()
        .table::<Statements>()
        .check();
}

async fn start(dir: &Path) -> catga::Result<Node> {
    let builder = Catga::builder().personal_data(RootKeys::parse(KEY)?).data_dir(dir);
    Ok(builder.service(|n| Bank { statements: n.table() }).start().await?)
}

async fn accounts(node: &Node, customer: u32) -> Result<Vec<Balance>, Box<dyn Error>> {
    Ok(node.ask(GetAccounts { customer }).await?)
}

#[tokio::test]
async fn a_bank_keeps_its_history_and_forgets_a_customer() -> Result<(), Box<dyn Error>> {
    let temp = tempfile::tempdir()?;
    let data = temp.path().join("data");
    let backups = temp.path().join("backups");
    let node = start(&data).await?;
    for (account, customer, name) in [(1, 17, "Ann"), (2, 18, "Bob")] {
        node.send(OpenAccount { account, customer, name: name.into() }).await?;
    }
    let again = node.send(OpenAccount { account: 1, customer: 18, name: "Bob".into() }).await;
    assert_eq!(again, Err(Failure::Domain(Rejection::Exists(1))));
    node.send(Deposit { account: 1, cents: 1_000_000 }).await?;
    node.send(Transfer { from: 1, to: 2, cents: 400_000 }).await?;
    let too_much = node.send(Transfer { from: 1, to: 2, cents: 600_001 }).await;
    assert_eq!(too_much, Err(Failure::Domain(Rejection::NotCovered(600_000))));
    node.send(PayInterest { account: 1, month: "2026-11".into() }).await?;
    let lines = node.ask(GetStatement { account: 1 }).await?;
    let lines: Vec<_> = lines.iter().map(|line| (line.cents, &*line.text)).collect();
    let expected =
        [(1_000, "interest of 2026-11"), (-400_000, "to account 2"), (1_000_000, "deposit")];
    assert_eq!(lines, expected);

    let past = node.state::<Account>(&1).at(At::Version(2)).await?;
    assert_eq!(past.state.cents, 1_000_000, "before the transfer");
    node.backup(&*backups).await?;
    let ann = accounts(&node, 17).await?.remove(0);
    assert_eq!(
        (ann.cents, node.people().decrypt(&ann.owner).await?),
        (601_000, Some("Ann".into()))
    );
    node.people().erase(&17, "a letter").await?;
    node.backup(&*backups).await?;
    node.shutdown().await;

    let restored = temp.path().join("restored");
    restore(&backups, Which::Number(1), &restored, "node1").await?;
    let node = start(&restored).await?;
    let known = accounts(&node, 17).await?;
    assert!(known.iter().eq([&ann]), "everything is there but the name: {known:?}");
    assert_eq!(node.people().decrypt(&ann.owner).await?, None);
    let bob = accounts(&node, 18).await?.remove(0);
    assert_eq!(node.people().decrypt(&bob.owner).await?.as_deref(), Some("Bob"));
    node.shutdown().await;
    Ok(())
}

#[test]
fn each_account_gets_the_interest_of_each_month_once() -> Result<(), Box<dyn Error>> {
    run(1, async |host| {
        host.set_wall(time("2026-11-30T23:57:00Z"));
        let builder = Catga::builder().host(host.clone()).personal_data(RootKeys::parse(KEY)?);
        let builder = builder.service(|n| Bank { statements: n.table() });
        let node = builder.schedule_with(monthly_interest()).start().await?;
        // More accounts than one transaction takes.
        for account in 0..102 {
            node.send(OpenAccount { account, customer: 17, name: "Ann".into() }).await?;
            node.send(Deposit { account, cents: 6_000 }).await?;
        }
        let balances_later = async || {
            host.advance(Duration::from_mins(2)).await;
            let accounts = accounts(&node, 17).await.expect("the accounts");
            accounts.iter().map(|account| account.cents).collect::<Vec<_>>()
        };
        assert_eq!(balances_later().await, [6_000; 102], "before midnight");
        assert_eq!(balances_later().await, [6_010; 102], "after midnight");
        host.set_wall(time("2027-02-10T12:00:00Z"));
        assert_eq!(balances_later().await, [6_030; 102], "two months were missed");
        for month in ["2026-11", "2026-10"] {
            node.send(CloseMonth { month: month.into(), from: 0 }).await?;
        }
        assert_eq!(balances_later().await, [6_040; 102], "only October was open");
        let months = node.state::<Account>(&101).at(At::Version(6)).await?.state.interest_months;
        assert_eq!(Vec::from_iter(months), ["2026-10", "2026-11", "2026-12", "2027-01"]);
        Ok(())
    })
}

/// Counts what closed accounts have done too.
#[derive(Default, Serialize, Deserialize)]
struct Turnover(i64);

#[projection(name = "turnover")]
impl Turnover {
    fn deposited(&mut self, event: &Deposited) {
        self.0 += event.cents;
    }
}

/// Keeps the transfers of closed accounts.
struct Payments;

impl catga::TableProjection for Payments {
    const NAME: &str = "payments";
    const VERSION: u32 = 1;
    const SCHEMA: &str = "create table payments (account integer, cents integer);";
    const EVENTS: &[&str] = &["account.sent"];

    fn fold(event: &catga::RecordedEvent) -> Result<Rows, catga::FoldError> {
        let Sent { account, cents, .. } = event.decode()?;
        Ok(rows!("insert into payments values ($1, $2)", account, cents))
    }
}

#[tokio::test]
async fn a_closed_account_takes_no_money_and_a_rebuild_does_not_miss_it()
-> Result<(), Box<dyn Error>> {
    let data = tempfile::tempdir()?;
    let node = start(data.path()).await?;
    let open = |account| node.send(OpenAccount { account, customer: 17, name: "Ann".into() });
    open(1).await?;
    open(2).await?;
    node.send(Deposit { account: 1, cents: 500 }).await?;
    assert_eq!(node.send(CloseAccount { account: 1 }).await, Err(Rejection::NotEmpty(500).into()));
    node.send(Transfer { from: 1, to: 2, cents: 500 }).await?;
    node.send(CloseAccount { account: 1 }).await?;
    let back = node.send(Transfer { from: 2, to: 1, cents: 1 }).await;
    assert_eq!(back, Err(Rejection::Closed(1).into()));
    let again = open(1).await.expect_err("the number is not used again");
    assert_eq!(again.fault().map(Fault::code), Some(FaultCode::StreamEnded));
    assert_eq!(accounts(&node, 17).await?.len(), 1);
    node.shutdown().await;

    let readers = readers().projection::<Turnover>().table::<Payments>();
    let views = check_without_ended(data.path(), None, &readers)?;
    let views: Vec<_> = views.into_iter().map(|view| (view.name, view.rebuild)).collect();
    let differs = Rebuild::Differs;
    assert_eq!(
        views,
        [("statements", Rebuild::Same), ("turnover", differs.clone()), ("payments", differs)]
    );
    Ok(())
}

#[test]
fn the_program_becomes_ready_with_a_file_of_keys() {
    let dir = tempfile::tempdir().expect("a directory");
    let keys = dir.path().join("people.keys");
    std::fs::write(&keys, KEY).expect("written");
    let keys = format!("PEOPLE_KEYS={}", keys.display());
    Example::start(&[&keys, env!("CARGO_BIN_EXE_bank")]).expect("it starts");
}
