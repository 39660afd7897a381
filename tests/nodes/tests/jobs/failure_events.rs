//! A program reacts to the last failure of a send, by subscribing to `SendFailed`.

use catga::failures::SendFailed;
use catga::prelude::*;
use catga::{RecordedEvent, SendState};
use catga_host::Host;
use catga_testkit::run;
use catga_tests::TestCluster;
use catga_tests::invoices::*;
use catga_tests::office::{HOUR, MINUTE, SECOND};

async fn failures(node: &Node) -> Vec<RecordedEvent> {
    node.events().all_tenants().of::<SendFailed>().page(100).await.expect("read").events
}

#[test]
fn each_way_in_which_a_send_fails_marks_its_invoice_once() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let builder = server.builder().separate_tenants().service(|_| Marks);
        let node = builder.start().await.expect("it starts");
        server.send(&node, 1, |send| send.retry(THREE_TIMES)).await;
        server.send(&node, 2, |send| send.retry(THREE_TIMES).expires_after(3 * SECOND)).await;
        server.send(&node, REJECTED, |send| send).await;
        let sent = server.transact(&node, |tx| {
            tx.send(Book { invoice: REJECTED }).named(&("book", 4));
            tx.send(Dun {}).named(&("dun", 5)).keep_status(HOUR);
        });
        sent.await.expect("sent");
        host.sleep(MINUTE).await;

        // The operator's retry fails three more times, and marks nothing.
        let events = failures(&node).await;
        let mut failed = events.iter().map(|it| it.decode::<SendFailed>().expect("a failure"));
        let dead = failed.find(|it| it.name == "mail/1").expect("it has the program's name");
        node.letters().retry(&dead.letter_id()).await.expect("retried");
        host.sleep(MINUTE).await;
        assert_eq!(server.attempts(1).len(), 6);
        let expected = [
            "1: invoice.mail dead after 3",
            "2: invoice.mail expired after 2",
            "400: invoice.mail rejected after 1",
            "4: invoice.book rejected after 1",
        ];
        assert_eq!(marks(&node).await, expected);
        assert_eq!(state_of::<Dun>(&node, ("dun", 5)).await, Some(SendState::SagaBegun));

        for event in failures(&node).await {
            assert_eq!(event.meta.tenant.as_deref(), Some("acme"));
            assert!(!String::from_utf8_lossy(&event.payload).contains("example.org"));
        }
    });
}

#[test]
fn nothing_is_recorded_until_a_subscriber_wants_it_and_a_rollback_misses_nothing() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let release = async |has_marks: bool| {
            let builder = server.builder();
            let builder = if has_marks { builder.service(|_| Marks) } else { builder };
            let node = builder.data_dir("/data").start().await.expect("it starts");
            server.send(&node, REJECTED, |send| send).await;
            host.sleep(5 * SECOND).await;
            let counts = (failures(&node).await.len(), marks(&node).await.len());
            node.shutdown().await;
            counts
        };
        assert_eq!(release(false).await, (0, 0));
        assert_eq!(release(true).await, (1, 1));
        assert_eq!(release(false).await, (2, 1), "the subscriber still has its cursor");
        assert_eq!(release(true).await, (3, 3));
    });
}

#[test]
fn a_job_with_a_transaction_records_its_failure_as_soon_as_another_node_has_the_subscriber() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let cluster = TestCluster::in_memory(&host);
        let node = cluster.start(0, server.builder().balanced()).await;
        let is_recorded = async |has_tx: bool| {
            let before = failures(&node).await.len();
            let sent = server.transact(&node, move |tx| {
                if has_tx {
                    tx.send(Book { invoice: REJECTED });
                } else {
                    tx.send(mail(REJECTED));
                }
            });
            sent.await.expect("sent");
            host.sleep(SECOND / 50).await;
            failures(&node).await.len() > before
        };
        assert!(!is_recorded(true).await);

        let _other = cluster.start(1, Catga::builder().service(|_| Marks).balanced()).await;
        for _ in 0..500 {
            let is_wanted = is_recorded(false).await;
            let is_recorded_with_tx = is_recorded(true).await;
            if is_wanted {
                return assert!(is_recorded_with_tx);
            }
        }
        panic!("the subscriber has never run");
    });
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.reissue")]
struct Reissue {}

/// Repeats each failed send: directly, by way of an event, and by way of a series of sends that record that event.
struct Stubborn;

#[service]
impl Stubborn {
    #[subscriber(name = "repeat", each = "cluster", from = "now")]
    async fn failed(&self, _failed: &SendFailed, tx: &mut Tx) -> Result<(), Fault> {
        tx.send(mail(REJECTED));
        tx.append(Issued { invoice: REJECTED });
        tx.send(Reissue {}).after(SECOND);
        tx.send(Reissue {}).after(2 * SECOND);
        Ok(())
    }

    async fn reissue(&self, _cmd: Reissue, tx: &mut Tx) -> Answer<()> {
        tx.append(Issued { invoice: REJECTED });
        Ok(())
    }

    #[subscriber(name = "book", each = "cluster", from = "now")]
    async fn issued(&self, event: &Issued, tx: &mut Tx) -> Result<(), Fault> {
        tx.send(Book { invoice: event.invoice });
        Ok(())
    }
}

#[test]
fn a_reaction_cannot_feed_itself() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let node = server.builder().service(|_| Stubborn).start().await.expect("it starts");
        server.send(&node, REJECTED, |send| send).await;
        host.sleep(5 * SECOND).await;
        assert_eq!(server.invoices().len(), 5);
        assert_eq!(failures(&node).await.len(), 1);
    });
}
