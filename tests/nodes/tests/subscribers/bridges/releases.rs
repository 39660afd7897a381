//! An inbox gets a message that was written for another release of its command.

use std::path::Path;
use std::sync::Arc;

use catga::Builder;
use catga::bridges::{BrokerMessage, Inbox, MemoryBroker};
use catga::prelude::*;
use catga_tests::ledger::*;
use parking_lot::Mutex;
use serde_json::json;

use super::renames::run;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "charge", version = 2, past = ChargeInEuros, retired = ["coupon"])]
struct Charge {
    amount: u64,
}

#[derive(catga::Past, Deserialize)]
#[past(name = "charge", version = 1)]
struct ChargeInEuros {
    amount: u64,
}

impl From<ChargeInEuros> for Charge {
    fn from(past: ChargeInEuros) -> Self {
        Self { amount: past.amount * 100 }
    }
}

type Cents = Arc<Mutex<Vec<u64>>>;

struct Payments(Cents);

#[service]
impl Payments {
    async fn charge(&self, cmd: Charge, _tx: &mut Tx) -> Answer<()> {
        self.0.lock().push(cmd.amount);
        Ok(())
    }
}

fn payments(cents: &Cents, inbox: Inbox) -> Builder {
    let payments = Payments(cents.clone());
    Catga::builder().service(|_| payments).take(inbox)
}

fn in_version(version: u32, id: &str, body: &serde_json::Value) -> BrokerMessage {
    let mut message = message(id, body);
    message.attributes.insert("catgaversion".to_owned(), version.to_string());
    message
}

#[test]
fn message_without_a_version_is_a_dead_letter_until_the_inbox_assumes_one() {
    catga_testkit::run(1, async |host| {
        let cents = Cents::default();
        let queue = MemoryBroker::new().queue("in");
        let inbox = || Inbox::new(IN, queue.clone()).command::<Charge>();
        queue.push(message("1", &json!({ "amount": 5 })));
        queue.push(in_version(1, "2", &json!({ "amount": 6 })));
        queue.push(in_version(2, "3", &json!({ "amount": 7, "coupon": 1, "note": null })));
        let node = run(&host, payments(&cents, inbox())).await;
        let letter = wait_until_letters(&node, IN, 1).await.remove(0);
        assert!(letter.error.contains("assume_version"), "{letter:?}");
        assert_eq!(*cents.lock(), [600, 7]);
        node.shutdown().await;

        let node = run(&host, payments(&cents, inbox().assume_version::<Charge>(1))).await;
        retry(&node, &letter).await;
        wait_until(&node, "it has run", async || cents.lock().len() == 3).await;
        assert_eq!(*cents.lock(), [600, 7, 500]);
    });
}

/// Declares a release with this version of `charge`, and no past schema.
macro_rules! without_past {
    ($release:ident, $version:tt) => {
        mod $release {
            use super::*;

            #[derive(Command, Serialize, Deserialize)]
            #[command(name = "charge", version = $version)]
            pub(super) struct Charge {
                amount: u64,
            }

            struct Payments(Cents);

            #[service]
            impl Payments {
                async fn charge(&self, cmd: Charge, _tx: &mut Tx) -> Answer<()> {
                    self.0.lock().push(cmd.amount);
                    Ok(())
                }
            }

            pub(super) fn payments(amounts: &Cents, inbox: Inbox) -> Builder {
                let payments = Payments(amounts.clone());
                Catga::builder().service(|_| payments).take(inbox.command::<Charge>())
            }
        }
    };
}

without_past!(in_euros, 1);
without_past!(in_cents, 2);

#[test]
fn former_release_reads_a_message_without_a_version_only_if_the_newer_one_assumes_that() {
    catga_testkit::run(1, async |host| {
        let amounts = Cents::default();
        let queue = MemoryBroker::new().queue("in");
        let inbox = || Inbox::new(IN, queue.clone());
        queue.push(message("1", &json!({ "amount": 5 })));
        run(&host, in_euros::payments(&amounts, inbox())).await.shutdown().await;
        run(&host, payments(&amounts, inbox().command::<Charge>())).await.shutdown().await;

        queue.push(message("2", &json!({ "amount": 600 })));
        queue.push(in_version(1, "3", &json!({ "amount": 7 })));
        let node = run(&host, in_euros::payments(&amounts, inbox())).await;
        let letter = wait_until_letters(&node, IN, 1).await.remove(0);
        assert!(letter.error.contains("another release has version 2"), "{letter:?}");
        assert_eq!(*amounts.lock(), [5, 7]);
        node.shutdown().await;

        let assuming = inbox().command::<Charge>().assume_version::<Charge>(1);
        run(&host, payments(&amounts, assuming)).await.shutdown().await;
        queue.push(message("4", &json!({ "amount": 8 })));
        let _node = run(&host, in_euros::payments(&amounts, inbox())).await;
        assert_eq!(*amounts.lock(), [5, 7, 8]);
    });
}

