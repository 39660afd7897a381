use std::path::Path;
use std::sync::Arc;

use catga::DataDir;
use catga::aggregates::StreamName;
use catga::backend::journal::Journal;
use catga::backend::{Backend, Parts};
use catga::errors::StartError;
use catga::host::Host;
use catga::prelude::*;
use catga::status::NodeName;
use parking_lot::Mutex;

/// Size of an event's note.
const PAYLOAD_BYTES: usize = 256;

/// Events per stream.
pub(super) const EVENTS_PER_STREAM: u64 = 100;

/// Adds an event to a stream.
#[derive(Clone, Debug, Command, Serialize, Deserialize)]
#[command(name = "growth.add", reply = ())]
pub(super) struct Add {
    key: String,
    note: String,
}

#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "growth.added", stream = Series, key = key)]
struct Added {
    key: String,
    note: String,
}

/// State of a stream.
#[derive(Clone, Default)]
struct Series;

#[aggregate(name = "series")]
impl Series {
    fn added(&mut self, _event: &Added) {}
}

/// Returns the number of events.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Count(u64);

#[projection(name = "count", version = 1)]
impl Count {
    fn added(&mut self, _event: &Added) {
        self.0 += 1;
    }
}

struct Counting {
    _count: View<Count>,
}

#[service]
impl Counting {
    async fn add(&self, cmd: Add, tx: &mut Tx) -> Answer<()> {
        tx.append(Added { key: cmd.key, note: cmd.note });
        Ok(())
    }
}

impl Add {
    /// Returns the next command of a client.
    pub(super) fn sample(client: u64, sent: u64) -> Self {
        Self { key: key(client, sent), note: "x".repeat(PAYLOAD_BYTES) }
    }
}

fn key(client: u64, sent: u64) -> String {
    format!("{client}-{}", sent / EVENTS_PER_STREAM)
}

/// Returns the stream of a client's event with this number.
pub(super) fn stream_of(client: u64, sent: u64) -> StreamName {
    StreamName::new("series", &key(client, sent))
}

/// Starts a node on disk and returns its journal.
pub(super) async fn start_on(dir: &Path) -> Result<(Node, Arc<dyn Journal>), StartError> {
    let tapped = Arc::default();
    let backend = ObservedDataDir { dir: DataDir::new(dir), journal: Arc::clone(&tapped) };
    let builder = Catga::builder().backend(backend);
    let node = builder.service(|n| Counting { _count: n.projection() }).start().await?;
    let journal = tapped.lock().take();
    Ok((node, journal.expect("a node that has started has opened its journal")))
}

/// A data directory that keeps a handle of its journal.
#[derive(Debug)]
struct ObservedDataDir {
    dir: DataDir,
    journal: Arc<Mutex<Option<Arc<dyn Journal>>>>,
}

impl Backend for ObservedDataDir {
    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        let parts = self.dir.open(host, node).await?;
        let journal = Arc::clone(&parts.journal);
        *self.journal.lock() = Some(journal);
        Ok(parts)
    }
}
