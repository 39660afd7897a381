//! The records of subscribers that were handed over or dropped, as an earlier build has written them.

use std::path::Path;

use catga::bridges::{MemoryBroker, Outbox};
use catga::prelude::*;
use catga_testkit::Wait;
use catga_tests::copy_dir;

const WAIT: Wait = Wait::secs(30);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "bell.rung", stream = Bell, key = number)]
struct Rung {
    number: u64,
}

struct Bell;

impl catga::Stream for Bell {
    const CATEGORY: &'static str = "bell";
}

/// Runs outboxes with these `names` until each has published the new event `number`. Returns what they have published.
async fn release(dir: &Path, names: &[&'static str], number: u64) -> (Node, Vec<Vec<u64>>) {
    let topics = Vec::from_iter(names.iter().map(|name| MemoryBroker::new().topic(name)));
    let mut builder =
        Catga::builder().name("bells").data_dir(catga::DataDir::new(dir).segment_bytes(4096));
    for (name, topic) in names.iter().zip(&topics) {
        builder = builder.publish(Outbox::new(name, topic.clone()).event::<Rung>());
    }
    if names.contains(&"renamed") {
        builder = builder.retired_subscriber("former");
    }
    let node = builder.start().await.expect("it starts");
    node.publish(Rung { number }).await.expect("recorded");
    let published = || {
        Vec::from_iter(topics.iter().map(|topic| {
            Vec::from_iter(
                topic.messages().iter().map(|it| it.json::<Rung>().expect("JSON").number),
            )
        }))
    };
    WAIT.until("all have published", || published().iter().all(|it| it.contains(&number))).await;
    (node, published())
}

async fn write(dir: &Path) {
    release(dir, &["former", "dropped"], 1).await.0.shutdown().await;
    let (node, _) = release(dir, &["renamed", "dropped"], 2).await;
    node.hand_over_subscriber("former", "renamed").await.expect("recorded");
    let is_done = async || node.ownerless_subscribers().await.expect("listed").is_empty();
    WAIT.until_async("the handover is done", is_done).await;
    node.shutdown().await;
    release(dir, &["dropped"], 3).await.0.shutdown().await;
}

/// `GOLDEN_RENAMES=DIR` writes the directory.
#[tokio::test]
async fn former_name_continues_after_its_successor() {
    if let Some(dir) = std::env::var_os("GOLDEN_RENAMES") {
        write(Path::new(&dir)).await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/renamed-subscribers");
    copy_dir(&golden, dir.path());
    let (node, published) = release(dir.path(), &["former"], 4).await;
    assert_eq!(published, [[3, 4]]);
    node.shutdown().await;
}