#[test]
fn newer_release_without_a_past_schema_does_not_read_a_message_without_a_version() {
    catga_testkit::run(1, async |host| {
        let amounts = Cents::default();
        let queue = MemoryBroker::new().queue("in");
        let inbox = || Inbox::new(IN, queue.clone());
        queue.push(message("1", &json!({ "amount": 5 })));
        run(&host, in_euros::payments(&amounts, inbox())).await.shutdown().await;

        queue.push(message("2", &json!({ "amount": 600 })));
        let node = run(&host, in_cents::payments(&amounts, inbox())).await;
        let letter = wait_until_letters(&node, IN, 1).await.remove(0);
        assert!(letter.error.contains("another release has version 1"), "{letter:?}");
        node.shutdown().await;

        let assuming = inbox().assume_version::<in_cents::Charge>(2);
        let node = run(&host, in_cents::payments(&amounts, assuming)).await;
        retry(&node, &letter).await;
        wait_until(&node, "it has run", async || *amounts.lock() == [5, 600]).await;
    });
}

/// `GOLDEN_INBOX_VERSIONS=DIR` writes such a directory.
#[tokio::test]
async fn the_stored_versions_of_an_inbox_are_readable() {
    let amounts = Cents::default();
    let queue = MemoryBroker::new().queue("in");
    let inbox = || Inbox::new(IN, queue.clone());
    let start = |builder: Builder, dir: &Path| {
        builder.name("golden").data_dir(catga::DataDir::new(dir).segment_bytes(4096)).start()
    };
    let mut golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/inbox-versions");
    if let Some(dir) = std::env::var_os("GOLDEN_INBOX_VERSIONS") {
        golden = dir.into();
        let newer = payments(&amounts, inbox().command::<Charge>());
        let node = start(newer, &golden).await.expect("it starts");
        node.send(Charge { amount: 1 }).await.expect("charged");
        node.shutdown().await;
    }

    let dir = tempfile::tempdir().expect("a directory");
    catga_tests::copy_dir(&golden, dir.path());
    queue.push(message("1", &json!({ "amount": 600 })));
    let node = start(in_euros::payments(&amounts, inbox()), dir.path()).await.expect("it starts");
    let letter = wait_until_letters(&node, IN, 1).await.remove(0);
    assert!(letter.error.contains("another release has version 2"), "{letter:?}");
    node.shutdown().await;
}

#[test]
fn message_with_an_unknown_field_waits_until_the_inbox_ignores_it() {
    for (version, expected) in [(1, 500), (2, 5)] {
        catga_testkit::run(2, async move |host| {
            let cents = Cents::default();
            let queue = MemoryBroker::new().queue("in");
            let inbox = || Inbox::new(IN, queue.clone()).command::<Charge>();
            queue.push(in_version(version, "1", &json!({ "amount": 5, "discount": 2 })));
            let node = run(&host, payments(&cents, inbox())).await;
            wait_until(&node, "it names the field", async || is_degraded_by(&node, "`discount`"))
                .await;
            assert_eq!(node.letters().with_source(IN).all().await.expect("listed").len(), 0);
            assert_eq!(*cents.lock(), [0; 0]);
            node.shutdown().await;

            let _node = run(&host, payments(&cents, inbox().ignore_unknown_fields())).await;
            assert_eq!(*cents.lock(), [expected]);
        });
    }
}

#[test]
fn map_that_only_decodes_a_command_drops_no_value() {
    catga_testkit::run(2, async |host| {
        let cents = Cents::default();
        let queue = MemoryBroker::new().queue("in");
        let inbox =
            || Inbox::new(IN, queue.clone()).map(|message| Ok(Some(message.json::<Charge>()?)));
        for (id, kind, amount) in [("1", "bank.notice", 4), ("2", "charge", 5)] {
            let mut typed = message(id, &json!({ "amount": amount, "discount": 2 }));
            typed.attributes.insert("type".to_owned(), kind.to_owned());
            queue.push(typed);
        }
        let node = run(&host, payments(&cents, inbox())).await;
        wait_until(&node, "it names the field", async || is_degraded_by(&node, "`discount`")).await;
        assert_eq!(*cents.lock(), [4]);
        node.shutdown().await;

        let _node = run(&host, payments(&cents, inbox().ignore_unknown_fields())).await;
        assert_eq!(*cents.lock(), [4, 5]);
    });
}

#[test]
fn message_of_a_higher_version_waits_and_is_not_overtaken() {
    catga_testkit::run(4, async |host| {
        let cents = Cents::default();
        let queue = MemoryBroker::new().queue("in");
        queue.push(in_version(3, "1", &json!({ "amount": 5 })));
        queue.push(in_version(2, "2", &json!({ "amount": 6 })));
        let node = run(&host, payments(&cents, Inbox::new(IN, queue).command::<Charge>())).await;
        wait_until(&node, "it names the version", async || is_degraded_by(&node, "version 3"))
            .await;
        assert_eq!(node.letters().with_source(IN).all().await.expect("listed").len(), 0);
        assert_eq!(*cents.lock(), [0; 0]);

        assert!(node.skip_event(IN));
        wait_until(&node, "the next has run", async || *cents.lock() == [6]).await;
    });
}

#[test]
fn skipped_message_with_an_unknown_field_becomes_a_dead_letter() {
    catga_testkit::run(3, async |host| {
        let queue = MemoryBroker::new().queue("in");
        queue.push(message("1", &json!({ "account": "a", "number": 1, "discount": 2 })));
        queue.push(message("2", &book("a", 2)));
        let node = run(&host, ledger().take(Inbox::new(IN, queue).command::<Book>())).await;
        assert_eq!(numbers(&node).await, [0; 0]);
        assert!(node.skip_event(IN));
        assert!(wait_until_letters(&node, IN, 1).await[0].error.contains("`discount`"));
        assert_eq!(wait_until_counted(&node, 1).await, [2]);
    });
}
