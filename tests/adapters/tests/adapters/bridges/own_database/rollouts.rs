//! Rows that only another release of the program can read.

use std::time::Duration;

use catga::Limits;
use catga::bridges::BrokerMessage;
use catga::prelude::*;

use super::super::ledger::{
    book, is_degraded_by, ledger, numbers, wait_until_counted, wait_until_letters,
};
use super::{Book, Database, IN, Inbox, Transfer, WAIT, books, run};

#[tokio::test]
async fn rows_of_a_new_command_wait_with_their_keys_and_hold_up_no_others() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let start =
        async |inbox| ledger().take(inbox).data_dir(dir.path()).start().await.expect("it starts");
    let former = start(Inbox::new(IN, db.commands()).command::<Transfer>()).await;
    let transfer = |key: &str, number: u64| {
        format!(
            "select catga.send('ledger.transfer', '{key}', json_build_object('number', {number}))"
        )
    };
    // They are more than the inbox holds, and have the keys from 0 to 9.
    db.run(&books(1, 1100)).await;
    db.run(&format!("{}; {}", transfer("1", 5001), transfer("other", 5002))).await;
    assert_eq!(wait_until_counted(&former, 1).await, [5002]);
    db.wait_until("select key from catga.taken", "other").await;
    assert!(former.letters().with_source(IN).all().await.expect("a list").is_empty());
    former.shutdown().await;

    let next = start(db.inbox()).await;
    db.wait_until_taken().await;
    let mut counted = wait_until_counted(&next, 1102).await;
    let of_key: Vec<_> = counted.iter().copied().filter(|number| number % 10 == 1).collect();
    assert!(of_key.is_sorted(), "{of_key:?}");
    counted.sort_unstable();
    assert_eq!(counted, Vec::from_iter((1..=1100).chain([5001, 5002])));
    next.shutdown().await;
}

#[tokio::test]
async fn a_row_that_commits_late_passes_many_pages_of_waiting_rows() {
    let db = Database::start().await;
    let late = db.client().await;
    run(&late, &format!("begin; {}", books(1, 1))).await;
    db.run("select catga.send('new', 'k' || n, '{}') from generate_series(1, 20000) n").await;
    db.run(&books(2, 2)).await;
    let node = ledger().take(db.inbox()).start().await.expect("it starts");
    assert_eq!(wait_until_counted(&node, 1).await, [2]);
    run(&late, "commit").await;
    db.run(&books(3, 3)).await;
    db.wait_until("select key from catga.taken order by key", "1 2 3").await;
    assert_eq!(db.run("select count(*) from catga.commands").await, "20000");
}

#[tokio::test]
async fn a_newer_version_is_reported_until_its_rows_are_gone() {
    let db = Database::start().await;
    let mut limits = Limits::default();
    limits.stall_wait = Duration::from_millis(200);
    let inbox = db.inbox().ignore_others();
    let node = ledger().limits(limits).take(inbox).start().await.expect("it starts");
    db.run("select catga.send('ledger.book', '1', '{}', version => 2)").await;
    db.run("select catga.send('ignored', '2', '{}')").await;
    db.run(&books(1, 2)).await;
    let report = "cannot read `ledger.book` in version 2";
    WAIT.until("the health names the rows", || is_degraded_by(&node, report)).await;
    db.wait_until("select key from catga.commands", "1 1").await;
    assert_eq!(numbers(&node).await, [2]);
    assert!(node.letters().with_source(IN).all().await.expect("a list").is_empty());
    db.run("delete from catga.commands where version = 2").await;
    WAIT.until("the finding has ended", || !is_degraded_by(&node, report)).await;
}

#[tokio::test]
async fn an_inbox_with_a_map_gets_all_rows() {
    let db = Database::start().await;
    let map =
        |row: &BrokerMessage| Ok((row.attribute("type") == Some("mine")).then(|| book("a", 7)));
    let inbox = Inbox::new(IN, db.commands()).command::<Transfer>().map::<Book>(map);
    let node = ledger().take(inbox).start().await.expect("it starts");
    db.run("select catga.send('mine', null, '{}', version => 9)").await;
    db.run("select catga.send('new', null, '{}')").await;
    assert_eq!(wait_until_counted(&node, 1).await, [7]);
    wait_until_letters(&node, IN, 1).await;
}
