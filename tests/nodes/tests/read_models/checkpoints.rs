//! Checkpoints of projections: resuming from them, and rebuilding without them.

mod large_states;
pub(crate) mod persistent_journal;

use std::path::Path;
use std::sync::Arc;

use catga::Position;
use catga::aggregates::StreamName;
use catga::backend::{Backend, Parts};
use catga::history::Offset;
use catga::host::{BoxFuture, Disk, Host};
use catga::messages::MessageId;
use catga::prelude::*;
use catga::read_models::{Projection, ReadLevel};
use catga::status::ProjectionStatus;
use catga_engine::{Effect, IdempotencyKey, Lookup, RecordHead, RememberedKeys};
use catga_host::TokioHost;
use catga_journal::conformance::{JournalHarness, journal_4_pages_in_both_directions_agree};
use catga_journal::segment::{FileKind, read_whole, write_whole};
use catga_journal::{
    Counted, EngineVersions, Filter, Guarantees, Journal, Leadership, LogLimits, MemoryLog, Page,
    Pending, RecordedOutcome, Replica, ReplicaOptions, Watermark,
};
use catga_tests::shop::StockAdded;
use catga_tests::wait_until;
use catga_vocabulary::StreamSlice;

use self::persistent_journal::PersistentJournal;

/// Records this many events.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "visits.record")]
struct Record(u64);

/// As [`Record`], with events so long that a node expects a large state, and saves it from a copy.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "visits.record-long")]
struct RecordLong(u64);

/// Counts all folded events, and those since the process started.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
struct Count {
    all: u64,
    #[serde(skip_serializing_if = "always", default)]
    here: u64,
}

/// Keeps a field out of checkpoints in a way that a node does not notice.
const fn always<T>(_: &T) -> bool {
    true
}

/// Hides `here`, or the node would write no checkpoint.
impl std::fmt::Debug for Count {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Count").field("all", &self.all).finish_non_exhaustive()
    }
}

impl Count {
    fn up(&mut self) {
        self.all += 1;
        self.here += 1;
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct First(Count);

#[projection(name = "visits", version = 1)]
impl First {
    fn added(&mut self, _event: &StockAdded) {
        self.0.up();
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Second(Count);

#[projection(name = "visits", version = 2)]
impl Second {
    fn added(&mut self, _event: &StockAdded) {
        self.0.up();
    }
}

#[derive(Default)]
struct Unsaved(Count);

#[projection(name = "visits", version = 1, checkpoint = false)]
impl Unsaved {
    fn added(&mut self, _event: &StockAdded) {
        self.0.up();
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Fragile(Count);

#[projection(name = "visits", version = 1)]
impl Fragile {
    fn added(&mut self, _event: &StockAdded) {
        self.0.up();
        assert!(self.0.all < 3, "three is too many");
    }
}

struct VisitService<P: Projection> {
    _visits: View<P>,
}

#[service]
impl<P: Projection> VisitService<P> {
    async fn record_long(&self, cmd: RecordLong, tx: &mut Tx) -> Answer<()> {
        for _ in 0..cmd.0 {
            tx.create(StockAdded { shelf: tx.new_id::<Uuid>().to_string().repeat(3), amount: 1 })?;
        }
        Ok(())
    }

    async fn record(&self, cmd: Record, tx: &mut Tx) -> Answer<()> {
        for _ in 0..cmd.0 {
            tx.create(StockAdded::on_new_shelf(tx))?;
        }
        Ok(())
    }
}

#[derive(Debug)]
struct OnDisk(PersistentJournal, std::path::PathBuf);

impl Backend for OnDisk {
    async fn open(
        self,
        _host: Arc<dyn Host>,
        _node: catga_vocabulary::NodeName,
    ) -> Result<Parts, Fault> {
        Ok(Parts::new(Arc::new(self.0)).with_views(Arc::new(Disk), self.1))
    }
}

/// Starts a node on `journal` with checkpoints in `dir`, and returns its view.
async fn start<P: Projection>(journal: &PersistentJournal, dir: &Path) -> (Node, View<P>) {
    let (sent, view) = std::sync::mpsc::channel();
    let started = Catga::builder()
        .backend(OnDisk(journal.clone(), dir.to_owned()))
        .service(move |n| {
            let visits: View<P> = n.projection();
            sent.send(visits.clone()).expect("the test waits");
            VisitService { _visits: visits }
        })
        .start()
        .await;
    let node = started.expect("starts");
    let view = view.recv().expect("the service was made");
    wait_until("the view has caught up", || {
        let status = status(&node);
        status.behind == 0 || status.quarantined.is_some()
    })
    .await;
    (node, view)
}

fn status(node: &Node) -> ProjectionStatus {
    node.projections().pop().expect("one projection")
}

async fn record(node: &Node, times: u64) {
    for _ in 0..times {
        node.send(Record(1)).await.expect("recorded");
    }
}

/// Records three visits and shuts the node down.
async fn three_visits<P: Projection>(dir: &Path) -> PersistentJournal {
    let journal = PersistentJournal::new().await;
    let (node, _view) = start::<P>(&journal, dir).await;
    record(&node, 3).await;
    node.shutdown().await;
    journal
}

fn files(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten();
    entries.map(|entry| entry.expect("listed").file_name().into_string().expect("a name")).collect()
}

fn temporary() -> tempfile::TempDir {
    tempfile::tempdir().expect("a directory")
}

#[tokio::test]
async fn projection_resumes_from_its_checkpoint() {
    let dir = temporary();
    let journal = three_visits::<First>(dir.path()).await;
    assert!(files(dir.path()).contains(&"visits.view".to_owned()));
    let (node, view) = start::<First>(&journal, dir.path()).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count { all: 3, here: 0 }));
    let checkpointed = status(&node).checkpointed.expect("resumed");
    assert!(node.metrics_text().contains(&format!(
        "catga_projection_checkpointed_offset{{name=\"visits\"}} {checkpointed}"
    )));
    record(&node, 2).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count { all: 5, here: 2 }));
    node.shutdown().await;
    let (node, view) = start::<First>(&journal, dir.path()).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count { all: 5, here: 0 }));
    assert!(status(&node).checkpointed > Some(checkpointed));
}

