//! Subscribers and inboxes with a `Retry` of their own, and the event `DeliveryFailed` after their last attempt.

use std::sync::Arc;

use catga::NodeHandle;
use catga::bridges::{Inbox, MemoryBroker};
use catga::failures::DeliveryFailed;
use catga::prelude::*;
use catga::resilience::Retry;
use catga::status::SubscriberState;
use catga_host::Host;
use catga_testkit::run;
use catga_tests::invoices::*;
use catga_tests::ledger::message;
use catga_tests::office::{HOUR, MINUTE, Refused, SECOND};

/// Declares a service whose subscriber `mail` has these options.
macro_rules! mailer {
    ($service:ident, $($option:tt)*) => {
        struct $service(Arc<MailServer>);

        #[service]
        impl $service {
            #[subscriber(name = "mail", from = "start", $($option)*)]
            async fn issued(&self, event: &Issued) -> Answer<(), Refused> {
                self.0.call(event.invoice).await.map(drop)
            }
        }
    };
}

mailer!(Mailer, each = "cluster", retry = THREE_TIMES);
mailer!(ConcurrentMailer, each = "cluster", concurrency = 4, retry = THREE_TIMES);
mailer!(PatientMailer, each = "cluster", retry = Retry::fixed(2, MINUTE));
mailer!(PersistentMailer, each = "cluster", retry = Retry::fixed(6, MINUTE));
mailer!(NodeMailer, each = "node", retry = THREE_TIMES);
mailer!(DefaultMailer, each = "cluster");

async fn issue(node: &Node, invoice: u64) {
    node.publish(Issued { invoice }).await.expect("published");
}

#[test]
fn a_mail_is_tried_three_times_and_then_its_invoice_is_marked_once_even_if_all_fail() {
    for is_concurrent in [false, true] {
        run(1, async move |host| {
            let server = MailServer::down(&host);
            let builder = server.builder().service(|_| Marks);
            let builder = if is_concurrent {
                builder.service({
                    let mailer = ConcurrentMailer(server.clone());
                    |_| mailer
                })
            } else {
                builder.service({
                    let mailer = Mailer(server.clone());
                    |_| mailer
                })
            };
            let node = builder.start().await.expect("it starts");
            for invoice in 1..=5 {
                issue(&node, invoice).await;
            }
            host.sleep(HOUR).await;
            for invoice in 1..=5 {
                assert_eq!(server.attempts(invoice), [(1, 0), (2, 2), (3, 4)]);
            }

            let events = node.events().of::<DeliveryFailed>().page(1).await.expect("read").events;
            let failed = events[0].decode::<DeliveryFailed>().expect("decoded");
            node.letters().retry(&failed.letter_id()).await.expect("retried");
            host.sleep(HOUR).await;
            assert_eq!(server.invoices().len(), 18, "a retry has three attempts again");
            let mark = |invoice| format!("{invoice}: mail at invoice.issued after 3");
            assert_eq!(marks(&node).await, Vec::from_iter((1..=5).map(mark)));
        });
    }
}

#[test]
fn a_restart_does_not_shorten_the_delay_of_a_policy() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let start = async || {
            let builder = server.builder().service({
                let mailer = PatientMailer(server.clone());
                |_| mailer
            });
            builder.data_dir("/data").start().await.expect("it starts")
        };
        let node = start().await;
        issue(&node, 1).await;
        host.sleep(SECOND).await;
        node.shutdown().await;
        let _node = start().await;
        host.sleep(5 * MINUTE).await;
        assert_eq!(server.attempts(1), [(1, 0), (2, 60)]);
    });
}

#[test]
fn after_a_release_with_fewer_attempts_an_event_keeps_its_attempts_and_gets_the_new_delays() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let mailer = PersistentMailer(server.clone());
        let builder = server.builder().service(|_| mailer).data_dir("/data");
        let node = builder.start().await.expect("it starts");
        issue(&node, 1).await;
        host.sleep(SECOND).await;
        node.shutdown().await;
        let mailer = Mailer(server.clone());
        let builder = server.builder().service(|_| mailer).data_dir("/data");
        let _node = builder.start().await.expect("it starts");
        host.sleep(5 * MINUTE).await;
        assert_eq!(server.attempts(1), [(1, 0), (2, 2), (3, 4), (4, 6), (5, 8), (6, 10)]);
    });
}

