//! A service that mails invoices through a server which the test can switch off, and one that reacts to failures.

#![expect(missing_docs, missing_debug_implementations, reason = "only tests use this sample")]

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use catga::failures::{DeliveryFailed, SendFailed, SendFailure};
use catga::jobs::SendOptions;
use catga::prelude::*;
use catga::resilience::Retry;
use catga::{Builder, Context, SendState};
use catga_host::Host;
use catga_testkit::VirtualHost;
use catga_vocabulary::CurrentCall;

use crate::office::{HOUR, Refused, SECOND};

/// Three attempts, 2 s apart.
pub const THREE_TIMES: Retry = Retry::fixed(3, Duration::from_secs(2));

/// The server rejects the mail of this invoice.
pub const REJECTED: u64 = 400;

/// The server takes an hour for the mail of this invoice.
pub const HANGING: u64 = 504;

/// Mails an invoice, without a `Tx`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.mail", reply = String, error = Refused)]
pub struct Mail {
    pub invoice: u64,
    pub text: String,
}

/// As [`Mail`], with a `Tx`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.book", reply = String, error = Refused)]
pub struct Book {
    pub invoice: u64,
}

/// A saga that rejects.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.dun", error = Refused)]
pub struct Dun {}

/// Runs the closure of [`MailServer::transact`].
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.transact")]
pub struct Transact {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "invoice.issued", stream = Invoice, key = invoice)]
pub struct Issued {
    pub invoice: u64,
}

/// The reaction to a failure.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "invoice.marked", stream = Invoice, key = invoice)]
pub struct Marked {
    pub invoice: u64,
    pub why: String,
}

#[derive(Clone, Default)]
pub struct Invoice;

#[aggregate(name = "invoice")]
impl Invoice {
    fn issued(&mut self, _event: &Issued) {}
    fn marked(&mut self, _event: &Marked) {}
}

pub fn mail(invoice: u64) -> Mail {
    Mail { invoice, text: String::new() }
}

/// One call of the mail server.
#[derive(Clone, Copy)]
struct Call {
    invoice: u64,
    attempt: u32,
    at: Duration,
}

type Transaction = Box<dyn Fn(&mut Tx) + Send>;

pub struct MailServer {
    pub host: Arc<VirtualHost>,
    is_down: AtomicBool,
    calls: Mutex<Vec<Call>>,
    transaction: Mutex<Transaction>,
}

impl MailServer {
    /// A server that is down at first.
    pub fn down(host: &Arc<VirtualHost>) -> Arc<Self> {
        Arc::new(Self {
            host: host.clone(),
            is_down: AtomicBool::new(true),
            calls: Mutex::default(),
            transaction: Mutex::new(Box::new(|_| {})),
        })
    }

    pub fn up(host: &Arc<VirtualHost>) -> Arc<Self> {
        let server = Self::down(host);
        server.repair();
        server
    }

    pub fn repair(&self) {
        self.is_down.store(false, Ordering::Relaxed);
    }

    /// A call takes 10 ms.
    pub async fn call(&self, invoice: u64) -> Answer<String, Refused> {
        let call = Call { invoice, attempt: Context::current().attempt(), at: self.host.now() };
        self.calls.lock().expect("not poisoned").push(call);
        self.host.sleep(if invoice == HANGING { HOUR } else { SECOND / 100 }).await;
        if invoice == REJECTED {
            return Err(Failure::Domain(Refused::Always));
        }
        if self.is_down.load(Ordering::Relaxed) {
            return Err(Fault::internal("cannot reach ann@example.org").into());
        }
        Ok(format!("receipt {invoice}"))
    }

    /// The invoices of all calls, in their order.
    pub fn invoices(&self) -> Vec<u64> {
        self.calls.lock().expect("not poisoned").iter().map(|call| call.invoice).collect()
    }

    /// For each call for `invoice`: the number of its attempt, and the whole seconds since the first call.
    pub fn attempts(&self, invoice: u64) -> Vec<(u32, u64)> {
        let mut calls = self.calls.lock().expect("not poisoned").clone();
        calls.retain(|call| call.invoice == invoice);
        calls.iter().map(|call| (call.attempt, (call.at - calls[0].at).as_secs())).collect()
    }

