//! What the rows that an inbox has taken keep of personal data.

use catga::prelude::*;
use catga::tools::{Which, restore};
use catga::{Personal, RootKeys};

use super::super::ledger::{is_degraded_by, ledger, wait_until_counted, wait_until_letters};
use super::{Database, IN, WAIT, books};

#[derive(Command, Debug, Serialize, Deserialize)]
#[command(name = "guest.greet")]
struct Greet {
    name: String,
    guest: u64,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "guest.greeted", stream = Guest, key = guest)]
struct Greeted {
    guest: u64,
    name: Personal<String>,
}

#[derive(Clone, Default)]
struct Guest;

#[aggregate(name = "guest")]
impl Guest {
    fn greeted(&mut self, _event: &Greeted) {}
}

struct Hotel;

#[service]
impl Hotel {
    async fn greet(&self, cmd: Greet, tx: &mut Tx) -> Answer<()> {
        let name = tx.person(&("guest", cmd.guest)).await?.encrypt(&cmd.name)?;
        tx.append(Greeted { guest: cmd.guest, name });
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_taken_row_hides_its_body_and_a_restore_runs_it_unless_its_person_was_erased() {
    let db = Database::start().await;
    let dir = tempfile::tempdir().expect("a directory");
    let backups = dir.path().join("backups");
    let start = async |name: &str, root_keys: &[&str]| {
        let keys = Vec::from_iter(root_keys.iter().map(|byte| byte.repeat(32))).join("\n");
        let builder = ledger().name("a").service(|_| Hotel).take(db.inbox().command::<Greet>());
        let builder = builder.personal_data(RootKeys::parse(&keys).expect("keys"));
        Box::pin(builder.data_dir(dir.path().join(name)).start()).await.expect("it starts")
    };
    let node = start("first", &["01"]).await;
    node.backup(&backups).await.expect("a backup");
    node.shutdown().await;

    let node = start("first", &["02", "01"]).await;
    db.run(
        r#"select catga.send('guest.greet', '1', '{"guest": 1, "name": "Annabel"}');
           select catga.send('guest.greet', '1', '{"guest": 2, "name": "Bernhard"}');
           select catga.send('ledger.book', '1', repeat(' ', 4000000) || '{"account": "a", "number": 9}')"#,
    )
    .await;
    db.run(&books(1, 1)).await;
    db.wait_until_taken().await;
    assert_eq!(
        db.run("select count(*) from catga.taken t where t::text ~ 'Annabel|account'").await,
        "0"
    );
    let why = db.commands().sent::<Greet>().await.expect_err("they are encrypted");
    assert!(why.to_string().contains("before a node starts"), "{why}");
    node.people().erase(&("guest", 1), "a letter").await.expect("erased");
    node.backup(&backups).await.expect("a backup");
    node.shutdown().await;

    restore(&backups, Which::Number(1), dir.path().join("second"), "a").await.expect("restored");
    let node = start("second", &["01"]).await;
    node.resume_restored().await.expect("resumed");
    WAIT.until("the rows wait", || is_degraded_by(&node, "lacks the root key")).await;
    node.shutdown().await;

    let node = start("second", &["02", "01"]).await;
    assert_eq!(wait_until_counted(&node, 2).await, [9, 1]);
    let letters = wait_until_letters(&node, IN, 1).await;
    assert!(letters[0].error.contains("person-erased"), "{letters:?}");
    let greeted = node.events().of::<Greeted>().page(9).await.expect("a page");
    assert_eq!(greeted.events.len(), 1);
    node.shutdown().await;
}
