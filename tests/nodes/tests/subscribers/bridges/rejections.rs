//! Messages whose handler rejects them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use catga::Limits;
use catga::bridges::{Inbox, MemoryBroker};
use catga::prelude::*;
use catga_host::Host;
use catga_testkit::run;
use catga_tests::invoices::{self, MailServer, REJECTED};
use catga_tests::ledger::*;
use catga_tests::office::MINUTE;

async fn errors(node: &Node) -> Vec<String> {
    let letters = node.letters().list("", 1000).await.expect("listed").items;
    letters.into_iter().map(|letter| letter.error).collect()
}

/// Rejects each booking until it is opened.
struct Bank(Arc<AtomicBool>);

#[service]
impl Bank {
    async fn book(&self, cmd: Book, tx: &mut Tx) -> Answer<(), Zero> {
        if !self.0.load(Ordering::Relaxed) {
            return Err(Zero::Zero.into());
        }
        tx.append(invoices::Issued { invoice: cmd.number });
        Ok(())
    }
}

#[test]
fn a_rejected_message_is_one_dead_letter_until_a_retry_succeeds() {
    for has_tenants in [false, true] {
        run(1, async move |host| {
            let queue = MemoryBroker::new().queue("commands");
            queue.push(message("m", &book("a", 1)));
            queue.push(message("m", &book("a", 1)));
            let is_open = Arc::<AtomicBool>::default();
            let bank = Bank(is_open.clone());
            let mut builder = Catga::builder().host(host.clone()).service(|_| bank);
            let mut inbox = Inbox::new(IN, queue.clone()).command::<Book>();
            if has_tenants {
                builder = builder.separate_tenants();
                inbox = inbox.tenant(|_| Ok("north".to_owned()));
            }
            let node = builder.take(inbox).start().await.expect("it starts");
            let is_rejected = async || {
                let errors = errors(&node).await;
                errors.len() == 1
                    && errors[0].contains("rejected as")
                    && errors[0].contains("zero is not")
            };
            host.sleep(MINUTE).await;
            assert!(
                queue.messages().is_empty() && is_rejected().await,
                "{:?}",
                errors(&node).await
            );

            let id = node.letters().list("", 1).await.expect("listed").items.remove(0).id;
            node.letters().retry(&id).await.expect("requested");
            host.sleep(MINUTE).await;
            assert!(is_rejected().await, "{:?}", errors(&node).await);

            is_open.store(true, Ordering::Relaxed);
            node.letters().retry(&id).await.expect("requested");
            host.sleep(MINUTE).await;
            assert_eq!(errors(&node).await, [""; 0]);
            let issued = node.events().all_tenants().of::<invoices::Issued>().page(9).await;
            assert_eq!(issued.expect("read").events.len(), 1);
        });
    }
}

#[test]
fn a_message_that_becomes_a_job_follows_the_same_rule() {
    for is_ignored in [false, true] {
        run(2, async move |host| {
            let server = MailServer::up(&host);
            let queue = MemoryBroker::new().queue("commands");
            queue.push(message("m", &invoices::mail(REJECTED)));
            let mut inbox = Inbox::new(IN, queue).command::<invoices::Mail>();
            if is_ignored {
                inbox = inbox.ignore_rejection();
            }
            let node = server.builder().take(inbox).start().await.expect("it starts");
            host.sleep(MINUTE).await;
            assert_eq!(server.invoices(), [REJECTED]);
            assert_eq!(errors(&node).await.len(), usize::from(!is_ignored));
        });
    }
}

#[test]
fn many_rejections_do_not_stop_an_inbox() {
    run(3, async |host| {
        let queue = MemoryBroker::new().queue("commands");
        let mut limits = Limits::default();
        limits.dead_letters = 4;
        let inbox = Inbox::new(IN, queue.clone()).command::<Book>();
        let builder = ledger().host(host.clone()).limits(limits).take(inbox);
        let node = builder.start().await.expect("it starts");
        for id in 0..20 {
            queue.push(message(&format!("m-{id}"), &book("a", 0)));
        }
        host.sleep(MINUTE).await;
        queue.push(message("good", &book("a", 1)));
        assert_eq!(wait_until_counted(&node, 1).await, [1]);

        let letters = node.letters().list("", 1000).await.expect("listed").items;
        assert_eq!(letters.len(), 20);
        for letter in letters {
            node.letters().discard(&letter.id).await.expect("requested");
        }
        host.sleep(MINUTE).await;
        assert_eq!(node.health().degraded, [""; 0]);
    });
}
