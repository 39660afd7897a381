//! The option `or_else` of a subscriber.

use std::sync::Arc;

use catga::failures::DeliveryFailed;
use catga::prelude::*;
use catga::{Builder, Context, Limits};
use catga_host::Host;
use catga_testkit::run;
use catga_tests::TestCluster;
use catga_tests::invoices::*;
use catga_tests::office::{HOUR, MINUTE, Refused, SECOND};

/// The follow-up of this invoice panics.
const UNKNOWN: u64 = 13;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.mark")]
struct Mark {
    invoice: u64,
}

struct Marker;

#[service]
impl Marker {
    async fn mark(&self, Mark { invoice }: Mark, tx: &mut Tx) -> Answer<()> {
        let why = Context::current().tenant.as_deref().unwrap_or("undeliverable").to_owned();
        tx.append(Marked { invoice, why });
        Ok(())
    }
}

struct Mailer(Arc<MailServer>);

#[service]
impl Mailer {
    #[subscriber(name = "mail", each = "cluster", from = "start", retry = THREE_TIMES, or_else = Self::give_up)]
    async fn issued(&self, event: &Issued) -> Answer<(), Refused> {
        self.0.call(event.invoice).await.map(drop)
    }
}

impl Mailer {
    fn give_up(event: &Issued) -> Mark {
        assert_ne!(event.invoice, UNKNOWN, "no such invoice");
        Mark { invoice: event.invoice }
    }
}

/// Has no policy of its own.
struct ConcurrentMailer(Arc<MailServer>);

#[service]
impl ConcurrentMailer {
    #[subscriber(
        name = "mail",
        each = "cluster",
        from = "start",
        concurrency = 4,
        or_else = |event| Mark { invoice: event.invoice }
    )]
    async fn issued(&self, event: &Issued) -> Answer<(), Refused> {
        self.0.call(event.invoice).await.map(drop)
    }
}

fn billing(server: &Arc<MailServer>) -> Builder {
    let mailer = Mailer(server.clone());
    server.builder().service(|_| mailer).service(|_| Marker)
}

async fn issue(node: &Node, invoice: u64) {
    node.publish(Issued { invoice }).await.expect("published");
}

async fn errors(node: &Node) -> Vec<String> {
    let letters = node.letters().list("", 1000).await.expect("listed").items;
    letters.into_iter().map(|letter| letter.error).collect()
}

fn undeliverable(invoices: impl IntoIterator<Item = u64>) -> Vec<String> {
    invoices.into_iter().map(|invoice| format!("{invoice}: undeliverable")).collect()
}

#[test]
fn a_follow_up_replaces_the_dead_letter_and_releases_the_stream() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let node = billing(&server).service(|_| Marks).start().await.expect("it starts");
        for invoice in [1, 2, 1] {
            issue(&node, invoice).await;
        }
        host.sleep(MINUTE).await;
        assert_eq!(marks(&node).await, undeliverable([1, 1, 2]));
        assert_eq!(server.invoices().len(), 9);

        server.repair();
        issue(&node, 1).await;
        host.sleep(MINUTE).await;
        assert_eq!((server.invoices().len(), marks(&node).await.len()), (10, 3));
        assert_eq!(errors(&node).await, [""; 0]);
        assert_eq!(node.events().of::<DeliveryFailed>().page(1).await.expect("read").events, []);
        assert_eq!(node.health().degraded, [""; 0]);
    });
}

#[test]
fn without_a_policy_each_event_of_an_outage_gets_its_follow_up() {
    run(2, async |host| {
        let server = MailServer::down(&host);
        let mailer = ConcurrentMailer(server.clone());
        let builder = server.builder().service(|_| mailer).service(|_| Marker);
        let node = builder.start().await.expect("it starts");
        for invoice in 1..=6 {
            issue(&node, invoice).await;
        }
        host.sleep(5 * MINUTE).await;
        assert_eq!(marks(&node).await, undeliverable(1..=6));
        assert_eq!(errors(&node).await, [""; 0]);
    });
}

#[test]
fn a_follow_up_runs_for_the_tenant_of_its_event() {
    run(3, async |host| {
        let server = MailServer::down(&host);
        let node = billing(&server).separate_tenants().start().await.expect("it starts");
        server.transact(&node, |tx| tx.append(Issued { invoice: 1 })).await.expect("issued");
        host.sleep(MINUTE).await;
        assert_eq!(marks(&node).await, ["1: acme"]);
    });
}

#[test]
fn a_follow_up_that_panics_leaves_a_dead_letter_with_both_errors() {
    run(4, async |host| {
        let server = MailServer::down(&host);
        let node = billing(&server).start().await.expect("it starts");
        issue(&node, UNKNOWN).await;
        issue(&node, 1).await;
        host.sleep(MINUTE).await;
        assert_eq!(marks(&node).await, undeliverable([1]));
        let errors = errors(&node).await;
        assert_eq!(errors.len(), 1);
        assert!(
            errors[0].contains("cannot reach") && errors[0].contains("no such invoice"),
            "{errors:?}"
        );
    });
}

#[test]
fn a_follow_up_waits_for_room_among_the_sends() {
    run(5, async |host| {
        let server = MailServer::down(&host);
        let mut limits = Limits::default();
        limits.sends = 1;
        let node = billing(&server).limits(limits).start().await.expect("it starts");
        let fill = |tx: &mut Tx| _ = tx.send(Mark { invoice: 2 }).after(HOUR / 6);
        server.transact(&node, fill).await.expect("sent");
        issue(&node, 1).await;
        host.sleep(5 * MINUTE).await;
        assert_eq!((marks(&node).await.len(), errors(&node).await.len()), (0, 0));
        let warnings = node.health().degraded;
        assert!(warnings.iter().any(|it| it.contains("its `or_else`")), "{warnings:?}");

        host.sleep(10 * MINUTE).await;
        assert_eq!(marks(&node).await, undeliverable([1, 2]));
        assert_eq!(errors(&node).await, [""; 0]);
    });
}

#[test]
fn each_follow_up_runs_once_while_the_leader_changes() {
    run(6, async |host| {
        let server = MailServer::down(&host);
        let cluster = TestCluster::in_memory(&host);
        let nodes = cluster.start_all(|_| billing(&server)).await;
        for invoice in 1..=9 {
            issue(&nodes[0], invoice).await;
        }
        for election in 1..=12 {
            host.sleep(SECOND * 13 / 10).await;
            cluster.log().elect(Some(election % 3));
        }
        host.sleep(MINUTE).await;
        assert_eq!(marks(&nodes[0]).await, undeliverable(1..=9));
        assert_eq!(errors(&nodes[0]).await, [""; 0]);
    });
}