    /// A node with [`Invoices`].
    pub fn builder(self: &Arc<Self>) -> Builder {
        let server = self.clone();
        Catga::builder().host(self.host.clone()).service(move |_| Invoices(server))
    }

    /// Runs `stage` in a transaction, which has the tenant `acme` on a node with tenants.
    pub async fn transact(
        &self,
        node: &Node,
        stage: impl Fn(&mut Tx) + Send + 'static,
    ) -> Answer<()> {
        *self.transaction.lock().expect("not poisoned") = Box::new(stage);
        node.send(Transact {}).context(caller(node)).await
    }

    /// Sends the mail of `invoice` under the name `("mail", invoice)`, with further `options`.
    pub async fn send(
        &self,
        node: &Node,
        invoice: u64,
        options: fn(SendOptions<'_>) -> SendOptions<'_>,
    ) {
        let sent = self.transact(node, move |tx| {
            options(tx.send(mail(invoice)).named(&("mail", invoice)));
        });
        sent.await.expect("sent");
    }
}

pub struct Invoices(pub Arc<MailServer>);

#[service]
impl Invoices {
    async fn mail(&self, cmd: Mail) -> Answer<String, Refused> {
        self.0.call(cmd.invoice).await
    }

    async fn book(&self, cmd: Book, _tx: &mut Tx) -> Answer<String, Refused> {
        self.0.call(cmd.invoice).await
    }

    async fn dun(&self, _cmd: Dun, _saga: &Saga) -> Answer<(), Refused> {
        Err(Failure::Domain(Refused::Always))
    }

    async fn transact(&self, _cmd: Transact, tx: &mut Tx) -> Answer<()> {
        (self.0.transaction.lock().expect("not poisoned"))(tx);
        Ok(())
    }
}

/// Marks the invoice of each failure.
pub struct Marks;

#[service]
impl Marks {
    #[subscriber(name = "mark", each = "cluster", from = "now")]
    async fn send_failed(&self, failed: &SendFailed, tx: &mut Tx) -> Result<(), Fault> {
        let how = match failed.reason {
            SendFailure::Rejected => "rejected",
            SendFailure::Expired => "expired",
            _ => "dead",
        };
        let why = format!("{} {how} after {}", failed.command, failed.attempts);
        tx.append(Marked { invoice: failed.key()?, why });
        Ok(())
    }

    #[subscriber(name = "mark")]
    async fn delivery_failed(&self, failed: &DeliveryFailed, tx: &mut Tx) -> Result<(), Fault> {
        let why = format!("{} at {} after {}", failed.subscriber, failed.event, failed.attempts);
        tx.append(Marked { invoice: failed.key().unwrap_or_default(), why });
        Ok(())
    }
}

/// The recorded marks, as `INVOICE: WHY`, sorted.
pub async fn marks(node: &Node) -> Vec<String> {
    let page = node.events().all_tenants().of::<Marked>().page(1000).await.expect("read");
    let marked = page.events.iter().map(|event| event.decode::<Marked>().expect("a mark"));
    let mut marks: Vec<_> = marked.map(|mark| format!("{}: {}", mark.invoice, mark.why)).collect();
    marks.sort();
    marks
}

/// The state of the send that [`MailServer::send`] has made.
pub async fn state(node: &Node, invoice: u64) -> Option<SendState<String, Refused>> {
    state_of::<Mail>(node, ("mail", invoice)).await
}

/// The state of a send that [`MailServer::transact`] has made.
pub async fn state_of<C: Command>(
    node: &Node,
    name: (&str, u64),
) -> Option<SendState<C::Reply, C::Error>> {
    CurrentCall::of(&caller(node)).scope(node.sends().state::<C>(&name)).await.expect("read")
}

fn caller(node: &Node) -> Context {
    let mut context = Context::default();
    context.tenant = node.has_tenants().then(|| "acme".into());
    context
}