#[tokio::test]
async fn new_version_rebuilds_the_projection() {
    let dir = temporary();
    let journal = three_visits::<First>(dir.path()).await;
    let (node, view) = start::<Second>(&journal, dir.path()).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count { all: 3, here: 3 }));
    assert_eq!(status(&node).checkpointed, None);
    node.shutdown().await;
    let (_node, view) = start::<Second>(&journal, dir.path()).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count { all: 3, here: 0 }));
}

#[tokio::test]
async fn damaged_checkpoint_is_rebuilt() {
    let dir = temporary();
    let journal = three_visits::<First>(dir.path()).await;
    let path = dir.path().join("visits.view");
    let mut bytes = std::fs::read(&path).expect("a checkpoint");
    bytes[100] ^= 1;
    std::fs::write(&path, bytes).expect("written");
    let (node, view) = start::<First>(&journal, dir.path()).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count { all: 3, here: 3 }));
    node.shutdown().await;
    let (_node, view) = start::<First>(&journal, dir.path()).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count { all: 3, here: 0 }));
}

#[tokio::test]
async fn checkpoint_of_another_incarnation_is_ignored() {
    let dir = temporary();
    three_visits::<First>(dir.path()).await;
    let (node, view) = start::<First>(&PersistentJournal::new().await, dir.path()).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count::default()));
    record(&node, 1).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count { all: 1, here: 1 }));
}

#[tokio::test]
async fn checkpoint_of_a_release_without_proofs_is_adopted_unless_it_is_ahead() {
    let dir = temporary();
    let journal = three_visits::<First>(dir.path()).await;
    let proof = dir.path().join("visits.view-proof");
    std::fs::remove_file(&proof).expect("removed");
    // Such a release writes no stamp either.
    let path = dir.path().join("visits.view");
    let (offset, state) = read_whole(&Disk, &path, FileKind::View).expect("read").expect("there");
    write_whole(&Disk, &path, FileKind::View, offset, &state).await.expect("written");
    let (node, view) = start::<First>(&journal, dir.path()).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count { all: 3, here: 0 }));
    node.shutdown().await;
    std::fs::remove_file(&proof).expect("it was written again");
    let behind = PersistentJournal::of(Some(journal.incarnation())).await;
    let (node, view) = start::<First>(&behind, dir.path()).await;
    record(&node, 1).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count { all: 1, here: 1 }));
}

#[tokio::test]
async fn projection_without_checkpoints_is_always_rebuilt() {
    let dir = temporary();
    let journal = three_visits::<Unsaved>(dir.path()).await;
    assert_eq!(files(dir.path()), [""; 0]);
    let (node, view) = start::<Unsaved>(&journal, dir.path()).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count { all: 3, here: 3 }));
    assert_eq!(status(&node).checkpointed, None);
    let saved = three_visits::<First>(dir.path()).await;
    let (_node, view) = start::<Unsaved>(&saved, dir.path()).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count { all: 3, here: 3 }));
}

#[tokio::test]
async fn quarantined_projection_writes_no_checkpoint() {
    let dir = temporary();
    let journal = three_visits::<Fragile>(dir.path()).await;
    assert_eq!(files(dir.path()), [""; 0]);
    let (node, _view) = start::<Fragile>(&journal, dir.path()).await;
    let quarantined = status(&node).quarantined.expect("it panics each time");
    assert!(quarantined.reason.contains("three is too many"), "{quarantined:?}");
}

#[tokio::test]
async fn checkpoints_are_written_under_load() {
    let dir = temporary();
    let journal = PersistentJournal::new().await;
    let (node, view) = start::<First>(&journal, dir.path()).await;
    for _ in 0..20 {
        node.send(Record(600)).await.expect("recorded");
    }
    assert_eq!(view.read(|visits| visits.0.all), Ok(12_000));
    wait_until("a checkpoint is written", || status(&node).checkpointed.is_some()).await;
    // As after a crash, without a last checkpoint.
    drop(node);
    let (_node, view) = start::<First>(&journal, dir.path()).await;
    let count = view.read(|visits| visits.0).expect("readable");
    assert_eq!(count.all, 12_000);
    assert!(count.here <= 2_000, "{count:?}");
}

#[tokio::test]
async fn node_continues_if_checkpoints_cannot_be_written() {
    let dir = temporary();
    let file = dir.path().join("file");
    std::fs::write(&file, "in the way").expect("written");
    let journal = three_visits::<First>(&file.join("views")).await;
    let (node, view) = start::<First>(&journal, &file.join("views")).await;
    assert_eq!(view.read(|visits| visits.0), Ok(Count { all: 3, here: 3 }));
    assert_eq!(status(&node).checkpointed, None);
    assert!(node.health().ready);
}
