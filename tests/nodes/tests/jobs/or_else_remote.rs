//! The bad ends of a job whose handler is in another application.

use std::sync::Arc;

use catga::applications::{CallFaults, Export, Import, MemoryCalls};
use catga::prelude::*;
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use catga_tests::invoices::*;
use catga_tests::office::{MINUTE, Refused, SECOND};

use super::or_else::{MarkFailed, Marker, jobs, letters};

/// A saga that books the invoice after a minute.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.collect", reply = String, error = Refused)]
struct Collect(u64);

struct Collector;

#[service]
impl Collector {
    async fn collect(&self, Collect(invoice): Collect, saga: &Saga) -> Answer<String, Refused> {
        saga.sleep(MINUTE).await;
        saga.send(Book { invoice }).await
    }
}

contract! { InvoicesApi: Mail, Book, Collect }

/// Calls the function of the [`Desk`].
#[derive(Command, Serialize, Deserialize)]
#[command(name = "desk.order")]
struct Order;

struct Desk(fn(&mut Tx));

#[service]
impl Desk {
    async fn order(&self, _: Order, tx: &mut Tx) -> Answer<()> {
        self.0(tx);
        Ok(())
    }
}

struct Applications {
    host: Arc<VirtualHost>,
    calls: MemoryCalls,
    desk: Node,
    _invoices: Node,
}

impl Applications {
    async fn start(server: &Arc<MailServer>, order: fn(&mut Tx)) -> Self {
        let host = server.host.clone();
        let calls = MemoryCalls::new();
        let export =
            Export::new().contract::<InvoicesApi>().caller("desk").over(calls.of("invoices"));
        let invoices = server.builder().service(|_| Collector).export(export);
        let invoices = Box::pin(invoices.start()).await.expect("it starts");
        let import = Import::new("invoices", calls.of("desk")).contract::<InvoicesApi>();
        let desk = Catga::builder().host(host.clone()).service(move |_| Desk(order));
        let desk = desk.service(|_| Marker).import(import);
        let desk = Box::pin(desk.start()).await.expect("it starts");
        host.sleep(SECOND).await;
        Self { host, calls, desk, _invoices: invoices }
    }

    async fn order(&self) {
        self.desk.send(Order).await.expect("recorded");
        self.host.sleep(10 * MINUTE).await;
    }
}

#[test]
fn a_rejection_is_a_dead_letter_whose_retry_runs_the_handler_again() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let order = |tx: &mut Tx| _ = tx.send(Book { invoice: REJECTED }).named("book");
        let applications = Applications::start(&server, order).await;
        applications.order().await;
        assert_eq!(letters(&applications.desk).await, ["rejected as `refused`: refused"]);
        applications.desk.letters().retry("send:book").await.expect("retried");
        host.sleep(MINUTE).await;
        assert_eq!(server.invoices(), [REJECTED; 2]);
    });
}

#[test]
fn each_bad_end_that_the_callee_confirms_has_its_follow_up() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let applications = Applications::start(&server, |tx| {
            tx.send(mail(1)).retry(THREE_TIMES).or_else(MarkFailed(1));
            tx.send(Book { invoice: 2 }).retry(THREE_TIMES).or_else(MarkFailed(2));
            tx.send(mail(REJECTED)).or_else(MarkFailed(3));
            tx.send(mail(4)).expires_after(MINUTE).or_else(MarkFailed(4));
        })
        .await;
        applications.order().await;
        let desk = &applications.desk;
        assert_eq!(marks(desk).await, ["1: failed", "2: failed", "3: failed", "4: failed"]);
        assert_eq!(jobs(desk).await, 0);
        assert_eq!((server.attempts(1).len(), server.attempts(2).len()), (3, 3));
    });
}

#[test]
fn a_follow_up_waits_for_the_end_of_a_saga() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let applications = Applications::start(&server, |tx| {
            tx.send(Collect(1)).retry(THREE_TIMES).or_else(MarkFailed(1));
            tx.send(Collect(REJECTED)).retry(THREE_TIMES).or_else(MarkFailed(2));
        })
        .await;
        applications.order().await;
        assert_eq!(marks(&applications.desk).await, ["2: failed"]);
        assert_eq!((jobs(&applications.desk).await, server.invoices().len()), (0, 2));
    });
}

#[test]
fn a_job_that_may_have_run_is_a_dead_letter_until_a_retry_finds_out() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let applications = Applications::start(&server, |tx| {
            for invoice in [1, REJECTED] {
                let send = tx.send(Book { invoice }).named(&("book", invoice));
                send.retry(THREE_TIMES).or_else(MarkFailed(invoice));
            }
        })
        .await;
        let faults = CallFaults { lost_responses: 1.0, ..CallFaults::default() };
        applications.calls.disturb(host.clone(), faults);
        applications.order().await;
        let desk = &applications.desk;
        assert_eq!((letters(desk).await.len(), marks(desk).await), (2, vec![]));

        applications.calls.heal();
        host.sleep(MINUTE).await;
        for id in ["send:book/1", "send:book/400"] {
            desk.letters().retry(id).await.expect("retried");
        }
        host.sleep(MINUTE).await;
        assert_eq!(marks(desk).await, ["400: failed"]);
        assert_eq!((jobs(desk).await, server.invoices().len()), (0, 2));
    });
}
