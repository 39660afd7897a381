//! Rows with a tenant, a delay, a name or a limit of concurrency.

use std::sync::Arc;
use std::time::Duration;

use catga::admin::Pausable;
use catga::bridges::{BrokerMessage, CommandRow, MemoryBroker, Queue};
use catga::prelude::*;
use catga::tools::{Which, restore};
use catga_testkit::SkippingHost;
use futures_util::StreamExt;

use super::super::ledger::{book, ledger, numbers, wait_until_counted, wait_until_letters};
use super::{Book, Database, IN, Inbox, Postgres, Transfer, WAIT, books, run};

const FIRST_SCHEMA: &str = include_str!("../../../../../golden/own-database/database.sql");
const SCHEMA_WITHOUT_TENANTS: &str =
    include_str!("../../../../../golden/own-database-options/database.sql");
const HOUR: Duration = Duration::from_hours(1);

/// The statement that books `number` with `key`, which is a literal, and with `options`.
fn book_with(number: u64, key: &str, options: &str) -> String {
    format!(
        "select catga.send('ledger.book', {key}, json_build_object('account', 'a', 'number', {number}), {options});"
    )
}

/// The number that the waiting send `name` will book.
async fn number_of_send(node: &Node, name: &str) -> u64 {
    let send = node.sends().get(name).await.expect("it waits");
    send.payload.expect("a payload")["number"].as_u64().expect("a number")
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "forget")]
struct Forget {
    number: u64,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "export")]
struct Export {}

struct Desk;

#[service]
impl Desk {
    async fn forget(&self, cmd: Forget, tx: &mut Tx) -> Answer<()> {
        tx.unsend(&("50%", cmd.number));
        Ok(())
    }

    async fn export(&self, _cmd: Export, saga: &Saga) -> Answer<()> {
        saga.sleep(24 * HOUR).await;
        Ok(())
    }
}

#[tokio::test]
async fn a_delay_counts_from_the_row_and_holds_up_no_later_row_of_its_key() {
    let db = Database::start().await;
    db.run(&book_with(1, "'k'", "after => interval '1 hour'")).await;
    db.run(&book_with(2, "'k'", "after => interval '3 hours', named => 'late'")).await;
    db.run(&book_with(3, "'k'", "after => null")).await;

    // The rows have waited in the table for two hours.
    let host = SkippingHost::current();
    host.skip(2 * HOUR);
    let node = ledger().host(Arc::new(host)).take(db.inbox()).start().await.expect("it starts");
    db.wait_until_taken().await;
    let mut counted = wait_until_counted(&node, 2).await;
    counted.sort_unstable();
    assert_eq!(counted, [1, 3]);

    let due = node.sends().get("late").await.expect("it waits").due.expect("a time");
    let now_ms: u64 =
        db.run("select (extract(epoch from now()) * 1000)::bigint").await.parse().expect("a time");
    assert!(due.as_millis().abs_diff(now_ms + 3 * 3_600_000) < 120_000, "{due}");
}

