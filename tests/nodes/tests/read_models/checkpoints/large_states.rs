//! Large states are streamed. The node runs on one thread, whose heap is counted, and has its checkpoints in real files.

use std::time::Duration;

use catga_fuzz::{CountingAllocator, take_heap_peak};
use catga_testkit::VirtualHost;
use serde::Deserializer;

use super::*;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

/// Enough for a checkpoint.
const EVENTS: usize = 10_000;
const TEXT_BYTES: usize = 3400;
const STATE_BYTES: usize = EVENTS * TEXT_BYTES;

#[derive(Default, Serialize, Deserialize)]
struct Texts(Vec<String>);

#[projection(name = "texts")]
impl Texts {
    fn added(&mut self, _event: &StockAdded) {
        self.0.push("x".repeat(TEXT_BYTES));
    }
}

/// Asserts that the heap has grown by less than `copies` and a half of the state since the last call.
#[track_caller]
fn assert_further_copies(copies: usize) {
    let peak = take_heap_peak();
    assert!(peak < copies * STATE_BYTES + STATE_BYTES / 2, "{peak} bytes");
}

async fn start_build(host: &Arc<VirtualHost>, build: u64, backend: OnDisk) -> Node {
    host.set_build_id(build);
    let builder = Catga::builder().host(host.clone()).backend(backend);
    let builder = builder.service(|n| VisitService::<Texts> { _visits: n.projection() });
    let node = builder.start().await.expect("starts");
    host.advance(Duration::from_secs(20)).await;
    node
}

#[test]
fn a_projection_needs_at_most_twice_its_state() {
    catga_testkit::run(1, async |host| {
        let (dir, journal) = (temporary(), PersistentJournal::new().await);
        let start = |build| start_build(&host, build, OnDisk(journal.clone(), dir.path().into()));
        let node = start(1).await;
        for _ in 0..19 {
            node.send(RecordLong(500)).await.expect("recorded");
        }
        assert_eq!((status(&node).checkpointed, node.health().findings), (None, vec![]));
        take_heap_peak();
        node.send(RecordLong(500)).await.expect("recorded");
        host.advance(Duration::from_secs(20)).await;
        assert!(status(&node).checkpointed.is_some());
        assert_further_copies(1);
        record(&node, 1).await;
        node.shutdown().await;
        assert_further_copies(1);
        // A restart, a new release, and a restart of that.
        for (build, copies) in [(1, 1), (2, 2), (2, 1)] {
            let node = start(build).await;
            assert_further_copies(copies);
            let codes = Vec::from_iter(node.health().findings.iter().map(|it| it.code));
            assert_eq!(codes, ["projection-large"]);
            let size = r#"catga_view_size_bytes{kind="projection",name="texts"} 3403"#;
            assert!(node.metrics_text().contains(size));
            node.shutdown().await;
            drop(node);
            take_heap_peak();
        }
    });
}

/// Is decoded as another value unless it can borrow its bytes.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Borrowing(Count, #[serde(deserialize_with = "borrowed")] String);

fn borrowed<'de, D: Deserializer<'de>>(text: D) -> Result<String, D::Error> {
    Ok(<&str>::deserialize(text).unwrap_or_default().to_owned())
}

#[projection(name = "borrowing")]
impl Borrowing {
    fn added(&mut self, _event: &StockAdded) {
        self.0.up();
        self.1 += &"x".repeat(1 << 19);
    }
}

#[tokio::test]
async fn a_large_state_that_cannot_be_streamed_has_checkpoints_too() {
    let dir = temporary();
    let journal = three_visits::<Borrowing>(dir.path()).await;
    let (node, view) = start::<Borrowing>(&journal, dir.path()).await;
    assert_eq!(view.read(|it| (it.0, it.1.len())), Ok((Count { all: 3, here: 0 }, 3 << 19)));
    let has_metric = node.metrics_text().contains("catga_memory_resident_bytes ");
    assert_eq!(has_metric, cfg!(target_os = "linux"));
}

#[tokio::test]
async fn a_large_checkpoint_that_is_corrupt_is_not_used() {
    let (dir, journal) = (temporary(), PersistentJournal::new().await);
    let (node, _view) = start::<Texts>(&journal, dir.path()).await;
    node.send(Record(400)).await.expect("recorded");
    node.shutdown().await;
    let path = dir.path().join("texts.view");
    read_whole(&Disk, &path, FileKind::View).expect("earlier releases read it");
    let mut bytes = std::fs::read(&path).expect("a checkpoint");
    bytes[1000] ^= 1;
    std::fs::write(&path, bytes).expect("written");
    let (_node, view) = start::<Texts>(&journal, dir.path()).await;
    assert_eq!(view.read(|it| it.0 == vec!["x".repeat(TEXT_BYTES); 400]), Ok(true));
}
