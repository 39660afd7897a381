//! The keys of a subscriber with `each = "node"` after a hand-over.

use std::path::Path;
use std::sync::Arc;

use catga::DataDir;
use catga::prelude::*;
use catga::subscribers::{Subscriber, SubscriberError};
use catga_testkit::Wait;
use catga_tests::copy_dir;
use catga_tests::shop::Ordered;
use parking_lot::Mutex;

/// The number of each attempted order, and the name in its key.
type Attempts = Arc<Mutex<Vec<(u64, &'static str)>>>;

struct Print<const RELEASE: usize> {
    attempts: Attempts,
    fails_at: Option<u64>,
}

impl<const RELEASE: usize> Subscriber for Print<RELEASE> {
    type Event = Ordered;
    type Scope = catga::plumbing::Plain;
    const NAME: &'static str = ["print", "label"][RELEASE];

    async fn deliver<'a>(
        &'a self,
        event: &'a Ordered,
        delivery: &'a Delivery,
        _scope: <catga::plumbing::Plain as catga::plumbing::Scope>::Argument<'a>,
    ) -> Result<(), SubscriberError> {
        self.attempts.lock().push((event.number, delivery.subscriber));
        match self.fails_at == Some(event.number) {
            true => Err(SubscriberError::new(Fault::invalid("the printer has not answered"))),
            false => Ok(()),
        }
    }
}

async fn start<const RELEASE: usize>(dir: &Path, fails_at: Option<u64>) -> (Node, Attempts) {
    let attempts = Attempts::default();
    let print = Print::<RELEASE> { attempts: attempts.clone(), fails_at };
    let builder = Catga::builder().name("golden").subscriber(print);
    let builder = if RELEASE == 0 { builder } else { builder.retired_subscriber("print") };
    let builder = builder.data_dir(DataDir::new(dir).segment_bytes(4096));
    (builder.start().await.expect("it starts"), attempts)
}

async fn assert_attempts(attempts: &Attempts, expected: &[(u64, &str)]) {
    Wait::secs(30).until("all are attempted", || attempts.lock().len() >= expected.len()).await;
    assert_eq!(attempts.lock()[..], *expected);
}

/// Each name attempts an order, and `label` takes over.
async fn write(dir: &Path) {
    let order = |number| Ordered { parcel: "a".to_owned(), number };
    let (node, attempts) = start::<0>(dir, Some(1)).await;
    node.publish(order(1)).await.expect("recorded");
    assert_attempts(&attempts, &[(1, "print")]).await;
    node.shutdown().await;
    let (node, attempts) = start::<1>(dir, None).await;
    node.publish(order(2)).await.expect("recorded");
    assert_attempts(&attempts, &[(2, "label")]).await;
    node.shutdown().await;
    let (node, attempts) = start::<1>(dir, Some(1)).await;
    node.hand_over_subscriber("print", "label").await.expect("handed over");
    assert_attempts(&attempts, &[(1, "print")]).await;
    node.shutdown().await;
}

/// `GOLDEN_NODE_KEYS=DIR` writes the directory.
#[tokio::test]
async fn events_keep_their_keys_after_a_restart_and_a_rollback() {
    let temp = tempfile::tempdir().expect("a directory");
    let written = std::env::var_os("GOLDEN_NODE_KEYS").map_or(temp.path().to_owned(), Into::into);
    write(&written).await;
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/handed-over-node-keys");
    for stored in [written, golden] {
        let dir = tempfile::tempdir().expect("a directory");
        copy_dir(&stored, dir.path());
        let (node, attempts) = start::<1>(dir.path(), Some(1)).await;
        assert_attempts(&attempts, &[(1, "print")]).await;
        node.shutdown().await;
        let (node, attempts) = start::<0>(dir.path(), None).await;
        node.hand_over_subscriber("label", "print").await.expect("handed back");
        assert_attempts(&attempts, &[(1, "print"), (2, "label")]).await;
        node.shutdown().await;
    }
}