#[test]
fn a_subscriber_of_each_node_pauses_after_its_last_attempt() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let builder = server.builder().service({
            let mailer = NodeMailer(server.clone());
            |_| mailer
        });
        let node = builder.start().await.expect("it starts");
        issue(&node, 1).await;
        host.sleep(HOUR).await;
        assert_eq!(server.attempts(1), [(1, 0), (2, 2), (3, 4)]);
        assert!(matches!(node.subscribers()[0].state, SubscriberState::Paused { .. }));
    });
}

#[test]
fn by_default_ten_attempts_take_between_25_and_52_seconds_and_no_event_is_recorded() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let builder = server.builder().service({
            let mailer = DefaultMailer(server.clone());
            |_| mailer
        });
        let node = builder.start().await.expect("it starts");
        issue(&node, 1).await;
        host.sleep(HOUR).await;
        assert!(matches!(server.attempts(1).last(), Some((10, 25..=51))));
        assert_eq!(node.events().of::<DeliveryFailed>().page(1).await.expect("read").events, []);
    });
}

/// Calls the server through a circuit breaker, which opens after five failures.
struct GuardedMailer {
    server: Arc<MailServer>,
    guard: Outside<Failure<Refused>>,
}

#[service]
impl GuardedMailer {
    #[subscriber(name = "mail", each = "cluster", from = "start", retry = THREE_TIMES)]
    async fn issued(&self, event: &Issued) -> Result<(), OutsideError<Failure<Refused>>> {
        self.guard.call(|| self.server.call(event.invoice)).await.map(drop)
    }
}

#[test]
fn an_open_breaker_does_not_keep_a_policy_from_giving_up() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let guarded = server.clone();
        let builder = server.builder().service(|_| Marks).service(|wiring| GuardedMailer {
            server: guarded,
            guard: wiring.outside("mail").breaker(|_| true),
        });
        let node = builder.start().await.expect("it starts");
        for invoice in 1..=9 {
            issue(&node, invoice).await;
        }
        host.sleep(10 * MINUTE).await;
        assert_eq!(marks(&node).await.len(), 9);
    });
}

/// Discards each dead letter, and then fails itself.
struct Discarder(NodeHandle);

#[service]
impl Discarder {
    #[subscriber(name = "discard", each = "cluster", from = "now", retry = THREE_TIMES)]
    async fn failed(&self, failed: &DeliveryFailed) -> Result<(), Fault> {
        self.0.get()?.letters().discard(&failed.letter_id()).await?;
        Err(Fault::internal("a bug"))
    }
}

#[test]
fn a_reaction_can_discard_the_dead_letter_and_its_own_failure_records_no_event() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let builder = server.builder().service({
            let mailer = Mailer(server.clone());
            |_| mailer
        });
        let builder = builder.service(|wiring| Discarder(wiring.node_handle()));
        let node = builder.start().await.expect("it starts");
        issue(&node, 1).await;
        host.sleep(HOUR).await;
        assert_eq!(node.letters().with_source("mail").all().await, Ok(Vec::new()));
        let letters = node.letters().with_source("discard").all().await.expect("listed");
        assert!(letters.len() == 1 && letters[0].error.contains("a bug"), "{letters:?}");
        let events = node.events().of::<DeliveryFailed>().page(9).await.expect("read").events;
        assert_eq!(events.len(), 1);
    });
}

#[test]
fn an_inbox_applies_its_policy_to_each_message_and_passes_it_on_to_sends() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let broker = MemoryBroker::new();
        let bookings = broker.queue("bookings");
        let mails = broker.queue("mails");
        bookings.push(message("m-1", &Book { invoice: 1 }));
        bookings.push(message("m-2", &Book { invoice: HANGING }));
        mails.push(message("m-3", &mail(3)));
        let with_policy = |inbox: Inbox| inbox.retry(THREE_TIMES).attempt_timeout(SECOND);
        let builder = server
            .builder()
            .take(with_policy(Inbox::new("bookings", bookings)).command::<Book>())
            .take(with_policy(Inbox::new("mails", mails)).command::<Mail>());
        let node = builder.service(|_| Marks).start().await.expect("it starts");
        host.sleep(MINUTE).await;
        assert_eq!(server.attempts(1), [(1, 0), (2, 2), (3, 4)]);
        assert_eq!(server.attempts(HANGING), [(1, 0), (2, 3), (3, 6)]);
        assert_eq!(server.attempts(3), [(1, 0), (2, 2), (3, 4)]);
        assert_eq!(marks(&node).await, ["0: bookings at catga.inbox.failed after 3"; 2]);
    });
}
