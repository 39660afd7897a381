//! More dead letters than `limits.dead_letters`, if they hold up no event.

use std::path::Path;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use catga::prelude::*;
use catga::status::SubscriberState;
use catga::{Builder, Limits};
use catga_host::Host;
use catga_testkit::{Wait, run};
use catga_tests::copy_dir;
use catga_tests::invoices::Issued;
use catga_tests::office::MINUTE;

const WAIT: Wait = Wait::secs(30);

#[derive(Default)]
struct Mailbox {
    is_open: AtomicBool,
    mails: Mutex<Vec<u64>>,
}

impl Mailbox {
    fn deliver(&self, event: &Issued) -> Result<(), Fault> {
        if !self.is_open.load(Ordering::Relaxed) {
            return Err(Fault::invalid("no such mailbox"));
        }
        self.mails.lock().expect("not poisoned").push(event.invoice);
        Ok(())
    }

    fn open(&self) {
        self.is_open.store(true, Ordering::Relaxed);
    }

    fn sorted(&self) -> Vec<u64> {
        let mut mails = self.mails.lock().expect("not poisoned").clone();
        mails.sort();
        mails
    }
}

struct Mailer(Arc<Mailbox>);

#[service]
impl Mailer {
    #[subscriber(name = "mail", each = "cluster", from = "start", on_failure = "pass")]
    async fn issued(&self, event: &Issued) -> Result<(), Fault> {
        self.0.deliver(event)
    }
}

struct Renamed(Arc<Mailbox>);

#[service]
impl Renamed {
    #[subscriber(name = "post", each = "cluster", from = "now", on_failure = "pass")]
    async fn issued(&self, event: &Issued) -> Result<(), Fault> {
        self.0.deliver(event)
    }
}

/// A node whose queue has room for four dead letters.
fn small(sends: usize) -> Builder {
    let mut limits = Limits::default();
    limits.dead_letters = 4;
    limits.sends = sends;
    Catga::builder().name("billing").limits(limits)
}

fn mailing(mailbox: &Arc<Mailbox>, sends: usize) -> Builder {
    let mailer = Mailer(mailbox.clone());
    small(sends).service(|_| mailer)
}

async fn issue(node: &Node, count: u64) {
    for invoice in 0..count {
        node.publish(Issued { invoice }).await.expect("published");
    }
}

/// Lists all dead letters, in short pages.
async fn ids(node: &Node) -> Vec<String> {
    let mut ids = Vec::new();
    let mut next = Some(String::new());
    while let Some(from) = next {
        let page = node.letters().list(&from, 7).await.expect("listed");
        ids.extend(page.items.into_iter().map(|letter| letter.id));
        next = page.next;
    }
    ids
}

#[test]
fn dead_letters_beyond_the_limit_stop_nothing_and_can_be_retried_after_a_restart() {
    run(1, async |host| {
        let mailbox = Arc::<Mailbox>::default();
        let start = async || {
            let builder = mailing(&mailbox, 1000).host(host.clone()).data_dir("/data");
            builder.start().await.expect("it starts")
        };
        let node = start().await;
        issue(&node, 100).await;
        host.sleep(MINUTE).await;
        node.shutdown().await;

        let node = start().await;
        host.sleep(MINUTE).await;
        let status = node.subscribers().remove(0);
        assert_eq!((status.state, status.dead_letters), (SubscriberState::Running, 100));
        let codes = Vec::from_iter(node.health().findings.iter().map(|finding| finding.code));
        assert_eq!(codes, ["dead-letters"]);

        let all = ids(&node).await;
        node.letters().retry(&all[1]).await.expect("requested");
        host.sleep(MINUTE).await;
        assert_eq!(ids(&node).await, all, "it has failed again");

        mailbox.open();
        node.letters().discard(&all[0]).await.expect("requested");
        for id in &all[1..] {
            node.letters().retry(id).await.expect("requested");
        }
        host.sleep(MINUTE).await;
        assert_eq!(mailbox.sorted(), Vec::from_iter(1..100));
        assert_eq!(ids(&node).await, [""; 0]);
        assert_eq!(node.health().degraded, [""; 0]);
    });
}

#[test]
fn at_the_limit_of_sends_the_subscriber_names_the_way_out() {
    run(2, async |host| {
        let mailbox = Arc::<Mailbox>::default();
        let node = mailing(&mailbox, 10).host(host.clone()).start().await.expect("it starts");
        issue(&node, 15).await;
        host.sleep(MINUTE).await;
        let way_out = "paused: it has 14 dead letters; see `letters list --source mail`";
        let warnings = node.health().degraded;
        assert!(warnings.iter().any(|warning| warning.contains(way_out)), "{warnings:?}");

        mailbox.open();
        node.letters().discard(&ids(&node).await[0]).await.expect("requested");
        host.sleep(MINUTE).await;
        assert_eq!(mailbox.sorted(), [14]);
    });
}

#[test]
fn a_new_name_inherits_all_dead_letters_and_a_removal_deletes_them() {
    run(3, async |host| {
        let mailbox = Arc::<Mailbox>::default();
        let start = async |builder: Builder| {
            let node = builder.host(host.clone()).data_dir("/data").start().await;
            host.sleep(MINUTE).await;
            node.expect("it starts")
        };
        let node = start(mailing(&mailbox, 1000)).await;
        issue(&node, 150).await;
        host.sleep(MINUTE).await;
        node.shutdown().await;

        mailbox.open();
        let renamed = Renamed(mailbox.clone());
        let node = start(small(1000).service(|_| renamed).renamed_subscriber("mail", "post")).await;
        node.letters().retry(&ids(&node).await[0]).await.expect("requested");
        host.sleep(MINUTE).await;
        assert_eq!(mailbox.sorted(), [0]);
        node.shutdown().await;

        let node = start(small(1000)).await;
        assert_eq!(node.ownerless_subscribers().await.expect("listed")[0].dead_letters, 149);
        node.remove_subscriber("post").await.expect("removed");
        assert_eq!(ids(&node).await, [""; 0]);
    });
}

async fn open(dir: &Path, mailbox: &Arc<Mailbox>) -> Node {
    let builder = mailing(mailbox, 1000).data_dir(catga::DataDir::new(dir).segment_bytes(4096));
    builder.start().await.expect("it starts")
}

/// `GOLDEN_OVERFLOW=DIR` writes the directory.
#[tokio::test]
async fn stored_dead_letters_of_an_overflow_can_be_retried() {
    let mailbox = Arc::<Mailbox>::default();
    if let Some(dir) = std::env::var_os("GOLDEN_OVERFLOW") {
        let node = open(Path::new(&dir), &mailbox).await;
        issue(&node, 7).await;
        WAIT.until("all have failed", || node.subscribers()[0].dead_letters == 7).await;
        node.shutdown().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/overflowed-letters"),
        dir.path(),
    );
    mailbox.open();
    let node = open(dir.path(), &mailbox).await;
    for id in ids(&node).await {
        node.letters().retry(&id).await.expect("requested");
    }
    WAIT.until("all are delivered", || mailbox.sorted() == Vec::from_iter(0..7)).await;
    node.shutdown().await;
}
