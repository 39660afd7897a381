//! A fault decides the retries of a send or a step, also from within an error that `Fault::from_error` has converted.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use catga::prelude::*;
use catga::{FaultCode, Limits};
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use parking_lot::Mutex;

const JOBS: [&str; 3] = ["send", "send-with-tx", "step"];
const PAUSE: Duration = Duration::from_mins(10);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.place")]
struct Place;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.bill")]
struct Bill;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.book")]
struct Book;

/// Replies with what its step has returned.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "order.charge", reply = String)]
struct Charge;

#[derive(Clone)]
struct Billing {
    host: Arc<VirtualHost>,
    /// The answer of the bank. It gets the number of the job's call, from 1.
    answer: fn(usize) -> Result<(), Fault>,
    calls: Arc<Mutex<Vec<Call>>>,
}

struct Call {
    job: &'static str,
    at: Duration,
}

impl Billing {
    fn new(host: &Arc<VirtualHost>, answer: fn(usize) -> Result<(), Fault>) -> Self {
        Self { host: host.clone(), answer, calls: Arc::default() }
    }

    async fn start(&self, limits: Limits) -> Node {
        let service = self.clone();
        let builder = Catga::builder().host(self.host.clone()).limits(limits);
        builder.service(|_| service).start().await.expect("it starts")
    }

    fn call_bank(&self, job: &'static str) -> Answer<()> {
        self.calls.lock().push(Call { job, at: self.host.now() });
        let answer = (self.answer)(self.times_of(job).len());
        Ok(answer.context("billing").map_err(Fault::from_error)?)
    }

    fn times_of(&self, job: &str) -> Vec<Duration> {
        self.calls.lock().iter().filter(|call| call.job == job).map(|call| call.at).collect()
    }
}

#[service]
impl Billing {
    async fn place(&self, _cmd: Place, tx: &mut Tx) -> Answer<()> {
        tx.send(Bill).named("send");
        tx.send(Book).named("send-with-tx");
        Ok(())
    }

    async fn bill(&self, _cmd: Bill) -> Answer<()> {
        self.call_bank("send")
    }

    async fn book(&self, _cmd: Book, _tx: &mut Tx) -> Answer<()> {
        self.call_bank("send-with-tx")
    }

    async fn charge(&self, _cmd: Charge, saga: &Saga) -> Answer<String> {
        let charged = saga.run("charge", || async { self.call_bank("step") }).await;
        Ok(charged.map_or_else(|failure| failure.to_string(), |()| "charged".to_owned()))
    }
}

/// Begins all jobs, and returns the reply of the saga an hour later.
async fn run_jobs(node: &Node) -> String {
    node.send(Place).await.expect("it is recorded");
    let hour = Duration::from_hours(1);
    let reply = node.send(Charge).deadline(hour).await.expect("the saga replies");
    node.host().sleep(hour).await;
    reply
}

#[test]
fn a_job_waits_as_the_wrapped_fault_asks_and_ends_at_a_permanent_one() {
    run(1, async |host| {
        let billing = Billing::new(&host, |call| match call {
            1 => Err(Fault::internal("busy").with_retry_after(PAUSE)),
            _ => Err(Fault::invalid("no such account")),
        });
        let node = billing.start(Limits::default()).await;
        let error = "invalid-message: billing: no such account";
        assert_eq!(run_jobs(&node).await, error);

        for job in JOBS {
            let times = billing.times_of(job);
            assert_eq!(times.len(), 2, "{job}: {times:?}");
            assert!(
                (times[1] - times[0]).abs_diff(PAUSE) < Duration::from_secs(5),
                "{job}: {times:?}"
            );
        }
        for name in ["send", "send-with-tx"] {
            let send = node.sends().get(name).await.expect("it is a dead letter");
            assert_eq!((send.due, send.last_error.as_deref()), (None, Some(error)), "{name}");
        }
    });
}

#[test]
fn no_job_is_given_up_during_a_wrapped_outage() {
    run(2, async |host| {
        let billing = Billing::new(&host, |call| match call {
            ..20 => Err(Fault::new(FaultCode::LogUnavailable, "no quorum")),
            _ => Ok(()),
        });
        let mut limits = Limits::default();
        limits.retry_period = Duration::from_mins(2);
        let node = billing.start(limits).await;
        assert_eq!(run_jobs(&node).await, "charged");
        assert_eq!(JOBS.map(|job| billing.times_of(job).len()), [20; 3]);
    });
}

#[test]
fn a_caller_gets_an_internal_fault_whatever_it_wraps() {
    run(3, async |host| {
        let billing = Billing::new(&host, |_| Err(Fault::invalid("no such account")));
        let node = billing.start(Limits::default()).await;
        let fault = node.send(Bill).await.expect_err("it fails").into_fault();
        assert_eq!(fault, Fault::internal("billing: invalid-message: no such account"));
    });
}
