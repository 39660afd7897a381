//! Opens `tests/golden/send-policies`, which has a send with each option, a kept status and both failure events.

use std::path::Path;
use std::time::Duration;

use catga::failures::{DeliveryFailed, SendFailed, SendFailure};
use catga::prelude::*;
use catga::resilience::Retry;
use catga::{DataDir, SendState};
use catga_testkit::Wait;
use catga_tests::copy_dir;
use catga_tests::invoices::{Issued, Marks, marks};

const YEAR: Duration = Duration::from_hours(365 * 24);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "plan")]
struct Plan {}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "export", reply = u64)]
struct Export {
    fails: bool,
}

struct Exports;

#[service]
impl Exports {
    async fn plan(&self, _: Plan, tx: &mut Tx) -> Answer<()> {
        let once = Retry::fixed(1, YEAR);
        tx.append(Issued { invoice: 1 });
        tx.send(Export { fails: true }).named("2").retry(once).keep_status(YEAR / 20);
        let later = tx.send(Export { fails: false }).named("3").after(50 * YEAR);
        later.urgent().attempt_timeout(YEAR).expires_after(YEAR).keep_status(YEAR / 20);
        tx.send(Export { fails: false }).named("4").keep_status(YEAR / 20);
        Ok(())
    }

    async fn export(&self, cmd: Export) -> Answer<u64> {
        if cmd.fails { Err(Fault::internal("the disk is full").into()) } else { Ok(7) }
    }

    #[subscriber(name = "mail", each = "cluster", from = "start", retry = Retry::fixed(1, YEAR))]
    async fn issued(&self, _: &Issued) -> Result<(), &'static str> {
        Err("the server is down")
    }
}

async fn start(dir: &Path) -> Node {
    let builder = Catga::builder().name("golden").service(|_| Exports).service(|_| Marks);
    builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("starts")
}

/// `GOLDEN_SEND_POLICIES=DIR` writes such a directory.
#[tokio::test]
async fn stored_sends_keep_their_policies_and_failure_events_can_be_read() {
    if let Some(dir) = std::env::var_os("GOLDEN_SEND_POLICIES") {
        let node = start(dir.as_ref()).await;
        node.send(Plan {}).await.expect("planned");
        Wait::secs(30).until_async("both fail", async || marks(&node).await.len() == 2).await;
        node.shutdown().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/send-policies"), dir.path());
    let node = start(dir.path()).await;
    let state = async |name| node.sends().state::<Export>(name).await.expect("read");

    let events = node.events().of::<DeliveryFailed>().page(10).await.expect("read").events;
    assert_eq!(events[0].decode::<DeliveryFailed>().expect("decoded").stream, "invoice/1");
    // The status of `4` is over some weeks after the directory was written, and is then deleted.
    assert!(matches!(state("4").await, Some(SendState::Done(7)) | None));

    node.sends().run_now("3", None).await.expect("due");
    Wait::secs(30)
        .until_async("it runs", async || state("3").await == Some(SendState::Done(7)))
        .await;

    // With its one attempt, the retried send is dead again at once, and records no second event.
    node.sends().retry("2").await.expect("retried");
    Wait::secs(30)
        .until_async("it fails", async || state("2").await == Some(SendState::Dead))
        .await;
    let events = node.events().of::<SendFailed>().page(10).await.expect("read").events;
    let failures: Vec<SendFailed> =
        events.iter().map(|event| event.decode().expect("decoded")).collect();
    assert_eq!(failures, [SendFailed::of::<Export>("2", SendFailure::DeadLetter)]);
    node.shutdown().await;
}
