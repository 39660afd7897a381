use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::tools::{Which, restore};
use catga_testkit::SkippingHost;

use super::super::ledger::{Book, is_degraded_by, ledger, numbers, wait_until_letters};
use super::{Database, IN, Inbox, WAIT, books};

const DAY: Duration = Duration::from_hours(24);

#[tokio::test]
async fn the_first_schema_works_as_it_is_and_after_the_present_one_is_applied() {
    let db = Database::without_schema();
    db.run(include_str!("../../../../../golden/own-database/database.sql")).await;
    let node = ledger().take(db.inbox()).start().await.expect("it starts");
    db.wait_until_taken().await;
    db.run(&format!("{} {}", catga::Postgres::COMMANDS_SQL, books(2, 2))).await;
    db.wait_until_taken().await;
    assert_eq!(numbers(&node).await, [1, 2]);
    assert_eq!(db.run("select catga.undo('done'); select catga.once('barred')").await, "t f");
}

#[tokio::test]
async fn a_restored_journal_gets_the_rows_that_its_backup_lacks_once_it_is_resumed() {
    let (db, dir) = (Database::start().await, tempfile::tempdir().expect("a directory"));
    let backups = dir.path().join("backups");
    let start = async |name| {
        ledger()
            .name(name)
            .take(db.inbox())
            .data_dir(dir.path().join(name))
            .start()
            .await
            .expect("it starts")
    };
    let node = start("first").await;
    db.run(&books(1, 1)).await;
    db.wait_until_taken().await;
    node.backup(&backups).await.expect("a backup");
    db.run(&books(11, 11)).await;
    db.wait_until_taken().await;
    node.shutdown().await;
    db.run(&books(21, 21)).await;
    // The second restore also lacks what the first has taken.
    for (name, waiting) in [("second", "1"), ("third", "0")] {
        restore(&backups, Which::Latest, dir.path().join(name), name).await.expect("restored");
        let node = start(name).await;
        WAIT.until("the inbox waits", || is_degraded_by(&node, "wait until `resume`")).await;
        assert_eq!(db.run("select count(*) from catga.commands").await, waiting);
        node.resume_restored().await.expect("resumed");
        let journal = node.position().incarnation.cast_signed();
        db.wait_until(
            &format!("select n from catga.taken where journal = {journal} order by n"),
            "2 3",
        )
        .await;
        assert_eq!(numbers(&node).await, [1, 11, 21]);
        node.shutdown().await;
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "sleep")]
struct Sleep {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "plan")]
struct Plan {}

struct Sleeper;

#[service]
impl Sleeper {
    async fn sleep(&self, _cmd: Sleep, saga: &Saga) -> Answer<()> {
        saga.sleep(300 * DAY).await;
        Ok(())
    }

    async fn plan(&self, _cmd: Plan, tx: &mut Tx) -> Answer<()> {
        tx.send(Sleep {}).after(300 * DAY);
        Ok(())
    }
}

fn cleaning(db: &Database) -> Inbox {
    Inbox::new(IN, db.commands().clean_steps()).command::<Book>()
}

#[tokio::test]
async fn cleaning_keeps_the_steps_that_open_work_may_need() {
    let db = Database::start().await;
    let send = |name| format!("select catga.send('{name}', null, '{{}}')");
    let other_application =
        "insert into catga.inboxes values ('other', false, 7, 7, now() - interval '50 days')";
    for (open, kept) in [
        ("select 1", "29"),
        (&send("sleep"), "29 60"),
        (&send("plan"), "29 60"),
        (&send("ledger.book"), "29 60"),
        (other_application, "29 60"),
    ] {
        let (host, dir) = (SkippingHost::current(), tempfile::tempdir().expect("a directory"));
        let start = async || {
            let builder = ledger()
                .service(|_| Sleeper)
                .take(cleaning(&db).command::<Sleep>().command::<Plan>());
            builder
                .host(Arc::new(host.clone()))
                .data_dir(dir.path())
                .start()
                .await
                .expect("it starts")
        };
        db.run(&format!("truncate catga.steps, catga.taken, catga.inboxes; {}", books(1, 2))).await;
        let node = start().await;
        db.wait_until_taken().await;
        db.run(open).await;
        db.wait_until_taken().await;
        // The body of that row lacks the fields of its command.
        wait_until_letters(&node, IN, open.contains("ledger.book").into()).await;
        node.shutdown().await;
        host.skip(50 * DAY);
        db.run(
            "insert into catga.steps select days, 'done', now() - days * interval '1 day'
             from (values (29), (60) union all select generate_series(90, 3000)) ages (days);
             update catga.taken set at = now() - interval '1 day' * case key when '1' then 7 else 9 end",
        )
        .await;
        let node = start().await;
        // The rows have lost their times, so the database seems to have gone back.
        node.resume_restored().await.expect("resumed");
        db.wait_until("select count(*) from catga.taken", "1").await;
        assert_eq!(db.run("select key from catga.steps order by key").await, kept, "{open}");
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cleaning_keeps_all_steps_by_default_and_beside_a_journal_without_an_inbox() {
    let db = Database::start().await;
    let servers = catga::Servers::from(catga::Postgres::new(db.server.url())).app("billing");
    let servers = servers.listen_for_peers((std::net::Ipv4Addr::LOCALHOST, 0));
    let billing = ledger().servers(servers).start().await.expect("it starts");
    billing.shutdown().await;
    db.run("insert into catga.steps values ('old', 'done', now() - interval '90 days')").await;

    let dir = tempfile::tempdir().expect("a directory");
    for (change, inbox, kept) in [
        ("select 1", cleaning(&db), "old"),
        (
            "drop schema catga_billing cascade",
            Inbox::new(IN, db.commands()).command::<Book>(),
            "old",
        ),
        ("select 1", cleaning(&db), ""),
    ] {
        db.run(change).await;
        // A cleaning ends with this table.
        db.run(
            "insert into catga.taken (n, id, name, body, sent_in, taken_by, origin, journal, journal_offset, at)
             values (1, gen_random_uuid(), 'a', '', '1', 'in', 1, 1, 1, now() - interval '9 days')",
        )
        .await;
        let node = ledger().take(inbox).data_dir(dir.path()).start().await.expect("it starts");
        db.wait_until("select count(*) from catga.taken", "0").await;
        assert_eq!(db.run("select key from catga.steps").await, kept);
        node.shutdown().await;
    }
}

#[tokio::test]
async fn an_open_send_keeps_no_older_steps_in_a_journal_without_events() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let start = async || {
        let inbox = Inbox::new(IN, db.commands().clean_steps()).command::<Plan>();
        let builder = Catga::builder().service(|_| Sleeper).take(inbox);
        builder.data_dir(dir.path()).start().await.expect("it starts")
    };
    let node = start().await;
    db.run("select catga.send('plan', null, '{}')").await;
    db.wait_until_taken().await;
    node.shutdown().await;
    db.run(
        "insert into catga.steps select days, 'done', now() - days * interval '1 day'
         from (values (29), (31)) ages (days)",
    )
    .await;
    let node = start().await;
    db.wait_until("select key from catga.steps", "29").await;
    node.shutdown().await;
}
