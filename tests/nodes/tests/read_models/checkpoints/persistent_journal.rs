//! A journal that outlives its nodes, so that a test can restart a node on it.

use std::sync::{Mutex, MutexGuard};

use super::*;

/// A journal in memory that survives its nodes, like one on disk.
#[derive(Clone, Debug)]
pub(crate) struct PersistentJournal(pub(super) Arc<dyn Journal>, Arc<Mutex<Pages>>);

/// How the journal answers reads of pages.
#[derive(Debug, Default)]
pub(crate) struct Pages {
    /// Replaces the limit of each read.
    pub(crate) limit: Option<usize>,
    /// Reads of all events fail if they begin before this offset.
    pub(crate) damaged_upto: u64,
    /// Where each read has begun.
    pub(crate) starts: Vec<u64>,
}

impl PersistentJournal {
    pub(crate) fn pages(&self) -> MutexGuard<'_, Pages> {
        self.1.lock().expect("no panic")
    }

    pub(crate) async fn new() -> Self {
        Self::of(None).await
    }

    /// Creates an empty journal with a new incarnation, or with `incarnation`.
    pub(super) async fn of(incarnation: Option<u64>) -> Self {
        let mut options = ReplicaOptions::new(catga_vocabulary::NodeName::new("node1"));
        options.incarnation = incarnation;
        let node = options.node.clone();
        let host = Arc::new(TokioHost::current());
        let opened = Replica::open(host, options, async move |applier| {
            Ok(MemoryLog::open(node, applier, LogLimits::default()))
        });
        Self(opened.await.expect("a journal in memory opens"), Arc::default())
    }
}

impl Journal for PersistentJournal {
    fn incarnation(&self) -> u64 {
        self.0.incarnation()
    }

    fn commit(&self, effect: Effect) -> Pending {
        self.0.commit(effect)
    }

    fn lookup(&self, id: MessageId, key: Option<&IdempotencyKey>, payload_hash: u64) -> Lookup {
        self.0.lookup(id, key, payload_hash)
    }

    fn keys(&self) -> RememberedKeys {
        self.0.keys()
    }

    fn counted(&self, id: MessageId, key: Option<&IdempotencyKey>, payload_hash: u64) -> Counted {
        self.0.counted(id, key, payload_hash)
    }

    fn leadership_changes(&self) -> &Watermark {
        self.0.leadership_changes()
    }

    fn outcome(&self, offset: Offset) -> BoxFuture<'_, Result<RecordedOutcome, Fault>> {
        self.0.outcome(offset)
    }

    fn head(&self, level: ReadLevel) -> BoxFuture<'_, Result<Position, Fault>> {
        self.0.head(level)
    }

    fn applied(&self) -> &Watermark {
        self.0.applied()
    }

    fn stream<'a>(&'a self, stream: &'a StreamName) -> BoxFuture<'a, Result<StreamSlice, Fault>> {
        self.0.stream(stream)
    }

    fn record<'a>(
        &'a self,
        key: &'a StreamName,
    ) -> BoxFuture<'a, Result<Option<RecordHead>, Fault>> {
        self.0.record(key)
    }

    fn page<'a>(
        &'a self,
        after: Offset,
        filter: &'a Filter,
        limit: usize,
    ) -> BoxFuture<'a, Result<Page, Fault>> {
        let mut pages = self.pages();
        pages.starts.push(after.0);
        if after.0 < pages.damaged_upto && matches!(filter, Filter::All) {
            return Box::pin(async { Err(Fault::internal("damaged")) });
        }
        self.0.page(after, filter, pages.limit.unwrap_or(limit))
    }

    fn guarantees(&self) -> Guarantees {
        self.0.guarantees()
    }

    fn leadership(&self) -> Leadership {
        self.0.leadership()
    }

    fn rolling_hash(&self) -> (Offset, u64) {
        self.0.rolling_hash()
    }

    fn engine(&self) -> EngineVersions {
        self.0.engine()
    }

    fn nodes(&self) -> Vec<Arc<str>> {
        self.0.nodes()
    }

    fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
}

impl JournalHarness for PersistentJournal {
    fn host(&self) -> Arc<dyn Host> {
        Arc::new(TokioHost::current())
    }

    async fn open(&mut self) -> Arc<dyn Journal> {
        Arc::new(self.clone())
    }
}

/// This journal leaves all pages but one to the port.
#[tokio::test]
async fn default_pages_of_a_journal_agree() {
    let passed = journal_4_pages_in_both_directions_agree(PersistentJournal::new().await).await;
    passed.unwrap_or_else(|violation| panic!("{violation}"));
}
