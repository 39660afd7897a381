//! The depth and the age of the table in the status of its inbox.

use std::time::Duration;

use catga::admin::Pausable;
use catga::prelude::*;
use catga::status::SubscriberStatus;
use catga::tools::{Which, restore};
use catga::{Builder, Limits};

use super::super::ledger::ledger;
use super::{Database, IN, WAIT, books};

const HOUR: Duration = Duration::from_hours(1);

/// Makes the row with the lowest number an hour old, by the time in its id.
const AGE_FIRST_ROW: &str = "update catga.commands
    set id = (lpad(to_hex((extract(epoch from now()) * 1000)::bigint - 3600001), 12, '0') || substr(id::text, 14))::uuid
    where n = (select min(n) from catga.commands)";

/// A node that counts the rows often.
fn counting(db: &Database) -> Builder {
    let mut limits = Limits::default();
    limits.stall_wait = Duration::from_millis(200);
    ledger().limits(limits).take(db.inbox())
}

fn status(node: &Node) -> SubscriberStatus {
    node.subscribers().into_iter().find(|status| status.name == IN).expect("the inbox")
}

async fn wait_until_behind(node: &Node, rows: u64) {
    WAIT.until(&format!("{rows} rows wait"), || status(node).behind == rows).await;
}

#[tokio::test]
async fn a_paused_inbox_shows_all_its_rows_and_the_age_of_the_oldest() {
    let db = Database::start().await;
    let node = counting(&db).start().await.expect("it starts");
    node.pauses().pause(Pausable::Subscriber, IN, "ann", "").await.expect("paused");
    db.run(&books(1, 5999)).await;
    db.run("select catga.send('ledger.book', null, '{}', after => '1 day')").await;
    db.run("insert into catga.commands (name, body, inbox) values ('ledger.book', '{}', 'other')")
        .await;
    wait_until_behind(&node, 6000).await;
    assert!(status(&node).backlog_age.expect("an age") < HOUR / 4);

    db.run(AGE_FIRST_ROW).await;
    WAIT.until("the row is an hour old", || status(&node).backlog_age >= Some(HOUR)).await;
    assert!(status(&node).backlog_age < Some(2 * HOUR));
}

#[tokio::test]
async fn a_held_inbox_shows_its_rows_until_it_has_taken_them() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let backups = dir.path().join("backups");
    let start = async |name| {
        counting(&db).name(name).data_dir(dir.path().join(name)).start().await.expect("it starts")
    };
    let node = start("first").await;
    db.run(&books(1, 1)).await;
    db.wait_until_taken().await;
    node.backup(&backups).await.expect("a backup");
    node.shutdown().await;

    db.run(&books(2, 8)).await;
    restore(&backups, Which::Latest, dir.path().join("second"), "second").await.expect("restored");
    let node = start("second").await;
    wait_until_behind(&node, 7).await;
    assert!(status(&node).backlog_age.is_some());

    node.resume_restored().await.expect("resumed");
    wait_until_behind(&node, 0).await;
    assert_eq!(status(&node).backlog_age, None);
    node.shutdown().await;
}

#[tokio::test]
async fn a_node_with_held_jobs_counts_the_rows_and_takes_none() {
    if std::env::var_os("CATGA_HOLD_JOBS").is_none() {
        let mut test = std::process::Command::new(std::env::current_exe().expect("this program"));
        test.arg("a_node_with_held_jobs_counts_the_rows").env("CATGA_HOLD_JOBS", "true");
        return assert!(test.status().expect("it runs").success());
    }
    let db = Database::start().await;
    let node = counting(&db).start().await.expect("it starts");
    db.run(&books(1, 3)).await;
    wait_until_behind(&node, 3).await;
    db.run(&books(4, 5)).await;
    wait_until_behind(&node, 5).await;
    assert_eq!(db.run("select count(*) from catga.inboxes").await, "0");
    node.shutdown().await;
}

#[tokio::test]
async fn rows_of_the_first_schema_are_counted_and_have_no_age() {
    let db = Database::without_schema();
    db.run(include_str!("../../../../../golden/own-database/database.sql")).await;
    db.run("select catga.send('unknown', null, '{}') from generate_series(1, 30)").await;
    let node = counting(&db).start().await.expect("it starts");
    wait_until_behind(&node, 30).await;
    assert_eq!(status(&node).backlog_age, None);
}