#[tokio::test]
async fn the_last_row_of_a_name_replaces_the_others_and_a_handler_can_remove_it() {
    let db = Database::start().await;
    let inbox = db.inbox().command::<Forget>();
    let node = ledger().service(|_| Desk).take(inbox).start().await.expect("it starts");
    db.run(&book_with(1, "'k'", "after => '1 day', named => '50%/7'")).await;
    db.wait_until_taken().await;
    assert_eq!(number_of_send(&node, "50%25/7").await, 1);
    db.run(r#"select catga.send('forget', 'k', '{"number": 7}')"#).await;
    db.wait_until_taken().await;
    assert!(node.sends().list("", 10).await.expect("a list").items.is_empty());

    // The first row of the name waits behind a failing row of its key. The second has another key.
    db.run(r#"select catga.send('ledger.book', 'slow', '{"account": "a", "number": 9, "note": "busy"}')"#).await;
    db.run(&book_with(2, "'slow'", "after => '1 day', named => 'remind'")).await;
    db.run(&book_with(3, "'other'", "after => '1 day', named => 'remind'")).await;
    db.run(&books(4, 4)).await;
    assert_eq!(wait_until_counted(&node, 1).await, [4]);
    WAIT.until("the failing row is skipped", || node.skip_event(IN)).await;
    db.wait_until_taken().await;
    assert_eq!(number_of_send(&node, "remind").await, 3);
}

#[tokio::test]
async fn a_limit_holds_back_the_sagas_of_its_key() {
    let db = Database::start().await;
    let inbox = Inbox::new(IN, db.commands()).command::<Export>();
    let node = Catga::builder().service(|_| Desk).take(inbox).start().await.expect("it starts");
    let export = |customer: &str, count: u32| {
        format!(
            "select catga.send('export', '{customer}' || n, '{{}}', concurrency => 2, concurrency_key => '{customer}')
             from generate_series(1, {count}) n"
        )
    };
    let waiting = async || node.sends().list("", 10).await.expect("a list").items.len();
    db.run(&export("ann", 5)).await;
    db.wait_until_taken().await;
    db.run(&export("bob", 1)).await;
    let has_begun = async || node.saga::<Export>("bob1").status().await.is_ok();
    WAIT.until_async("the other key has begun", has_begun).await;
    WAIT.until_async("two of the five have begun", async || waiting().await <= 3).await;
    assert_eq!(waiting().await, 3);
}

#[tokio::test]
async fn invalid_options_fail_the_transaction_and_name_their_cause() {
    let db = Database::start().await;
    let client = db.client().await;
    for (options, cause) in [
        ("after => '-1 second'", "`after` is negative"),
        ("after => '101 years'", "`after` is more than 100 years"),
        ("named => ''", "`named` must have 1 to 512 bytes"),
        ("named => repeat('%', 171)", "`named` must have 1 to 512 bytes"),
        ("concurrency => 0, concurrency_key => 'ann'", "so it would never run"),
        ("concurrency => 1, concurrency_key => repeat('a', 513)", "`concurrency_key` must have"),
        ("concurrency => 1", "need each other"),
        ("concurrency_key => 'ann'", "need each other"),
        ("tenant => ''", "not blank"),
        ("tenant => ' '", "not blank"),
        ("tenant => repeat('a', 256)", "`tenant` must be 1 to 255 bytes"),
        ("named => 'a', inbox => 'none'", "there is no inbox"),
    ] {
        let sent = client.batch_execute(&book_with(1, "null", options)).await;
        assert!(format!("{sent:?}").contains(cause), "{options}: {sent:?}");
    }
    assert_eq!(db.run("select count(*) from catga.commands").await, "0");
}

#[tokio::test]
async fn no_call_is_ambiguous_once_the_first_schema_is_replaced() {
    let db = Database::without_schema();
    db.run(FIRST_SCHEMA).await;
    db.run("delete from catga.commands").await;
    db.run(Postgres::COMMANDS_SQL).await;
    let client = db.client().await;
    for name in ["", "::text", "::varchar"] {
        for body in ["", "::text", "::varchar", "::bytea", "::json", "::jsonb"] {
            for options in ["", ", version => 1", ", named => 'n'"] {
                let sql = format!(
                    r#"select catga.send('a'{name}, 'k'{name}, '{{"n":1}}'{body}{options})"#
                );
                run(&client, &sql).await;
            }
        }
    }
    let sql = "select catga.send($1, $2, $3, after => make_interval(secs => $4), named => $5)";
    client.execute(sql, &[&"a", &"k", &r#"{"n":1}"#, &1.5_f64, &"n"]).await.expect("sent");
    assert_eq!(db.run("select sum((body::json->>'n')::int) from catga.commands").await, "55");
}

#[tokio::test]
async fn no_call_is_ambiguous_once_the_schema_without_tenants_is_replaced() {
    let db = Database::without_schema();
    db.run(SCHEMA_WITHOUT_TENANTS).await;
    db.run(Postgres::COMMANDS_SQL).await;
    let client = db.client().await;
    for name in ["", "::text", "::varchar"] {
        for key in ["", "::text", "::varchar"] {
            for body in ["", "::text", "::varchar", "::bytea", "::json", "::jsonb"] {
                for options in ["", ", named => 'n'", ", tenant => 'north'"] {
                    let arguments = format!("'a'{name}, 'k'{key}, '1'{body}{options}");
                    run(&client, &format!("select catga.send({arguments})")).await;
                }
            }
        }
    }
    let sql = "select catga.send($1, $2, $3, tenant => $4)";
    client.execute(sql, &[&"a", &"k", &"1", &"north"]).await.expect("sent");
    assert_eq!(db.run("select count(*) from catga.commands where inbox ~ 'north'").await, "55");
}

#[tokio::test]
async fn the_tenant_of_a_row_comes_before_that_of_its_inbox_and_makes_no_send() {
    let db = Database::start().await;
    let inbox = db.inbox().tenant(|_| Ok("south".to_owned()));
    let node = ledger().separate_tenants().take(inbox).start().await.expect("it starts");
    // As a send, the command would wait.
    node.pauses().pause(Pausable::Sends, "ledger.book", "ann", "").await.expect("paused");
    db.run(&book_with(1, "'k'", "tenant => 'north'")).await;
    db.run(&book_with(2, "'k'", "tenant => null")).await;

    let letters = wait_until_letters(&node, IN, 1).await;
    assert!(letters[0].error.contains("belongs to another tenant"), "{letters:?}");
    assert_eq!(numbers(&node).await, [1]);
    let sent = db.commands().sent::<Book>().await.expect("the rows");
    assert_eq!(sent[0].tenant.as_deref(), Some("north"));
}

#[tokio::test]
async fn a_row_with_a_tenant_is_a_dead_letter_until_the_program_has_tenants() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let node = ledger().take(db.inbox()).data_dir(dir.path()).start().await.expect("it starts");
    db.run(&book_with(1, "'k'", "tenant => 'north', after => '0 seconds'")).await;
    let letter = wait_until_letters(&node, IN, 1).await.remove(0);
    assert!(letter.error.contains("`.separate_tenants()`"), "{letter:?}");
    db.wait_until_taken().await;
    node.shutdown().await;

    let builder = ledger().separate_tenants().take(db.inbox());
    let node = builder.data_dir(dir.path()).start().await.expect("it starts");
    node.letters().retry(&letter.id).await.expect("requested");
    assert_eq!(wait_until_counted(&node, 1).await, [1]);
    node.shutdown().await;
}

#[tokio::test]
async fn a_plain_consumer_leaves_a_row_with_options_and_the_later_rows_of_its_key() {
    let db = Database::start().await;
    db.run(&books(1, 1)).await;
    db.run(&book_with(5, "'1'", "named => 'n'")).await;
    db.run(&book_with(6, "null", "concurrency => 1, concurrency_key => 'k'")).await;
    db.run(&books(11, 12)).await;

    let rows = db.commands().consume().await.expect("connected");
    let read =
        rows.take(2).map(|row| row.expect("a row").message.json::<Book>().expect("JSON").number);
    assert_eq!(read.collect::<Vec<_>>().await, [1, 12]);
}

#[tokio::test]
async fn a_running_inbox_takes_options_as_soon_as_the_schema_is_applied() {
    let db = Database::without_schema();
    db.run(FIRST_SCHEMA).await;
    let node = ledger().take(db.inbox()).start().await.expect("it starts");
    db.wait_until_taken().await;
    let delayed = book_with(2, "'k'", &format!("after => '1 day', named => 'n', inbox => '{IN}'"));
    db.run(&format!("{} {delayed}", Postgres::COMMANDS_SQL)).await;
    db.wait_until_taken().await;
    assert_eq!(number_of_send(&node, "n").await, 2);
    assert_eq!(numbers(&node).await, [1]);
}

#[tokio::test]
async fn the_first_rows_with_options_stay_readable() {
    let db = Database::without_schema();
    db.run(SCHEMA_WITHOUT_TENANTS).await;
    let node = ledger().take(db.inbox()).start().await.expect("it starts");
    db.wait_until_taken().await;
    assert_eq!(wait_until_counted(&node, 1).await, [2]);
    let due = node.sends().get("remind/1").await.expect("it waits").due.expect("a time");
    assert!(due > Timestamp::from_millis(4_891_000_000_000), "{due}");
}

#[tokio::test]
async fn a_dead_letter_keeps_its_options() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let start =
        async |inbox| ledger().take(inbox).data_dir(dir.path()).start().await.expect("it starts");
    let broken = |_: &BrokerMessage| Err("it has a bug".into());
    let node = start(Inbox::new(IN, db.commands()).map::<Book>(broken)).await;
    db.run(&book_with(1, "'k'", "after => '1 day', named => 'n'")).await;
    db.run(&book_with(2, "'k'", "after => null")).await;
    wait_until_letters(&node, IN, 2).await;
    db.wait_until_taken().await;
    node.shutdown().await;

    let node = start(db.inbox()).await;
    for letter in wait_until_letters(&node, IN, 2).await {
        node.letters().retry(&letter.id).await.expect("requested");
    }
    wait_until_letters(&node, IN, 0).await;
    assert_eq!(number_of_send(&node, "n").await, 1);
    assert_eq!(numbers(&node).await, [2]);
    node.shutdown().await;
}

#[tokio::test]
async fn a_restored_journal_gets_a_row_again_with_its_options() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let backups = dir.path().join("backups");
    let start = async |name| {
        let builder = ledger().name(name).take(db.inbox());
        builder.data_dir(dir.path().join(name)).start().await.expect("it starts")
    };
    let node = start("first").await;
    db.run(&books(1, 1)).await;
    db.wait_until_taken().await;
    node.backup(&backups).await.expect("a backup");
    db.run(&book_with(2, "null", "after => '1 day', named => 'n'")).await;
    db.wait_until_taken().await;
    node.shutdown().await;

    restore(&backups, Which::Latest, dir.path().join("second"), "second").await.expect("restored");
    let node = start("second").await;
    node.resume_restored().await.expect("resumed");
    WAIT.until_async("the send is back", async || node.sends().get("n").await.is_ok()).await;
    assert_eq!(numbers(&node).await, [1]);
    node.shutdown().await;
}

#[tokio::test]
async fn the_message_of_a_broker_has_no_options() {
    let queue = MemoryBroker::new().queue(IN);
    let mut message = BrokerMessage::default();
    message.id = Some("1".to_owned());
    message.set_json(&book("a", 1)).expect("JSON");
    message
        .attributes
        .insert(CommandRow::OPTIONS.to_owned(), r#"{"sentMs":0,"named":"n"}"#.to_owned());
    let inbox = Inbox::new(IN, queue.clone()).command::<Book>();
    let node = ledger().take(inbox).start().await.expect("it starts");
    // As a send, the command would wait.
    node.pauses().pause(Pausable::Sends, "ledger.book", "ann", "").await.expect("paused");
    queue.push(message);
    assert_eq!(wait_until_counted(&node, 1).await, [1]);
}

#[tokio::test]
async fn a_test_reads_the_committed_rows_without_a_node_and_after_a_node_has_taken_them() {
    let db = Database::start().await;
    db.run(&format!("begin; {}; rollback", books(9, 9))).await;
    db.run(&books(1, 1)).await;
    db.run(r#"select catga.send('ledger.transfer', null, '{"number": 3}')"#).await;
    let options =
        "after => '90 minutes', named => 'remind/2', concurrency => 3, concurrency_key => 'ann'";
    db.run(&book_with(2, "null", options)).await;

    let check = async || {
        let sent = db.commands().sent::<Book>().await.expect("the rows");
        let [plain, delayed] = &sent[..] else { panic!("{sent:?}") };
        assert_eq!((plain.command.number, plain.key.as_deref(), plain.after), (1, Some("1"), None));
        assert_eq!(delayed.after, Some(Duration::from_mins(90)));
        assert_eq!(delayed.named.as_deref(), Some("remind/2"));
        assert_eq!(delayed.concurrency, Some(("ann".to_owned(), 3)));
    };
    check().await;
    let _node = ledger().take(db.inbox()).start().await.expect("it starts");
    db.wait_until_taken().await;
    check().await;

    db.run("select catga.send('ledger.transfer', null, '{}')").await;
    let unreadable = db.commands().sent::<Transfer>().await.expect_err("it lacks a field");
    assert!(unreadable.to_string().contains("missing field `number`"), "{unreadable}");
}
