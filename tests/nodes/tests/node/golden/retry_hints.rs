//! Opens `tests/golden/retry-hints`, whose sends, steps and deliveries have failed once. Each record has the hints of
//! its error: the code of the fault, the time to wait, and a reason.
//!
//! `GOLDEN_RETRY_HINTS=DIR` writes such a directory.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::{DataDir, FaultCode};
use catga_host::Host;
use catga_testkit::{VirtualHost, run};
use catga_tests::office::{HOUR, MINUTE, SECOND};
use catga_tests::{load_disk, save_disk};
use parking_lot::Mutex;

/// The wait for which the transient errors ask.
const WAIT: Duration = Duration::from_mins(30);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "plan")]
struct Plan {}

/// Calls the bank. The last word of `work` says how that call fails while the data is written.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "call")]
struct Call {
    work: String,
}

/// A saga with one step, which calls the bank.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "charge")]
struct Charge {}

/// A saga that gives its step up, and so repeats the compensation a day later.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "reserve")]
struct Reserve {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "requested", stream = Requests, key = work)]
struct Requested {
    work: String,
}

struct Requests;

impl catga::Stream for Requests {
    const CATEGORY: &'static str = "request";
}

/// Its text ends with a wrong wait, so only the stored hints have the right one.
#[derive(Debug, thiserror::Error)]
#[error("{0}; the proxy says: busy (retry after 1 ms)")]
struct ProxyError(#[source] Fault);

#[derive(Clone)]
struct Bank {
    is_failing: bool,
    calls: Arc<Mutex<Vec<String>>>,
}

impl Bank {
    fn new(is_failing: bool) -> Self {
        Self { is_failing, calls: Arc::default() }
    }

    async fn start(&self, host: &Arc<VirtualHost>) -> Node {
        let bank = self.clone();
        let builder = Catga::builder().name("golden").host(host.clone()).service(|_| bank);
        let data = DataDir::new("/data").segment_bytes(4096);
        builder.data_dir(data).start().await.expect("it starts")
    }

    fn answer(&self, work: &str) -> Result<(), Fault> {
        self.calls.lock().push(work.to_owned());
        if !self.is_failing {
            return Ok(());
        }
        match work.rsplit('-').next() {
            Some("busy") => {
                Err(Fault::new(FaultCode::DependencyUnavailable, "busy").with_retry_after(WAIT))
            }
            // The reason of this fault is not in its text.
            Some("queued") => Err(Fault::no_room("queued").with_retry_after(WAIT)),
            Some("invalid") => Err(Fault::invalid("no such account")),
            _ => Ok(()),
        }
    }

    /// The calls since the last use of this method, sorted.
    fn take_calls(&self) -> Vec<String> {
        let mut calls = std::mem::take(&mut *self.calls.lock());
        calls.sort();
        calls
    }
}

#[service]
impl Bank {
    async fn plan(&self, _cmd: Plan, tx: &mut Tx) -> Answer<()> {
        for work in ["send-busy", "send-queued", "send-invalid"] {
            tx.send(call(work)).named(work);
        }
        for work in ["event-busy", "event-invalid"] {
            tx.append(Requested { work: work.to_owned() });
        }
        Ok(())
    }

    async fn call(&self, cmd: Call) -> Answer<()> {
        Ok(self.answer(&cmd.work)?)
    }

    async fn charge(&self, _cmd: Charge, saga: &Saga) -> Answer<()> {
        saga.send(call("step-busy")).await?;
        Ok(())
    }

    async fn reserve(&self, _cmd: Reserve, saga: &Saga) -> Answer<()> {
        saga.send(call("reservation-busy")).within(5 * SECOND).compensate(call("release")).await?;
        Ok(())
    }

    #[subscriber(name = "forward", each = "cluster", from = "start")]
    async fn forward(&self, event: &Requested) -> Result<(), ProxyError> {
        self.answer(&event.work).map_err(ProxyError)
    }
}

fn call(work: &str) -> Call {
    Call { work: work.to_owned() }
}

fn write(golden: &Path) {
    run(1, async |host| {
        let node = Bank::new(true).start(&host).await;
        node.send(Plan {}).await.expect("planned");
        node.send(Charge {}).key("ann").deadline(SECOND).await.expect_err("its step waits");
        node.send(Reserve {}).key("bob").deadline(MINUTE).await.expect_err("its step times out");
        host.sleep(MINUTE).await;
        node.shutdown().await;
        save_disk(&host, golden);
    });
}

#[test]
fn stored_failures_wait_as_their_errors_ask_and_permanent_ones_wait_for_an_operator() {
    if let Some(dir) = std::env::var_os("GOLDEN_RETRY_HINTS") {
        write(dir.as_ref());
    }
    run(2, async |host| {
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/retry-hints");
        load_disk(&host, &golden).await;
        host.step_wall(3 * MINUTE);
        let bank = Bank::new(false);
        let node = bank.start(&host).await;
        host.sleep(WAIT - 5 * MINUTE).await;
        assert_eq!(bank.take_calls(), [""; 0]);

        // One failure is enough for a warning, since its error asks for a long wait.
        let findings = node.health().findings;
        for code in ["sends-failing", "steps-failing"] {
            assert!(findings.iter().any(|finding| finding.code == code), "{code}: {findings:?}");
        }
        let sagas = node.sagas().list(None, "", 10).await.expect("listed").items;
        let charge = sagas.iter().find(|saga| saga.key == "ann").expect("it is open");
        assert_eq!(charge.code.as_deref(), Some("dependency-unavailable"));
        // The sends that wait for a retry or for their turn count as a backlog.
        let metrics = node.metrics_text();
        assert!(metrics.contains("catga_send_backlog{command=\"call\"} 2\n"), "{metrics}");

        host.sleep(10 * MINUTE).await;
        assert_eq!(bank.take_calls(), ["event-busy", "send-busy", "send-queued", "step-busy"]);

        let letters = node.letters().list("", 10).await.expect("listed").items;
        assert_eq!(letters.len(), 2, "{letters:?}");
        for letter in letters {
            assert_eq!(letter.attempts, 1, "{letter:?}");
            assert!(letter.error.starts_with("invalid-message: no such account"), "{letter:?}");
            node.letters().retry(&letter.id).await.expect("retried");
        }
        host.sleep(MINUTE).await;
        assert_eq!(bank.take_calls(), ["event-invalid", "send-invalid"]);

        let sends = node.sends().list("", 10).await.expect("listed").items;
        let [compensation] = &sends[..] else { panic!("{sends:?}") };
        assert_eq!(compensation.compensated_saga.as_ref().expect("a saga").key, "bob");
        let due_in_ms = compensation.due.expect("it waits").as_millis() - host.wall().as_millis();
        assert!(Duration::from_millis(due_in_ms) > 23 * HOUR);
    });
}
